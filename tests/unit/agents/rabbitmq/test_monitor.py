"""RabbitMQ's deep monitors on a fake node: what is asked, what is reported, and what fails."""

from __future__ import annotations

import errno
import json
import socket
import ssl
import sys

import pytest

from quorate.agents.rabbitmq import amqp_check as probe
from quorate.agents.rabbitmq.election import DATA, RUN
from quorate.agents.rabbitmq.status_cache import links
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_PERM, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeClock, FakeCluster, FakeHost
from tests.support.rabbit_node import RabbitNode, publish_states, started
from tests.support.tls_ends import TlsSocket, issue, server

LOGIN = "/etc/quorate/probe.login"
THREE = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


class Answers:
    """Stands for the broker that a message is sent through; *error* is what comes of it."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.asked: list[tuple[int, str, str, float]] = []
        self.error: Exception | None = None
        monkeypatch.setattr(probe, "publish_and_get", self.publish_and_get)

    def publish_and_get(self, port: int, login: probe.Login, queue: str, timeout: float) -> None:
        self.asked.append((port, login.username, queue, timeout))
        if self.error:
            raise self.error


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> Answers:
    return Answers(monkeypatch)


def test_without_credentials_level_10_asks_one_question(cluster: FakeCluster, answers: Answers) -> None:
    node = started(cluster)
    node.host.ran.clear()
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert [argv[4] for argv in node.host.ran] == ["cluster_status"]
    assert answers.asked == []


def test_a_message_is_sent_and_got_with_the_file_s_login(cluster: FakeCluster, answers: Answers) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x = y\n", 0o600)
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (SUCCESS, "")
    assert node.act("monitor", depth=20, credentials_file=LOGIN) == (SUCCESS, "")
    assert answers.asked == [
        (5672, "probe", "quorate-probe-n1-10", 10.0),
        (5672, "probe", "quorate-probe-n1-20", 10.0),
    ]
    assert node.act("monitor", depth=0, credentials_file=LOGIN) == (SUCCESS, "")
    assert len(answers.asked) == 2


def test_a_broker_fails_when_twice_in_a_row_no_message_comes_back(cluster: FakeCluster, answers: Answers) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)

    def monitor() -> tuple[int, str]:
        return node.act("monitor", depth=10, credentials_file=LOGIN)

    answers.error = HealthCheckError("a message was not taken and given back within 10 s")
    assert monitor() == (DEGRADED, "a message was not taken and given back within 10 s")
    answers.error = None
    assert monitor() == (SUCCESS, "")
    answers.error = HealthCheckError("a message was not taken and given back within 10 s")
    assert monitor()[0] == DEGRADED
    assert monitor() == (ERR_GENERIC, "a message was not taken and given back within 10 s, for the second time")
    node.act("stop")
    answers.error = None
    cluster.write("n1", "quorate-rabbitmq", None)
    node.host.sockets.clear()
    assert node.act("start") == (SUCCESS, "")
    answers.error = HealthCheckError("again")
    assert monitor()[0] == DEGRADED


def full(path: str, data: bytes, mode: int = 0o600) -> None:
    """A disk's answer to whoever writes."""
    raise OSError(errno.ENOSPC, "No space left on device")


class Work:
    """What the threads of *node*'s broker want of the processors: *share*, a fifth of it as time that they run."""

    def __init__(self, node: RabbitNode, monkeypatch: pytest.MonkeyPatch) -> None:
        self.share = 0.0
        self._seconds = 1.0
        self._files = node.host.files
        self._pid = node.host.files.read("/run/quorate/rabbitmq.pid").split()[0].decode()
        self._sleep = node.host.clock.sleep
        monkeypatch.setattr(node.host.clock, "sleep", self.sleep)
        self.sleep(0)

    def sleep(self, seconds: float) -> None:
        self._sleep(seconds)
        self._seconds += seconds * self.share / 2
        for thread in (self._pid, "9"):
            text = f"{self._seconds * 0.2e9:.0f} {self._seconds * 0.8e9:.0f} 7\n"
            self._files.put(f"/proc/{self._pid}/task/{thread}/schedstat", text)


