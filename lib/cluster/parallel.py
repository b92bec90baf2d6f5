"""Run blocking calls in parallel. Unlike ``concurrent.futures``, this does not delay Ctrl-C or the program's exit."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable
from typing import TypeVar

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")
MAX_THREADS = 32


def call_each(
    function: Callable[[_Item], _Result], items: Iterable[_Item], timeout: float | None = None
) -> dict[_Item, _Result]:
    """Return ``{item: function(item)}`` in order, without the calls that are unfinished after *timeout* seconds.

    Raises the first exception of *function*.
    """
    results: dict[_Item, _Result] = {}
    errors: list[Exception] = []
    slots = threading.Semaphore(MAX_THREADS)

    def call(item: _Item) -> None:
        with slots:
            try:
                results[item] = function(item)
            except Exception as error:
                errors.append(error)

    threads = {item: threading.Thread(target=call, args=(item,), daemon=True) for item in items}
    start = time.monotonic()
    for thread in threads.values():
        thread.start()
    for thread in threads.values():
        thread.join(None if timeout is None else max(0, start + timeout - time.monotonic()))
    if errors:
        raise errors[0]
    return {item: results[item] for item in threads if item in results}
