"""Filtering and validating what a node has returned."""

from __future__ import annotations

import pytest

from quorate.lib.errors import Failed
from quorate.lib.untrusted import decode_json

SHAPE = {"name": frozenset({"a"}), "peers": {str: (bool, type(None))}, "members": [str]}


def test_an_error_message_has_no_control_characters() -> None:
    assert str(Failed("é\x1b[2J\x9b\u202e\r→\nnext")) == "é [2J   →\nnext"


def test_fields_of_another_version_are_dropped_or_missing() -> None:
    assert decode_json('{"name": "a", "peers": {"n": null}, "new": 1}', SHAPE) == {"name": "a", "peers": {"n": None}}


@pytest.mark.parametrize(
    "text", ["[]", '{"name": "b"}', '{"name": []}', '{"peers": {"n": 1}}', '{"members": "a"}', "[" * 100_000], ids=len
)
def test_other_shapes_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="the JSON"):
        decode_json(text, SHAPE)
