"""The evidence that a broker gives to the majority."""

from __future__ import annotations

import json
import threading

import pytest

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks import alarms, erl_call, mirrors
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.symptoms import Cause, Examination
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.rabbit_node import PEERS
from tests.support.rabbit_site import Site

DISTRIBUTION = ("127.0.0.1", 25672)
CURRENT = Result(0, "{ok, mirrors_current}", "")
BEHIND = Result(0, "{ok, mirrors_behind}", "")


class Member:
    def __init__(self, **params: str) -> None:
        site = Site()
        self.agent = RabbitMQ(site.agent().context, Params(RabbitMQ.parameters, {**PEERS, **params}))
        self.host = site.node.host
        self.host.serve(DISTRIBUTION, closes=True)
        self.host.ran.clear()

    def examine(self, *, is_blocked: bool = False) -> Examination:
        self.agent.gauges["rabbitmq_alarm"] = is_blocked
        return self.agent.examine(Deadline(self.host.clock, 20))

    def severities(self) -> dict[Cause, float]:
        return {each.cause: each.severity for each in self.examine(is_blocked=True).symptoms}


@pytest.fixture
def member() -> Member:
    return Member(mirror="none")


def test_alarms_are_read_only_while_publishers_are_blocked_and_then_forgotten(member: Member) -> None:
    member.host.commands["erl_call"] = Result(0, '{ok, [{memory, false, "50", "100"}, {disk, true, "1", "9"}]}', "")
    for _ in range(2):
        assert member.severities() == {Cause.MEMORY_ALARM: 0.25, Cause.DISK_ALARM: 1}
    assert member.examine() == Examination(is_current=True)
    assert [argv[0] for argv in member.host.ran] == ["erl_call"]
    assert member.host.ran_as["erl_call"] == "rabbitmq"
    del member.host.commands["erl_call"]
    assert member.examine(is_blocked=True) == Examination(is_current=False)


def test_rabbitmqctl_is_the_fallback_and_the_alarm_of_a_peer_does_not_count(member: Member) -> None:
    status = {
        "alarms": [{"node": "rabbit@n2", "resource": "memory"}, {"node": "rabbit@n1", "resource": "disk"}],
        "memory": {"strategy": "rss", "total": {"rss": 101}},
        "vm_memory_high_watermark_limit": 100,
    }
    member.host.commands[member.agent.params.text("ctl")] = Result(0, json.dumps(status), "")
    assert member.severities() == {Cause.MEMORY_ALARM: alarms.MAX_NEARNESS, Cause.DISK_ALARM: 1}


def test_closed_broker_has_a_task_only_while_it_boots(member: Member) -> None:
    del member.host.sockets["127.0.0.1", 5672]
    assert member.examine() == Examination(is_current=False)
    member.agent.state.background_boot.write("1")
    assert member.examine().task


def test_connection_that_only_the_kernel_accepts_is_no_answer(member: Member) -> None:
    member.host.serve(DISTRIBUTION)
    with pytest.raises(HealthCheckError) as caught:
        member.agent.probe_peer("127.0.0.1", Deadline(member.host.clock, 1))
    assert caught.value.timed_out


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
    monkeypatch.setattr(alarms, "configured_settings", lambda *_: settings)
    member.host.files.put("/proc/meminfo", "MemTotal:   1000 kB\n")
    member.host.files.free_bytes = limit - 1
    assert "disk_free_limit" in member.agent.remaining_cause()
    member.host.files.free_bytes = limit
    assert alarms.expected_disk_alarm(member.agent.broker) == ""


def test_peer_with_twice_its_limit_free_does_not_hide_a_disk_alarm() -> None:
    assert alarms.disk_symptom(100, 50, has_alarm=False).severity == 0.25


def answer_slowly(member: Member, monkeypatch: pytest.MonkeyPatch, seconds: float, output: str) -> None:
    """Let each command take *seconds*, and print *output*."""

    def run(argv: list[str], **_: object) -> Result:
        member.host.ran.append(argv)
        member.host.clock.sleep(seconds)
        return Result(0, output, "")

    monkeypatch.setattr(member.host, "run", run)


