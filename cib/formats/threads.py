"""Threads that may use lxml at the same time.

lxml stores the names of elements and attributes in one dictionary for each thread. But a new thread that first copies
or queries another thread's tree adopts that thread's dictionary. The parser writes to the dictionary without any lock,
so both threads can then get wrong names or crash.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from quorate.cib.formats.safe_xml import parse_xml


def xml_thread_pool(max_workers: int | None = None) -> ThreadPoolExecutor:
    """Return a pool whose threads have their own dictionaries. A task must copy another thread's tree to change it."""
    return ThreadPoolExecutor(max_workers, initializer=_create_dictionary)


def _create_dictionary() -> None:
    # Only a parser creates an independent dictionary. That of a new element would extend the main thread's.
    parse_xml("<cib/>")
