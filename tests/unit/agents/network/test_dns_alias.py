"""Input that a real server does not produce. tests/lab/test_dns_alias.py runs the agent against BIND."""

from __future__ import annotations

import pytest

from quorate.agents.network.dns_alias import KNOWN_ADDRESSES, DnsAlias
from quorate.agents.network.nsupdate import parse_key
from quorate.agents.sentinel.act import aliases
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, SUCCESS
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_dns import KEY, serve_records
from tests.support.fake_host import FakeCluster, FakeHost

GIVEN = {"name": "api.test", "zone": "test", "server": "192.0.2.53", "addresses": "n1=192.0.2.1 n1=2001:db8::1"}
QUESTION = b"\3api\4test\0\0\1\0\1"
ANSWER = b"\0\0\x84\0\0\1\0\1\0\0\0\0" + QUESTION + b"\xc0\x0c\0\1\0\1\0\0\0\5\0\4\xc0\0\2\1"


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("name", "api.test\nupdate delete test"),
        ("name", "apitest"),
        ("name", "a..test"),
        ("name", "*.test"),
        ("zone", "."),
        ("server", "ns.test"),
        ("addresses", "192.0.2.1"),
        ("addresses", "n1=0.0.0.0"),
        ("addresses", "n1=fe80::1"),
        ("addresses", "n1=2001:db8::1 n2=2001:DB8:0::1"),
    ],
)
def test_invalid_parameter_is_named_and_nothing_starts(key: str, value: str) -> None:
    host = FakeHost()
    rc, reason = run_action(DnsAlias, host, "start", GIVEN | {key: value})
    assert rc == ERR_CONFIGURED
    assert reason.split()[1] == key
    assert not host.files.content


def test_node_without_an_address_does_not_start() -> None:
    assert run_action(DnsAlias, FakeHost("n2"), "start", GIVEN, node="n2")[0] == ERR_ARGS


@pytest.mark.parametrize("response", [*(ANSWER[:length] for length in range(0, len(ANSWER), 3)), b"\xff" * 60, None])
def test_broken_or_silent_server_only_degrades_the_monitor(response: bytes | None) -> None:
    host = FakeHost()
    host.serve(("192.0.2.53", 53), *([] if response is None else [len(response).to_bytes(2, "big") + response]))
    assert run_action(DnsAlias, host, "start", GIVEN)[0] == SUCCESS
    rc, reason = run_action(DnsAlias, host, "monitor", GIVEN)
    assert rc == DEGRADED
    assert reason.startswith("DNS server 192.0.2.53:53")
    assert run_action(DnsAlias, host, "stop", GIVEN)[0] == SUCCESS
    assert host.ran == []


def test_only_one_recurring_monitor_reports_a_problem() -> None:
    host = FakeHost()
    run_action(DnsAlias, host, "start", GIVEN)
    codes = [run_action(DnsAlias, host, "monitor", GIVEN, depth=depth, recurring=True)[0] for depth in (10, 0)]
    assert codes == [SUCCESS, DEGRADED]


def test_key_file_may_have_comments() -> None:
    key = parse_key(f'# key "old" {{\n// secret "b2xk";\n{KEY} // rotated'.encode())
    assert key.name == "k"
    assert key.algorithm == "hmac-sha256"
    assert key.secret == "c2Vj//V0"


@pytest.mark.parametrize("text", ["", "c2Vj//V0", KEY * 2, KEY.replace("V0", "V"), KEY.replace("V0", "V0\nsend")])
def test_malformed_key_is_not_quoted(text: str) -> None:
    with pytest.raises(ValueError, match="one key statement") as error:
        parse_key(text.encode())
    assert "c2Vj" not in str(error.value)


def test_reload_replaces_this_nodes_old_address_and_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    host = FakeHost("n1", FakeCluster(("n1", "n2")))
    records = {"192.0.2.99": 5}
    serve_records(monkeypatch, records)
    assert run_action(DnsAlias, host, "start", GIVEN | {"addresses": "n1=192.0.2.1"})[0] == SUCCESS
    assert run_action(DnsAlias, host, "reload-agent", GIVEN | {"addresses": "n1=192.0.2.7 n2=192.0.2.2"})[0] == SUCCESS
    assert set(records) == {"192.0.2.7", "192.0.2.99"}


@pytest.mark.parametrize(
    ("reply", "published"), [(b"withdrawn\n", False), (b"ok\n", True), (b"error: expected ping\n", True), (b"", True)]
)
def test_only_the_sentinels_withdrawal_removes_an_address_that_accepts_connections(
    monkeypatch: pytest.MonkeyPatch, reply: bytes, published: bool
) -> None:
    host = FakeHost("n1", FakeCluster(("n1", "n2")))
    records = {"192.0.2.2": 5}
    given = GIVEN | {"addresses": "n1=192.0.2.1 n2=192.0.2.2", "service_port": "5000", "ttl": "5"}
    serve_records(monkeypatch, records)
    host.cluster.write("n2", "quorate-r1", "192.0.2.2")
    host.serve(("192.0.2.1", 5000))
    assert run_action(DnsAlias, host, "start", given)[0] == SUCCESS

    def monitor(answer: bytes) -> tuple[int, bool]:
        host.serve("/run/quorate/sentinel.sock", answer)
        return run_action(DnsAlias, host, "monitor", given)[0], "192.0.2.1" in records

    assert monitor(reply) == (SUCCESS if published else DEGRADED, published)
    assert b"port 5000\n" in [each.sent for each in host.opened]
    assert monitor(b"ok\n") == (SUCCESS, True)


