"""A state machine of forced starts, manual bootstraps and rebuilds, which runs the real agent and ``quorate-recover``.

``test_election.py`` interleaves the steps of single starts. This one explores whole histories, with timelines.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from quorate.admin.node import recover as recover_command
from quorate.agents.common import timeline
from quorate.agents.galera import election
from quorate.agents.galera.agent import Galera
from quorate.agents.galera.datadir import Datadir
from quorate.agents.galera.divergence import Guard
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.calling import context
from tests.support.galera_node import PEERS, U
from tests.support.galera_world import ADDRESSES, World

ALL = tuple(ADDRESSES)
NODE = st.sampled_from(ALL)
NODES = st.lists(NODE, min_size=1, max_size=3, unique=True)


class Histories(RuleBasedStateMachine):
    """The rules are what Pacemaker, the clients, the hardware and an operator can do."""

    def __init__(self) -> None:
        super().__init__()
        self.world = World()
        self.servers = self.world.servers
        self.reasons: dict[str, str] = {}
        self.forced = False
        self.start(ALL)
        assert self.running() == list(ALL)

    def running(self) -> list[str]:
        return [name for name, server in self.servers.items() if server.component]

    def stopped(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if not self.servers[name].process]

    def _start(self, names: Iterable[str], *others: Callable[[], object]) -> None:
        names = self.stopped(names)
        starts = [partial(self.servers[name].act, "start") for name in names]
        for name, (rc, reason) in zip(names, self.world.clock.together([*starts, *others]), strict=False):
            self.reasons[name] = reason
            if rc != SUCCESS:
                self.stop([name])

    @rule(names=NODES)
    def start(self, names: Iterable[str]) -> None:
        self._start(names)

    @rule(names=NODES)
    def stop(self, names: Iterable[str]) -> None:
        for name in names:
            assert self.servers[name].act("stop") == (SUCCESS, "")

    @rule(names=NODES, at_once=st.booleans())
    def crash(self, names: Iterable[str], at_once: bool = True) -> None:
        for component in self.world.primaries():
            # Servers that fail together have no time to agree on a view in between.
            survivors = [each for each in component.members if each.name not in names]
            component.primary = not at_once or 2 * len(survivors) > len(component.members)
        for name in names:
            self.servers[name].kill()
        self.stop(names)
        self.monitor()

    @rule(count=st.integers(1, 4))
    def commit(self, count: int) -> None:
        for component in self.world.primaries() * count:
            self.world.commit(component)

    @rule()
    def monitor(self) -> None:
        for name in self.running():
            rc, self.reasons[name] = self.servers[name].act("monitor")
            if rc not in (SUCCESS, DEGRADED):
                self.stop([name])

    @rule(names=NODES)
    def force_start(self, names: list[str]) -> None:
        """Confirm ``quorate-recover`` while Pacemaker starts only *names*."""
        self.forced = True
        without = [word for name in ALL if name not in names for word in ("--without", name)]
        command = partial(recover_command.run, ["galera", "--yes", "--timeout", "30", *without])
        self._start(names, partial(command, self.servers[names[0]].host))

    @rule(name=NODE, rows=st.integers(0, 6), seen=st.booleans())
    def bootstrap_by_hand(self, name: str, rows: int, seen: bool) -> None:
        """Run ``galera_new_cluster``. Unless *seen* by a monitor, the operator stops the server again."""
        server = self.servers[name]
        if server.process or not server.history or not (seen or self.world.primaries()):
            return
        self.forced = True
        server.bootstrap_by_hand()
        for _ in range(rows):
            self.world.commit(server.component)
        if seen:
            rc, self.reasons[name] = server.act("monitor", probe=True)
            if rc != SUCCESS:
                self.stop([name])
        else:
            server.process.signalled(15)
            self.start([name])

    @rule(name=NODE)
    def switch_replication_off(self, name: str) -> None:
        if name in self.running():
            self.forced = True
            self.servers[name].replicates = False
            self.servers[name].unreplicated.append("row")
            self.monitor()

    @rule(name=NODE, without_majority=st.booleans())
    def rebuild(self, name: str, without_majority: bool = False) -> None:
        server = self.servers[name]
        if server.process or (without_majority and not self.world.primaries()):
            return
        self.forced |= without_majority
        agent = Galera(context(server.host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
        argv = ["galera", "--rebuild", name, "--yes", "--timeout", "1", *["--without-majority"] * without_majority]
        with suppress(recover_command.Refused):
            recover_command.rebuild_node(agent, recover_command.argument_parser().parse_args(argv))

    @invariant()
    def no_data_is_overwritten(self) -> None:
        assert not self.world.overwritten

    @invariant()
    def one_primary_component(self) -> None:
        assert len(self.world.primaries()) <= 1

    def teardown(self) -> None:
        """Unless an operator has forced something, all nodes return without one."""
        for _ in range(3):
            self.start(ALL)
            self.world.clock.sleep(60)
            self.monitor()
        self.no_data_is_overwritten()
        assert self.forced or self.running() == list(ALL), self.reasons


Histories.TestCase.settings = settings(
    max_examples=40,
    stateful_step_count=20,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    # Shrinking takes minutes, and a history of 20 steps can be read as it is.
    phases=[Phase.reuse, Phase.generate],
    report_multiple_bugs=False,
)
TestEveryHistory = Histories.TestCase


def forced_start(machine: Histories) -> str:
    machine.stop(["n1", "n2"])
    machine.commit(2)
    machine.crash(["n3"])
    machine.force_start(["n1", "n2"])
    machine.commit(4)
    # Crashed as one of two members, n3 would have no flag. Only the timeline would keep it out.
    machine.servers["n3"].grastate(-1, 0)
    return "n3"


def second_component(machine: Histories, seen: bool = True) -> str:
    machine.stop(["n1"])
    machine.commit(4)
    machine.bootstrap_by_hand("n1", 2, seen)
    return "n1"


def manual_bootstrap_of_an_outdated_node(machine: Histories) -> str:
    machine.stop(["n1"])
    machine.commit(2)
    machine.crash(["n2", "n3"])
    machine.bootstrap_by_hand("n1", 6, True)
    return "n2"


def replication_off(machine: Histories) -> str:
    machine.switch_replication_off("n1")
    return "n1"


@pytest.mark.parametrize(
    ("history", "owner", "safeguard", "result"),
    [
        (forced_start, timeline, "can_follow", True),
        (partial(second_component, seen=False), Datadir, "was_alone", False),
        (manual_bootstrap_of_an_outdated_node, Guard, "check_minority", None),
        (replication_off, Datadir, "mark_diverged", None),
    ],
)
def test_the_diverged_node_stays_out_until_it_is_rebuilt(
    history: Callable[[Histories], str], owner: object, safeguard: str, result: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    machine = Histories()
    diverged = history(machine)
    machine.start([diverged])
    assert diverged not in machine.running()
    assert "quorate-recover galera" in machine.reasons[diverged][:127]
    machine.rebuild(diverged, without_majority=True)
    machine.start([diverged])
    assert diverged in machine.running()
    machine.no_data_is_overwritten()

    # The model must notice if the safeguard is missing.
    monkeypatch.setattr(owner, safeguard, lambda *arguments: result)
    machine = Histories()
    machine.start([history(machine)])
    assert machine.world.overwritten


def test_a_second_component_is_stopped_by_the_first_monitor() -> None:
    machine = Histories()
    second_component(machine)
    assert machine.running() == ["n2", "n3"]
    assert machine.reasons["n1"].endswith("--rebuild n1")


def test_the_last_server_is_not_advised_to_rebuild_itself() -> None:
    machine = Histories()
    machine.stop(["n2", "n3"])
    agent = Galera(context(machine.servers["n1"].host, "monitor", instance="galera"), Params(Galera.parameters, PEERS))
    assert agent.guard().error("it ran with wsrep_on=OFF").reason.endswith("Run: quorate-recover galera")


@pytest.mark.parametrize("end", [Histories.stop, Histories.crash])
def test_a_split_brain_that_no_monitor_saw_is_not_decided_by_seqno(
    end: Callable[[Histories, list[str]], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    def outage() -> Histories:
        machine = Histories()
        machine.stop(["n1"])
        machine.commit(2)
        machine.servers["n1"].bootstrap_by_hand()
        for _ in range(20):
            machine.world.commit(machine.servers["n1"].component)
        machine.servers["n1"].kill()
        end(machine, ["n2", "n3"])
        machine.start(ALL)
        return machine

    assert outage().running() == []
    monkeypatch.setattr(election, "rival_claims", lambda *arguments: ())
    assert outage().world.overwritten


def test_the_operator_can_give_up_a_manual_bootstrap() -> None:
    machine = Histories()
    manual_bootstrap_of_an_outdated_node(machine)
    machine.start(ALL)
    kept = list(machine.servers["n2"].history)
    server = machine.servers["n1"]
    assert "--without-majority" not in recover_command.Situation(server.host, "galera").advise_running_cluster()
    machine.stop(["n1"])
    agent = Galera(context(server.host, "validate-all", instance="galera"), Params(Galera.parameters, PEERS))
    argv = ["galera", "--rebuild", "n1", "--yes", "--without-majority"]
    recover_command.rebuild_node(agent, recover_command.argument_parser().parse_args(argv))
    machine.start(ALL)
    assert machine.running() == list(ALL)
    assert server.history[: len(kept)] == kept


def test_the_flag_of_a_bootstrap_that_never_ran_is_no_split_brain() -> None:
    machine = Histories()
    machine.crash(ALL)
    first = machine.servers["n1"]
    Datadir(first.host.files, "/var/lib/mysql", "mysql").prepare_bootstrap(U, len(first.history))
    first.host.files.free_bytes = 0
    machine.start(ALL)
    machine.start(ALL)
    assert machine.running() == ["n2", "n3"]
    machine.stop(ALL)
    first.host.files.free_bytes = 10**9
    machine.start(ALL)
    assert machine.running() == list(ALL)
