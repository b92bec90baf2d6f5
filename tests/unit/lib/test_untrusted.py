"""Filtering and validating what a node has returned."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

import pytest

from quorate.lib.errors import Failed
from quorate.lib.untrusted import decode_dataclass, decode_json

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


class Role(StrEnum):
    LEADER = "leader"


@dataclass
class Member:
    role: Role
    age: float | None = None


@dataclass
class Group:
    size: int = 0
    members: list[Member] = field(default_factory=list)
    ready: dict[str, bool] = field(default_factory=dict)


def test_a_dataclass_of_another_version_is_decoded() -> None:
    text = '{"members": [{"role": "leader", "age": 2, "new": 1}, {"role": "new"}], "ready": {"n1": true}}'
    assert decode_dataclass(text, Group) == Group(0, [Member(Role.LEADER, 2.0)], {"n1": True})


@pytest.mark.parametrize(
    "text",
    [
        "[]",
        '{"size": true}',
        '{"size": null}',
        '{"members": [{}]}',
        '{"members": {}}',
        '{"ready": {"n1": 1}}',
        '{"members": [{"role": "leader", "age": 1' + "0" * 400 + "}]}",
        "[" * 100_000,
    ],
    ids=len,
)
def test_a_value_of_another_type_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="the JSON"):
        decode_dataclass(text, Group)
