"""The doctor's comparison of the keys that all nodes must share."""

from __future__ import annotations

import pytest

from quorate.admin.node.doctor.keys import KEYS
from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.node import COROSYNC_CONF, HORIZON
from quorate.admin.node.doctor.resources import REMOTE, Resource
from tests.support.doctor_node import ADDRESSES, RABBITMQ, FakeNode, examine, summary

AUTHKEY = "/etc/corosync/authkey"
REMOTE_KEY = "/etc/pacemaker/authkey"
COOKIE = "/var/lib/rabbitmq/.erlang.cookie"
SETTINGS = f"{HORIZON}/local_settings.py"
FERNET = "/etc/keystone/fernet-keys"
CREDENTIAL = "/srv/credential-keys"
FILES = {
    COROSYNC_CONF: "totem {\n\tversion: 2\n\tcrypto_cipher: aes256\n\tcrypto_hash: sha256\n}\n",
    "/etc/keystone/keystone.conf": f"[credential]\nkey_repository = {CREDENTIAL}/\n",
    f"{HORIZON}/local_settings.d/_10.py": "DEBUG = False\n",
    SETTINGS: "SECRET_KEY = 'sesame'\n",
    **dict.fromkeys((AUTHKEY, REMOTE_KEY, COOKIE, f"{FERNET}/0", f"{FERNET}/1", f"{CREDENTIAL}/0"), "sesame"),
}
RESOURCES = (
    RABBITMQ,
    Resource("api", "ocf:quorate:keystone"),
    Resource("web", "ocf:quorate:dashboard"),
    Resource("r1", REMOTE),
)
Changes = dict[str, str | None]


def node_with(changes: Changes, name: str = "n1") -> FakeNode:
    """Return a node with all keys. In *changes*, None removes a file."""
    node = FakeNode(*RESOURCES, name=name)
    for path, text in {**FILES, **changes}.items():
        if text is not None:
            node.host.files.put(path, text, 0o400)
    return node


@pytest.mark.parametrize(
    ("changes", "subject", "state"),
    [
        ({AUTHKEY: "other"}, AUTHKEY, "differs between nodes (n2, n3 | n1)"),
        ({COROSYNC_CONF: "totem {\n\tkey: b3RoZXI=\n}\n"}, AUTHKEY, "differs"),
        ({REMOTE_KEY: None}, REMOTE_KEY, "is missing on n1"),
        ({COOKIE: "other"}, COOKIE, "differs"),
        ({f"{FERNET}/1": "other"}, FERNET, "differs"),
        ({f"{CREDENTIAL}/0": None}, CREDENTIAL, "is missing on n1"),
        ({SETTINGS: "SECRET_KEY = 'other'\n"}, SETTINGS, "differs"),
        ({SETTINGS: None}, SETTINGS, "is missing on n1"),
    ],
)
def test_a_key_is_to_be_copied_from_the_majority(changes: Changes, subject: str, state: str) -> None:
    (finding,) = examine(KEYS, node_with(changes), node_with({}, "n2"), node_with({}, "n3"))
    assert finding.node == ""
    assert finding.subject == subject
    assert finding.severity == Severity.ERROR
    assert state in finding.message
    assert " n2" in finding.fix


@pytest.mark.parametrize(
    ("rotated", "others", "subject"),
    [
        ({f"{FERNET}/0": "staged", f"{FERNET}/2": "sesame"}, {}, FERNET),
        ({f"{FERNET}/1": None, f"{FERNET}/2": "sesame"}, {}, FERNET),
        ({f"{FERNET}/9": "ninth", f"{FERNET}/10": "tenth"}, {f"{FERNET}/9": "ninth"}, FERNET),
        ({}, {f"{FERNET}/0": None, f"{FERNET}/1": None}, FERNET),
        ({f"{CREDENTIAL}/1": "primary"}, {}, CREDENTIAL),
    ],
)
def test_rotated_keys_are_never_to_be_replaced_by_the_majoritys(
    rotated: Changes, others: Changes, subject: str
) -> None:
    (finding,) = examine(KEYS, node_with(others), node_with(others, "n2"), node_with(rotated, "n3"))
    assert finding.subject == subject
    assert finding.fix.startswith("n3 has the newest keys. Run `quorate deploy`")
    assert "copy it from n3" in finding.fix
    assert "n1" not in finding.fix


def test_separate_rotations_leave_the_choice_among_the_newest_keys() -> None:
    first, second = ({f"{FERNET}/0": staged, f"{FERNET}/2": "sesame"} for staged in ("one", "another"))
    (finding,) = examine(KEYS, node_with({}), node_with(first, "n2"), node_with(second, "n3"))
    assert "n2 and n3 have the same highest index" in finding.fix
    assert "n1" not in finding.fix


@pytest.mark.parametrize("changes", [{}, {COOKIE: "sesame\n"}, {f"{FERNET}/0.tmp": "other"}])
def test_equivalent_keys_agree_and_stay_on_the_node(changes: Changes) -> None:
    node = node_with(changes)
    assert examine(KEYS, node, node_with({}, "n2")) == []
    assert len(node.facts["keys"]) == 6
    assert "sesame" not in repr(node.facts)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({COOKIE: None}, [(COOKIE, Severity.ERROR)]),
        ({SETTINGS: None}, [(HORIZON, Severity.ERROR)]),
        ({SETTINGS: "SECRET_KEY = os.environ['KEY']\n"}, [(SETTINGS, Severity.UNKNOWN)] * 3),
        ({AUTHKEY: None}, [(AUTHKEY, Severity.ERROR)] * 3),
        ({COROSYNC_CONF: "totem {\n\tsecauth: on\n\tkeyfile: /etc/key\n}\n"}, [("/etc/key", Severity.ERROR)] * 3),
        ({COROSYNC_CONF: "totem {\n\t# secauth: on\n\tcrypto_hash: none\n}\n", AUTHKEY: None}, []),
        ({"/etc/keystone/keystone.conf": None}, []),
    ],
)
def test_the_same_fault_on_every_node(changes: Changes, expected: list[tuple[str, str]]) -> None:
    assert summary(examine(KEYS, *(node_with(changes, name) for name in ADDRESSES))) == expected


def test_a_cookie_that_the_group_can_read_is_an_error() -> None:
    node = node_with({})
    node.host.files.modes[COOKIE] = 0o640
    (finding,) = examine(KEYS, node)
    assert finding.severity == Severity.ERROR
    assert finding.fix == f"runuser -u rabbitmq -- chmod 400 {COOKIE}"
