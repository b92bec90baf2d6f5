"""Read the key ``tls`` of a topology."""

from __future__ import annotations

from quorate.cib.topology.model import TLS_MODES
from quorate.cib.yaml_source import Entry


def read_tls(entry: Entry | None) -> str:
    """Return one of :data:`TLS_MODES`. Raises Problem."""
    if entry is None:
        return TLS_MODES[0]
    expected = f"one of {', '.join(TLS_MODES)}"
    if entry.scalar(expected) not in TLS_MODES:
        raise entry.type_error(expected)
    return entry.text
