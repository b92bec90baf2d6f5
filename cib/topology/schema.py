"""Generate the JSON Schema of topology files from the declarations in :mod:`.keys`."""

from __future__ import annotations

from quorate.cib.topology.keys import TOPOLOGY
from quorate.cib.topology.shape import Schema

DIALECT = "https://json-schema.org/draft/2020-12/schema"


def topology_schema() -> Schema:
    """Return the schema. A file that has a ``base`` key may omit the required top-level keys."""
    schema = TOPOLOGY.schema()
    required = schema.pop("required")
    schema["properties"]["frontend"] |= {
        "if": {"properties": {"kind": {"const": "local"}}},
        "else": {"required": ["addresses"]},
    }
    return {
        "$schema": DIALECT,
        "title": "Quorate topology",
        **schema,
        "if": {"not": {"required": ["base"]}},
        "then": {"required": required},
    }