def test_a_broker_that_is_late_because_it_has_much_to_do_is_not_restarted(
    cluster: FakeCluster, answers: Answers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its clients would all come back at once, to the others."""
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    work = Work(node, monkeypatch)

    def monitor(share: float) -> tuple[int, str]:
        node.host.clock.sleep(60)
        work.share = share
        return node.act("monitor", depth=10, credentials_file=LOGIN)

    answers.error = HealthCheckError("no message came back")
    assert monitor(1.5) == (DEGRADED, "no message came back")
    for _ in range(9):
        assert monitor(1.5) == (DEGRADED, "no message came back, but the broker has work for 1.5 processors")
    assert monitor(1.5) == (ERR_GENERIC, "no message came back, for the second time"), "ten minutes are too long"
    answers.error = None
    assert monitor(0) == (SUCCESS, "")
    answers.error = HealthCheckError("no message came back")
    assert monitor(1.5)[0] == DEGRADED
    assert monitor(0.4)[0] == ERR_GENERIC, "one that has little to do stands still"


def test_ten_minutes_are_ten_minutes_whichever_level_looks(
    cluster: FakeCluster, answers: Answers, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    Work(node, monkeypatch).share = 2
    answers.error = HealthCheckError("no message came back")
    results = []
    for depth in (10, 10, 20, 10, 10, 20, 10, 10):
        node.host.clock.sleep(100)
        results.append(node.act("monitor", depth=depth, credentials_file=LOGIN)[0])
    assert results == [DEGRADED] * 7 + [ERR_GENERIC]


def test_a_mark_of_an_earlier_release_goes_with_the_next_good_answer(cluster: FakeCluster, answers: Answers) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    node.host.files.put("/run/quorate/rabbitmq.unserved", "10 message")
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (SUCCESS, "")
    assert not node.host.files.exists("/run/quorate/rabbitmq.unserved")


def test_a_broker_that_greets_nobody_has_failed_unless_it_has_much_to_do(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    work = Work(node, monkeypatch)
    node.host.serve(("127.0.0.1", 5672))
    seen = "127.0.0.1:5672 accepted the connection but did not answer within 5.0 s"

    def monitor(share: float, after: float = 10) -> tuple[int, str]:
        node.host.clock.sleep(after)
        work.share = share
        return node.act("monitor")

    assert monitor(0.1) == (ERR_GENERIC, seen)
    assert monitor(2) == (DEGRADED, f"{seen}, but the broker has work for 2.0 processors")
    began = node.host.clock.monotonic()
    while node.host.clock.monotonic() < began + 560:
        assert monitor(2)[0] == DEGRADED
    assert monitor(2, after=50)[0] == ERR_GENERIC, "ten minutes are too long"
    assert monitor(2, after=70)[0] == DEGRADED, "this is another time"
    with monkeypatch.context() as patch:
        patch.setattr(node.host.files, "write", full)
        assert monitor(2)[0] == DEGRADED
    pid = int(node.host.files.read("/run/quorate/rabbitmq.pid").split()[0])
    node.host.processes[pid].state = "T"
    assert monitor(2)[0] == ERR_GENERIC


def test_monitors_of_two_levels_are_not_twice_in_a_row(cluster: FakeCluster, answers: Answers) -> None:
    """They may look within a second of each other."""
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    answers.error = HealthCheckError("a message was not taken and given back within 10 s")
    levels = (10, 20, 10, 10)
    results = [node.act("monitor", depth=depth, credentials_file=LOGIN)[0] for depth in levels]
    assert results == [DEGRADED, DEGRADED, DEGRADED, ERR_GENERIC]


@pytest.mark.parametrize("error", [probe.Refused("the broker refuses the login of probe"), ImportError("pika")])
def test_what_a_restart_does_not_mend_never_fails(cluster: FakeCluster, answers: Answers, error: Exception) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    answers.error = error
    for _ in range(3):
        assert node.act("monitor", depth=10, credentials_file=LOGIN)[0] == DEGRADED


def test_an_alarm_makes_publishers_wait_and_no_message_is_sent(cluster: FakeCluster, answers: Answers) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    node.status = {"alarms": ["disk"]}
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (DEGRADED, "alarms: ['disk']")
    assert answers.asked == []


# --- when the tools need not be asked

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"


def connections(*ends: tuple[str, str], state: str = "01") -> str:
    return HEAD + "".join(
        f"{n:4}: {here} {there} {state} 00000000:00000000 00:00000000 00000000 106 0 {n} 1 0 20 4 0 10 -1\n"
        for n, (here, there) in enumerate(ends)
    )


def at(address: str, port: int) -> str:
    """As the kernel prints it on this machine."""
    return f"{int.from_bytes(socket.inet_aton(address), sys.byteorder):08X}:{port:04X}"


TO_N2 = (at("10.0.0.1", 41000), at("10.0.0.2", 25672))
FROM_N3 = (at("10.0.0.1", 25672), at("10.0.0.3", 41001))


class Asking:
    """A node with a login whose recurring monitors are called; each call gives the tools' commands that it needed."""

    def __init__(self, cluster: FakeCluster, answers: Answers) -> None:
        self.node = started(cluster)
        self.node.running = THREE
        self.node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
        self.answers = answers

    def connect(self, *ends: tuple[str, str]) -> None:
        self.node.host.files.put("/proc/net/tcp", connections(*ends))

    def __call__(self, depth: int = 10, rc: int = SUCCESS, *, recurring: bool = True) -> list[str]:
        self.node.host.ran.clear()
        self.answers.asked.clear()
        assert self.node.act("monitor", depth=depth, credentials_file=LOGIN, recurring=recurring)[0] == rc
        return [argv[4] for argv in self.node.host.ran]


@pytest.fixture
def asked(cluster: FakeCluster, answers: Answers) -> Asking:
    return Asking(cluster, answers)


STATUS = ["cluster_status"]


def test_while_no_connection_to_a_broker_breaks_only_the_message_is_sent(asked: Asking, answers: Answers) -> None:
    # No connection is seen: none can be missed.
    assert asked() == asked() == STATUS
    asked.connect(TO_N2, FROM_N3)
    assert asked() == STATUS
    # A client's connection is nothing to it.
    asked.connect(FROM_N3, (at("10.0.0.1", 5672), at("10.0.0.2", 9)), TO_N2)
    assert asked() == []
    assert len(answers.asked) == 1
    assert asked(recurring=False) == STATUS, "whoever asks by hand is answered by the tools"
    # Broken, and made anew.
    asked.connect((at("10.0.0.1", 41002), TO_N2[1]), FROM_N3)
    asked.node.status = {"partitions": {"rabbit@n3": ["rabbit@n2"]}}
    assert asked(rc=DEGRADED) == asked(rc=DEGRADED) == STATUS
    asked.node.status = {}
    # Then it is looked for clients that it has left without a queue.
    assert (asked(), asked()) == ([*STATUS, "list_channels"], ["list_channels"])
    asked.node.host.clock.sleep(300)
    assert asked() == []


def test_an_alarm_is_known_by_the_message_that_it_holds_up(asked: Asking, answers: Answers) -> None:
    asked.connect(TO_N2, FROM_N3)
    assert (asked(), asked()) == (STATUS, [])
    answers.error = probe.HeldUp("publishers are held up by an alarm")
    asked.node.status = {"alarms": ["disk"]}
    assert asked(rc=DEGRADED) == STATUS
    # Now by the alarm itself, and without the message.
    assert asked(rc=DEGRADED) == STATUS
    assert not answers.asked


def test_a_broker_that_is_connected_and_does_not_run_yet_will_change_things(asked: Asking) -> None:
    asked.connect(TO_N2, FROM_N3)
    asked.node.running = THREE[:2]
    assert asked() == asked() == STATUS
    asked.connect(TO_N2)
    assert (asked(), asked()) == (STATUS, [])


def test_a_machine_with_too_much_to_do_makes_no_message_late(asked: Asking, answers: Answers) -> None:
    asked.connect(TO_N2, FROM_N3)
    assert (asked(), asked()) == (STATUS, [])
    answers.error = HealthCheckError("a message was not taken and given back within 10 s")
    tools, asked.node.host.commands["/usr/sbin/rabbitmqctl"] = asked.node.ctl, lambda argv: Result(124, "", "")
    assert asked(rc=DEGRADED) == STATUS
    asked.node.host.commands["/usr/sbin/rabbitmqctl"] = tools
    assert asked(rc=DEGRADED) == STATUS
    assert asked(rc=ERR_GENERIC) == STATUS


def test_a_late_message_is_judged_with_the_tools_the_second_time(asked: Asking, answers: Answers) -> None:
    """On a machine with too much to do they do not even begin, and then nothing has failed."""
    asked.connect(TO_N2, FROM_N3)
    assert (asked(), asked()) == (STATUS, [])
    answers.error = HealthCheckError("a message was not taken and given back within 10 s")
    assert asked(rc=DEGRADED) == STATUS
    tools, asked.node.host.commands["/usr/sbin/rabbitmqctl"] = asked.node.ctl, lambda argv: Result(124, "", "")
    assert asked(rc=DEGRADED) == STATUS
    asked.node.host.commands["/usr/sbin/rabbitmqctl"] = tools
    assert asked(rc=ERR_GENERIC) == STATUS


def test_what_only_an_operator_changes_is_asked_for_every_half_an_hour(asked: Asking) -> None:
    asked.connect(TO_N2, FROM_N3)
    whole = [*STATUS, "list_vhosts", "list_queues", "list_policies"]
    assert asked(20) == whole
    for _ in range(5):
        asked.node.host.clock.sleep(300)
        assert asked(20) == ["list_queues"]
    asked.node.host.clock.sleep(300)
    assert asked(20) == whole
    assert asked(20, recurring=False) == whole
    assert asked(20) == ["list_queues"]
    # A virtual host that goes is no trouble.
    asked.node.vhosts["/nova"] = "undefined"
    assert asked(20, recurring=False).count("list_queues") == 2
    del asked.node.vhosts["/nova"]
    assert asked(20) == ["list_queues", "list_queues", *whole[1:]]
    assert asked(20) == ["list_queues"]
    # What is found is looked at closely as long as it is there.
    asked.node.queues = [{"name": "q", "type": "classic", "state": "down"}]
    assert asked(20, DEGRADED)[:2] == ["list_queues", "list_vhosts"]
    assert asked(20, DEGRADED)[:3] == whole[:3]


def test_a_changed_parameter_is_looked_after_at_the_next_look(asked: Asking) -> None:
    asked.connect(TO_N2, FROM_N3)
    asked(20)
    assert asked(20) == ["list_queues"]
    assert asked.node.act("reload-agent", credentials_file=LOGIN) == (SUCCESS, "")
    assert "list_policies" in asked(20)


@pytest.mark.parametrize("full", [False, True])
def test_what_cannot_be_remembered_is_asked_for_again(
    asked: Asking, monkeypatch: pytest.MonkeyPatch, full: bool
) -> None:
    asked.connect(TO_N2, FROM_N3)
    if full:
        write = asked.node.host.files.write

        def refuse(path: str, data: bytes, mode: int = 0o600) -> None:
            if path.endswith(".known"):
                raise OSError(errno.ENOSPC, "No space left on device")
            write(path, data, mode)

        monkeypatch.setattr(asked.node.host.files, "write", refuse)
    assert asked() == STATUS
    if not full:
        asked.node.host.files.put("/run/quorate/rabbitmq.known", "{")
    assert asked() == STATUS


def test_the_connections_between_brokers() -> None:
    def seen(*ends: tuple[str, str], state: str = "01") -> list[str]:
        return links(connections(*ends, state=state).splitlines()[1:], 25672, ["10.0.0.2", "10.0.0.3", "n4.example"])

    lines = sorted(f"{here} {there}" for here, there in (TO_N2, FROM_N3))
    assert seen(TO_N2, FROM_N3) == seen(FROM_N3, TO_N2) == lines
    assert seen(TO_N2, state="06") == seen(("00000000:6448", "00000000:0000")) == []


@pytest.mark.parametrize(
    ("text", "mode", "rc", "words"),
    [
        (
            "username = a\npassword = sesame\n",
            0o644,
            ERR_PERM,
            "0640 is the widest allowed (parameter credentials_file)",
        ),
        ("username = a\n", 0o600, ERR_ARGS, "has no line 'password = ...'"),
        ("username:sesame", 0o600, ERR_ARGS, "has no line 'username = ...'"),
        (None, 0o600, ERR_ARGS, "cannot be read: no such file or directory"),
    ],
)
def test_a_login_that_cannot_be_used_is_said_by_validation_and_monitor_and_stops_no_broker(
    cluster: FakeCluster, answers: Answers, text: str | None, mode: int, rc: int, words: str
) -> None:
    node = started(cluster)
    if text is not None:
        node.host.files.put(LOGIN, text, mode)
    for action, expected in (("validate-all", rc), ("monitor", DEGRADED), ("start", SUCCESS)):
        got, reason = node.act(action, depth=10, credentials_file=LOGIN)
        assert got == expected
        assert (words in reason) == (action != "start")
        assert "sesame" not in reason
    assert answers.asked == []


# --- the message itself


class Channel:
    """pika's, with a queue that gives back *got*, or what was published."""

    def __init__(self, got: bytes | None = None, lost: bool = False) -> None:
        self.got = got
        self.lost = lost
        self.steps: list[tuple[object, ...]] = []

    def confirm_delivery(self) -> None:
        self.steps.append(("confirm",))

    def queue_declare(self, queue: str, *, exclusive: bool, auto_delete: bool) -> None:
        self.steps.append(("declare", queue, exclusive, auto_delete))

    def basic_publish(self, exchange: str, key: str, body: bytes, *, mandatory: bool) -> None:
        self.steps.append(("publish", exchange, key, mandatory))
        self.got = self.got or body

    def basic_get(self, queue: str, *, auto_ack: bool) -> tuple[object, object, bytes | None]:
        return (None, None, None) if self.lost else (object(), object(), self.got)


def test_the_queue_ends_with_the_connection_and_the_message_is_confirmed() -> None:
    channel = Channel()
    probe.round_trip(channel, "q", b"token")
    assert channel.steps == [("confirm",), ("declare", "q", True, True), ("publish", "", "q", True)]


@pytest.mark.parametrize("channel", [Channel(got=b"another"), Channel(lost=True)])
def test_a_message_that_does_not_come_back_is_an_error(channel: Channel) -> None:
    with pytest.raises(HealthCheckError, match="not in the queue"):
        probe.round_trip(channel, "q", b"token")


def test_a_broker_that_accepts_and_says_nothing_is_given_up() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent, pytest.raises(HealthCheckError) as caught:
        probe.publish_and_get(silent.getsockname()[1], probe.Login("a", "b", "/"), "q", 0.05)
    assert caught.value.timed_out


def test_a_port_that_nobody_listens_on_is_a_failure_and_no_refused_login() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
    with pytest.raises(HealthCheckError, match="could not be sent"):
        probe.publish_and_get(port, probe.Login("a", "b", "/"), "q", 5)


# --- TLS


@pytest.fixture(scope="module")
def certified(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    return server(issue(tmp_path_factory.mktemp("tls"), "n1"))


@pytest.mark.parametrize(("answer", "words"), [(b"\x01\x00\x00", ""), (b"HTTP/1.1 400", "not with AMQP's")])
def test_a_greeting_over_tls(
    certified: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch, answer: bytes, words: str
) -> None:
    host = FakeHost()
    monkeypatch.setattr(host, "connect", lambda address, timeout: TlsSocket(certified, answer))
    deadline = Deadline(FakeClock(), 5)
    if not words:
        probe.tls_greeting(host, 5671, deadline)
        return
    with pytest.raises(HealthCheckError, match=words):
        probe.tls_greeting(host, 5671, deadline)


def test_a_tls_listener_is_greeted_at_level_10_and_a_restart_mends_none(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=10, tls_port="5671")
    assert (rc, reason) == (DEGRADED, "127.0.0.1:5671: connection refused")
    node.host.serve(("127.0.0.1", 5671), b"AMQP\0\0\x09\x01")
    rc, reason = node.act("monitor", depth=10, tls_port="5671")
    assert rc == DEGRADED
    assert "does not speak TLS" in reason


# --- level 20


def queue(name: str, **said: object) -> dict[str, object]:
    whole = {"type": "quorum", "state": "running", "members": THREE, "online": THREE, "leader": THREE[0]}
    return {"name": name, **whole, **said}


def test_a_whole_cluster_is_asked_four_questions(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert [argv[4] for argv in node.host.ran] == ["cluster_status", "list_vhosts", "list_queues", "list_policies"]


@pytest.mark.parametrize(("release", "asked"), [("3.10.8", 1), ("4.0.5", 0)])
def test_the_logs_of_quorum_queues_are_named_right(cluster: FakeCluster, release: str, asked: int) -> None:
    node = started(cluster, release=release)
    node.queues = [queue("q")]
    node.misnamed = 1
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert len([words for words in node.calls_to("eval") if "ra_directory" in words[0]]) == asked
    assert any("would not have found are named again: 1" in line for line in node.log.lines) == bool(asked)


def test_mirrors_that_rabbitmq_forgot_are_made_by_a_policy_that_changes_for_a_moment(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = THREE
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"])]
    before = list(node.policies)
    node.host.ran.clear()
    # RabbitMQ lists a broker as running before it has begun with its queues.
    publish_states(cluster, n2=RUN, n3=DATA)
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    publish_states(cluster, n3=RUN)
    assert node.act("monitor", depth=20) == (DEGRADED, "queues that lack a mirror: q")
    assert ["ha-sync-batch-size" in words[-1] for words in node.calls_to("set_policy")] == [True, False]
    assert node.policies == before
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"], policy="by-hand")]
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert node.calls_to("set_policy") == []


def test_queues_that_wait_for_a_mirror_for_ever_are_freed(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = THREE
    node.queues = [mirrored("q")]
    node.stuck = 1
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert len(node.calls_to("eval")) == 1
    assert any("go on without: 1" in line for line in node.log.lines)
    # One that waits for something else is told of.
    node.stuck, node.frees = 1, False
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert "the queues of / could not be asked for" in reason


def test_a_broker_that_goes_on_after_a_pause_sees_to_the_mirrors(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = THREE
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"])]
    node.host.files.put("/run/quorate/rabbitmq.outside", f"{cluster.clock.time():.3f}")
    publish_states(cluster, n2=RUN, n3=RUN)
    node.host.ran.clear()
    assert node.act("monitor") == (SUCCESS, "")
    assert len(node.calls_to("eval")) == 2
    assert len(node.calls_to("set_policy")) == 2
    node.host.ran.clear()
    assert node.act("monitor") == (SUCCESS, "")
    assert node.host.ran == []


def test_a_member_that_its_broker_could_not_start_is_replaced(cluster: FakeCluster) -> None:
    node = started(cluster)
    # Without most of its members a queue could lose what the one here still holds.
    node.queues = [
        queue("q", online=THREE[1:], leader=THREE[1]),
        queue("r", online=THREE[1:2], leader=THREE[1]),
        queue("s", online=THREE[:2]),
    ]
    rc, reason = node.act("monitor", depth=20)
    assert (rc, reason) == (DEGRADED, "queues that stop when one more node is lost: r and 1 more")
    member = ["--vhost", "/", "q", "rabbit@n1"]
    assert (node.calls_to("delete_member"), node.calls_to("add_member")) == ([member], [member])


def test_a_queue_that_is_just_declared_keeps_its_members(cluster: FakeCluster) -> None:
    node = started(cluster)
    starting, whole = queue("q", online=THREE[1:], leader=THREE[1]), queue("q")
    looks = iter([starting, whole])
    answer = node.ctl_list_queues

    def listed(words: list[str], vhost: str) -> Result:
        node.queues = [next(looks)]
        return answer(words, vhost)

    node.ctl_list_queues = listed  # type: ignore[method-assign]
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert not node.calls_to("delete_member")


def test_queues_of_every_virtual_host_are_judged(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.vhosts["/nova"] = "undefined"
    node.queues = [queue("a", online=THREE[:2]), queue("b", online=THREE[:2], vhost="/nova"), queue("c", leader="")]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason == "queues without a leader: c; queues that stop when one more node is lost: a and 1 more"


def mirrored(name: str, **more: object) -> dict[str, object]:
    """A row of list_queues: one of the two mirrors has not got the queue's messages."""
    row = {"name": name, "type": "classic", "state": "running", "policy": "quorate-mirror"}
    return {**row, "slave_pids": ["<n2>", "<n3>"], "synchronised_slave_pids": ["<n3>"], **more}


def test_a_mirror_that_rabbitmq_forgot_is_synchronised(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.vhosts["/nova"] = "undefined"
    node.queues = [mirrored("q"), mirrored("r", vhost="/nova")]
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert node.calls_to("sync_queue") == [["--vhost", "/", "q"], ["--vhost", "/nova", "r"]]


def test_only_what_is_left_lying_and_ours_is_synchronised(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [mirrored("busy", state="syncing"), mirrored("theirs", policy="by-hand")]
    assert node.act("monitor", depth=20)[1] == "queues with a mirror that is not synchronised: busy and 1 more"
    node.queues = [mirrored("q")]
    assert node.act("monitor", depth=20, mirror_sync="manual")[0] == DEGRADED
    assert node.calls_to("sync_queue") == []


def test_a_queue_that_takes_longer_to_synchronise_is_still_told(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [mirrored("q", **{"too long": True})]
    assert node.act("monitor", depth=20) == (DEGRADED, "queues with a mirror that is not synchronised: q")
    assert "the mirrors of q are not synchronised yet: rabbitmqctl sync_queue" in str(node.log.lines)


def test_a_dead_queue_that_looks_alive_is_found(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [queue("q", members=THREE[:1], online=THREE[:1])]
    node.raft = [{"Node Name": "rabbit@n1", "Raft State": "follower", "Log Index": 0, "Commit Index": 0}]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("queue q is dead: its members rabbit@n1 have never held anything")


FOLLOWERS = [{"Node Name": name, "Raft State": "follower", "Log Index": 0, "Commit Index": 0} for name in THREE]


def test_a_dead_queue_that_the_list_shows_whole_is_found(cluster: FakeCluster) -> None:
    """All its members have lost their logs: each waits for a leader, and the list names the last one."""
    node = started(cluster)
    node.queues = [queue("q"), queue("r")]
    node.unled, node.raft = ["q"], FOLLOWERS
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("queue q is dead: its members rabbit@n1, rabbit@n2, rabbit@n3 have never held anything")
    assert {words[2] for words in node.calls_to("quorum_status")} == {"q"}


def test_a_queue_that_has_elected_another_leader_is_left_in_peace(cluster: FakeCluster) -> None:
    """The list is late to name it."""
    node = started(cluster)
    node.queues = [queue("q")]
    node.unled, node.raft = ["q"], [{**FOLLOWERS[1], "Raft State": "leader"}, FOLLOWERS[0], FOLLOWERS[2]]
    assert node.act("monitor", depth=20) == (SUCCESS, "")


def test_a_member_that_is_away_is_said_and_is_no_finding_of_this_node(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert any("members not running: rabbit@n2, rabbit@n3" in line for line in node.log.lines)


def test_a_policy_that_somebody_changed_is_set_again(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.policies[0]["definition"] = json.dumps({"ha-mode": "nodes"})
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert "nodes" in str(node.policies[0]["definition"])
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert json.loads(str(node.policies[0]["definition"])) == {"ha-mode": "all", "ha-sync-mode": "automatic"}


def test_a_release_without_mirrors_is_not_asked_for_them(cluster: FakeCluster) -> None:
    node = started(cluster, release="4.0.5")
    node.queues = [queue("q")]
    node.log.lines.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert not node.calls_to("list_policies")[1:]
    assert not [line for line in node.log.lines if "WARNING" in line]


def test_the_queue_type_that_this_release_cannot_set_is_said(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=20, default_queue_type="quorum")
    assert rc == DEGRADED
    assert "cannot be changed to quorum" in reason


def test_certificates_are_looked_at_only_with_a_tls_port(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "tls_greeting", lambda host, port, deadline: None)
    node = started(cluster)
    listener = {"certfile": "/etc/c.pem", "certfile_expires_on": ["2026-12-03 18:34:02"]}
    node.certificates = Result(69, "", json.dumps({"expired": [listener], "result": "error"}))
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    rc, reason = node.act("monitor", depth=20, tls_port="5671", certificate_days="30")
    assert (rc, reason) == (DEGRADED, "the certificate /etc/c.pem expires on 2026-12-03 18:34:02")
    assert "30" in node.calls_to("check_certificate_expiration")[0]


def test_a_configuration_that_says_otherwise_is_said(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.partition_handling = "ignore"
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    rc, reason = node.act("monitor", depth=20, partition_handling="pause_minority")
    assert rc == DEGRADED
    assert reason == "RabbitMQ's own configuration sets cluster_partition_handling to ignore, not to pause_minority"


def test_a_question_without_an_answer_fails_nothing(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = started(cluster)
    refusal = Result(69, "", "Error: operation list_queues timed out")
    monkeypatch.setattr(node, "ctl_list_queues", lambda words, vhost: refusal, raising=True)
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("the queues of / could not be asked for: rabbitmqctl list_queues")


def test_one_virtual_host_that_does_not_answer_hides_no_other(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    node.vhosts = {"down": "undefined", "/": "undefined"}
    node.queues = [queue("q", leader="")]
    listed = node.ctl_list_queues
    refusal = Result(69, "", "Error: vhost is down")
    monkeypatch.setattr(node, "ctl_list_queues", lambda words, at: refusal if at == "down" else listed(words, at))
    monkeypatch.setattr(node, "ctl_quorum_status", lambda words, vhost: Result(0, "no JSON", ""))
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    first, second, third = reason.split("; ")
    assert first.startswith("the members of q could not be asked for: rabbitmq-queues quorum_status printed no JSON")
    assert second == "queues without a leader: q"
    assert third.startswith("the queues of down could not be asked for")


def test_a_deep_monitor_begins_nothing_that_its_time_is_too_short_for(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=20, timeout=3)
    assert rc == DEGRADED
    assert reason == "no time was left to ask for the queues; no time was left to ask for the policies"


def test_a_tool_that_does_not_end_fails_no_broker(cluster: FakeCluster) -> None:
    """It may never have come to ask: then the brokers of all nodes would be restarted at once."""
    node = started(cluster)
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(124, "", "rabbitmqctl did not end within 23.0 s")
    for _ in range(3):
        assert node.act("monitor", depth=10)[0] == DEGRADED


def test_a_broker_that_answers_no_question_at_all_is_failed(cluster: FakeCluster) -> None:
    node = started(cluster)
    answers = node.host.commands["/usr/sbin/rabbitmqctl"]
    late = Result(75, "", "Error: operation cluster_status on node rabbit@n1 timed out")
    node.host.commands["/usr/sbin/rabbitmqctl"] = late
    reason = "rabbitmqctl cluster_status: Error: operation cluster_status on node rabbit@n1 timed out"
    assert node.act("monitor", depth=20) == (DEGRADED, reason), "a restart would add to what a busy node has to do"
    node.host.commands["/usr/sbin/rabbitmqctl"] = answers
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    node.host.commands["/usr/sbin/rabbitmqctl"] = late
    assert node.act("monitor", depth=20) == (DEGRADED, reason)
    assert node.act("monitor", depth=20) == (ERR_GENERIC, f"{reason}, for the second time")
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(69, "", "Error: unable to perform an operation on node")
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC
