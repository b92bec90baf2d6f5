"""The JSON Schema of topology files, from the declarations that the reader reads by."""

from __future__ import annotations

from quorate.cib.topology.keys import TOPOLOGY
from quorate.cib.topology.shape import Schema

DIALECT = "https://json-schema.org/draft/2020-12/schema"


def topology_schema() -> Schema:
    """The schema of a whole topology. A file with ``base``, and an overlay, may leave out what the base has."""
    schema = TOPOLOGY.schema()
    required = schema.pop("required")
    return {
        "$schema": DIALECT,
        "title": "Quorate topology",
        **schema,
        "if": {"not": {"required": ["base"]}},
        "then": {"required": required},
    }
