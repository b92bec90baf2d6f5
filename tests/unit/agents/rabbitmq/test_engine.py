"""What the sentinel learns from a broker."""

from __future__ import annotations

import json

import pytest

from quorate.agents.common.engine import Confirmation, Peer, Request
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks import disk_limit
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.rabbit_node import PEERS
from tests.support.rabbit_site import Site
from tests.support.waiting import until

DISTRIBUTION = ("127.0.0.1", 25672)


def answer(items: str) -> Result:
    return Result(0, f'{{ok, "answer={items};"}}', "")


class Member:
    def __init__(self, **params: str) -> None:
        site = Site()
        self.agent = RabbitMQ(site.agent().context, Params(RabbitMQ.parameters, {**PEERS, **params}))
        self.engine = self.agent.engine()
        self.host = site.node.host
        self.host.serve(DISTRIBUTION, closes=True)
        self.host.ran.clear()

    def confirm(self) -> Confirmation:
        return self.engine.confirm(Deadline(self.host.clock, 20))

    def fails(self, request: Request, node: str) -> bool:
        deadline = Deadline(self.host.clock, 1)
        try:
            with self.engine.probes(Peer(node, "127.0.0.1"))[request](deadline) as send:
                send(deadline)
        except HealthCheckError as error:
            return error.timed_out
        return False


@pytest.fixture
def member() -> Member:
    return Member()


@pytest.mark.parametrize("inject_code", ["true", "false"])
def test_alarm_is_held_against_its_own_broker_only_while_publishers_are_blocked(inject_code: str) -> None:
    member = Member(inject_code=inject_code)
    member.host.commands["erl_call"] = answer("rabbit@n2")
    status = {"alarms": [{"node": "rabbit@n2", "resource": "memory"}]}
    member.host.commands[member.agent.params.text("ctl")] = Result(0, json.dumps(status), "")
    assert not member.fails(Request.ALARM, "n2")
    assert not member.host.ran
    member.agent.gauges["rabbitmq_alarm"] = 1
    until(lambda: member.fails(Request.ALARM, "n2"), 20)
    assert not member.fails(Request.ALARM, "n3")
    assert len(member.host.ran) == 1
    member.agent.gauges["rabbitmq_alarm"] = 0
    assert not member.fails(Request.ALARM, "n2")


def test_closed_broker_has_a_task_only_while_it_boots(member: Member) -> None:
    del member.host.sockets["127.0.0.1", 5672]
    assert member.confirm() == Confirmation(is_current=False)
    member.agent.state.background_boot.write("1")
    assert member.confirm().task


def test_with_tls_a_peer_gets_no_password_and_its_kernel_alone_is_no_answer() -> None:
    member = Member(tls_port="5671", credentials_file="/etc/login")
    assert not member.fails(Request.PLAIN, "n2")
    member.host.serve(DISTRIBUTION)
    assert member.fails(Request.PLAIN, "n2")


@pytest.mark.parametrize(
    ("settings", "limit"),
    [
        ({}, 50_000_000),
        ({"disk_free_limit.absolute": "2GB"}, 2 * 10**9),
        ({"disk_free_limit.absolute": "2GiB"}, 2 << 30),
        ({"disk_free_limit.relative": "1.5"}, 1_536_000),
    ],
)
def test_cause_remains_below_the_configured_limit(
    member: Member, monkeypatch: pytest.MonkeyPatch, settings: dict[str, str], limit: int
) -> None:
    monkeypatch.setattr(disk_limit, "configured_settings", lambda *_: settings)
    member.host.files.put("/proc/meminfo", "MemTotal:   1000 kB\n")
    member.host.files.free_bytes = limit - 1
    assert "disk_free_limit" in member.agent.remaining_cause()
    member.host.files.free_bytes = limit
    assert disk_limit.expected_disk_alarm(member.agent.broker) == ""


def test_each_confirmation_asks_the_broker_again(member: Member) -> None:
    """Regression: the first "current" lasted, so the broker with the only copy of a message could be killed."""
    member.host.commands["erl_call"] = answer("")
    assert member.confirm() == Confirmation(is_current=True)
    assert member.host.ran_as["erl_call"] == "rabbitmq"
    member.host.commands["erl_call"] = answer("behind,waiting,")
    assert member.confirm() == Confirmation(is_current=False, clients_wait=True)


def test_broker_that_is_too_busy_for_erl_call_is_spared_rabbitmqctl(member: Member) -> None:
    member.host.commands["erl_call"] = Result(124, "", "")
    with pytest.raises(OcfError, match="not answered"):
        member.confirm()
    assert [argv[0] for argv in member.host.ran] == ["erl_call"]


def test_rabbitmqctl_confirms_with_tls() -> None:
    member = Member(tls_port="5671")
    member.host.commands[member.agent.params.text("ctl")] = Result(0, '"answer=;"\n', "")
    assert member.confirm().is_current
    assert "erl_call" not in member.host.ran_as


def test_broker_in_the_minority_is_not_current(member: Member) -> None:
    member.agent.state.minority.write()
    assert not member.confirm().is_current


@pytest.mark.parametrize(("mirror", "is_current"), [("all", False), ("none", True)])
def test_without_injected_code_mirrors_are_unknown(mirror: str, is_current: bool) -> None:
    member = Member(inject_code="false", mirror=mirror)
    assert member.confirm().is_current == is_current
    assert not member.host.ran