@pytest.mark.parametrize(
    ("reply", "remaining"),
    [
        (b"nodes n3\n", {"192.0.2.1", "192.0.2.2"}),
        (b"nodes\n", {"192.0.2.1", "192.0.2.2", "192.0.2.3"}),
        (b"error: n3\n", {"192.0.2.1", "192.0.2.2", "192.0.2.3"}),
    ],
)
def test_peer_that_still_publishes_its_address_is_removed_only_if_the_sentinel_has_withdrawn_it(
    monkeypatch: pytest.MonkeyPatch, reply: bytes, remaining: set[str]
) -> None:
    host = FakeHost("n1", FakeCluster(("n1", "n2", "n3")))
    records = {"192.0.2.2": 5, "192.0.2.3": 5}
    given = GIVEN | {"addresses": "n1=192.0.2.1 n2=192.0.2.2 n3=192.0.2.3", "service_port": "5000", "ttl": "5"}
    serve_records(monkeypatch, records)
    host.cluster.write("n2", "quorate-r1", "192.0.2.2")
    host.cluster.write("n3", "quorate-r1", "192.0.2.3")
    host.serve(("192.0.2.1", 5000))
    assert run_action(DnsAlias, host, "start", given)[0] == SUCCESS
    assert run_action(DnsAlias, host, "monitor", given, recurring=True)[0] == SUCCESS
    host.serve("/run/quorate/sentinel.sock", reply)
    assert run_action(DnsAlias, host, "monitor", given, recurring=True)[0] == SUCCESS
    assert set(records) == remaining
    assert b"withdrawn 5000\n" in [each.sent for each in host.opened]


@pytest.mark.parametrize(
    ("listed", "remaining"),
    [({"192.0.2.1", "192.0.2.2", "192.0.2.99"}, {"192.0.2.1", "192.0.2.99"}), ({"192.0.2.2"}, {"192.0.2.2"})],
    ids=["only the peer's", "never the last"],
)
def test_sentinel_removes_a_withdrawn_peers_record(
    monkeypatch: pytest.MonkeyPatch, listed: set[str], remaining: set[str]
) -> None:
    host = FakeHost("n1", FakeCluster(("n1", "n2")))
    given = GIVEN | {"addresses": "n1=192.0.2.1 n2=192.0.2.2"}
    serve_records(monkeypatch, {})
    assert run_action(DnsAlias, host, "start", given)[0] == SUCCESS
    records = dict.fromkeys(listed, 5)
    serve_records(monkeypatch, records)
    context = ActionContext(host, RecordingLog(), instance="r1", action="monitor", timeout=20, node="n1")
    aliases.remove_peers(context, given, lambda: ["n2"])
    assert set(records) == remaining


def node_that_knows_n2(monkeypatch: pytest.MonkeyPatch, records: dict[str, int], address: str) -> FakeHost:
    """Start the alias on n1 while n2 publishes *address*."""
    host = FakeHost("n1", FakeCluster(("n1", "n2", "n3")))
    serve_records(monkeypatch, records)
    records[address] = 5
    host.cluster.write("n2", "quorate-r1", address)
    assert run_action(DnsAlias, host, "start", GIVEN | {"addresses": f"n1=192.0.2.1 n2={address}"})[0] == SUCCESS
    assert address in records
    return host


@pytest.mark.parametrize("action", ["reload-agent", "start", "monitor"])
@pytest.mark.parametrize("addresses", ["n1=192.0.2.1", "n1=192.0.2.1 n2=192.0.2.7"], ids=["removed", "changed"])
@pytest.mark.parametrize("old", ["192.0.2.2", "2001:db8::2"], ids=["one of two", "last of its type"])
def test_old_address_of_an_absent_node_is_withdrawn_once(
    monkeypatch: pytest.MonkeyPatch, action: str, addresses: str, old: str
) -> None:
    records = {"192.0.2.99": 5}
    host = node_that_knows_n2(monkeypatch, records, old)
    host.cluster.partition(("n1", "n3"))
    given = GIVEN | {"addresses": addresses}
    assert run_action(DnsAlias, host, action, given)[0] == SUCCESS
    assert set(records) == {"192.0.2.1", "192.0.2.99"}
    # The operator may now use the address for a record of their own.
    records[old] = 5
    assert run_action(DnsAlias, host, "monitor", given, depth=10)[0] == SUCCESS
    assert old in records


def test_removed_address_is_remembered_until_it_may_be_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    records: dict[str, int] = {}
    host = node_that_knows_n2(monkeypatch, records, "192.0.2.2")
    given = GIVEN | {"addresses": "n1=192.0.2.1"}
    run_action(DnsAlias, host, "reload-agent", given)
    assert "192.0.2.2" in records, "n2 still publishes the address"
    host.cluster.partition(("n1",))
    run_action(DnsAlias, host, "monitor", given, depth=10)
    assert "192.0.2.2" in records, "n1 has no quorum"
    host.cluster.partition(("n1", "n3"))
    run_action(DnsAlias, host, "monitor", given, depth=10)
    assert set(records) == {"192.0.2.1"}


def test_damaged_list_of_known_addresses_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    host = node_that_knows_n2(monkeypatch, {}, "192.0.2.2")
    host.files.write(KNOWN_ADDRESSES.path("r1"), b"\xff\0")
    assert run_action(DnsAlias, host, "monitor", GIVEN | {"addresses": "n1=192.0.2.1"}, depth=10)[0] == SUCCESS
    assert host.files.read(KNOWN_ADDRESSES.path("r1")) == b"n1=192.0.2.1\n"