@pytest.mark.parametrize("later", [BEHIND, Result(1, "", "")], ids=["behind", "unknown"])
def test_answer_is_not_kept_while_the_examinations_continue(later: Result) -> None:
    """Regression: the first "current" lasted, so the broker with the only copy of a message could be killed."""
    member = Member()
    member.host.commands["erl_call"] = CURRENT
    for _ in range(40):
        assert member.examine().is_current
        member.host.clock.sleep(mirrors.ERL_CALL_INTERVAL / 2)
    assert len(member.host.ran) == 20
    member.host.commands["erl_call"] = later
    assert not member.examine().is_current


def test_mirrors_that_catch_up_are_current_within_a_second() -> None:
    member = Member()
    member.host.commands["erl_call"] = BEHIND
    assert not member.examine().is_current
    member.host.commands["erl_call"] = CURRENT
    member.host.clock.sleep(1)
    assert member.examine().is_current


def test_age_of_an_answer_counts_from_its_question(monkeypatch: pytest.MonkeyPatch) -> None:
    member = Member()
    answer_slowly(member, monkeypatch, mirrors.MAX_AGE, CURRENT.out)
    assert not member.examine().is_current
    assert len(member.host.ran) == 1


def test_answer_lasts_during_the_next_question_until_it_is_too_old(monkeypatch: pytest.MonkeyPatch) -> None:
    member = Member()
    member.host.commands["erl_call"] = CURRENT
    watch = mirrors.MirrorWatch(member.agent.broker)
    assert watch.is_current(10)
    answered = threading.Event()
    monkeypatch.setattr(erl_call, "evaluate", lambda *_, caller: CURRENT.out if answered.wait(10) else "")
    try:
        member.host.clock.sleep(mirrors.MAX_AGE - 0.5)
        assert watch.is_current(0)
        member.host.clock.sleep(1)
        assert not watch.is_current(0)
    finally:
        answered.set()


@pytest.mark.parametrize(("answer", "questions"), [(mirrors.CURRENT, 12), (mirrors.BEHIND, 5)])
def test_rabbitmqctl_is_repeated_in_time_only_while_the_mirrors_are_current(
    monkeypatch: pytest.MonkeyPatch, answer: str, questions: int
) -> None:
    member = Member(tls_port="5671")
    answer_slowly(member, monkeypatch, 1.5, answer)
    end = Deadline(member.host.clock, 30)
    while not end.passed():
        assert member.examine().is_current == (answer == mirrors.CURRENT)
        member.host.clock.sleep(0.5)
    assert len(member.host.ran) == questions


@pytest.mark.parametrize("event", ["closed", "minority"])
def test_mirrors_are_read_again_at_once_if_they_may_be_new(event: str) -> None:
    member = Member()
    member.host.commands["erl_call"] = CURRENT
    assert member.examine().is_current
    if event == "closed":
        del member.host.sockets["127.0.0.1", 5672]
        member.examine()
        member.host.serve(("127.0.0.1", 5672))
    else:
        member.agent.state.minority.write()
        member.examine()
        member.agent.state.minority.remove()
    member.host.commands["erl_call"] = BEHIND
    assert not member.examine().is_current


@pytest.mark.parametrize(("rc", "answer"), [(0, mirrors.CURRENT), (0, mirrors.BEHIND), (69, "")])
def test_rabbitmqctl_reads_the_mirrors_with_tls(rc: int, answer: str) -> None:
    member = Member(tls_port="5671")
    member.host.commands[member.agent.params.text("ctl")] = Result(rc, f"{answer}\n", "")
    assert member.examine().is_current == (answer == mirrors.CURRENT)
    assert "erl_call" not in member.host.ran_as


def test_rabbitmq_4_is_not_asked_for_mirrors() -> None:
    member = Member()
    member.host.files.put(member.agent.broker.data_directory().feature_flags_path, "['rabbitmq_4.0.0'].")
    assert member.examine().is_current
    assert not member.host.ran


@pytest.mark.parametrize(("mirror", "is_current"), [("all", False), ("none", True)])
def test_without_injected_code_mirrors_are_unknown_at_any_age(mirror: str, is_current: bool) -> None:
    member = Member(inject_code="false", mirror=mirror)
    member.host.files.put("/proc/uptime", "1000000 0")
    assert member.examine().is_current == is_current
    assert not member.host.ran
