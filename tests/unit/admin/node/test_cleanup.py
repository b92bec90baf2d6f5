"""``quorate-recover --cleanup`` waits for the operations whose cancellation would stall Pacemaker."""

from __future__ import annotations

import pytest

from quorate.admin.node import recover
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeHost

RESOURCES = """<resources><clone id="rabbitmq-clone"><primitive id="rabbitmq"/></clone>
<group id="front"><primitive id="vip"/><primitive id="proxy"/></group></resources>"""


class Pacemaker:
    """A cluster in which *resource* has the operation history :attr:`history` on n3."""

    def __init__(self, resource: str = "rabbitmq") -> None:
        self.host = FakeHost()
        self.resource = resource
        self.history = ""
        self.host.commands["cibadmin"] = lambda argv: Result(0, self._cib(), "")
        self.host.commands["crm_resource"] = Result(0, "", "")

    def _cib(self) -> str:
        return (
            f'<cib><configuration>{RESOURCES}</configuration><status><node_state uname="n3"><lrm><lrm_resources>'
            f'<lrm_resource id="{self.resource}">{self.history}</lrm_resource>'
            "</lrm_resources></lrm></node_state></status></cib>"
        )

    def begin(self, action: str = "monitor", interval: int = 60000) -> None:
        key = f"{self.resource}_{action}_{interval}"
        self.history = (
            f'<lrm_rsc_op id="{key}" operation_key="{key}" op-status="-1" interval="{interval}" '
            f'transition-key="48:16:0:7de6" last-rc-change="{self.host.clock.time():.0f}"/>'
        )

    def finish(self) -> None:
        self.history = self.history.replace('op-status="-1"', 'op-status="0"')

    def clean_up(self, *arguments: str) -> float:
        """Run the command, and return the seconds that it took."""
        began = self.host.clock.now
        assert recover.run([*arguments, "--cleanup"], self.host) == 0
        assert self.host.ran[-1][:2] == ["crm_resource", "--cleanup"]
        return self.host.clock.now - began


@pytest.mark.parametrize(
    ("busy", "arguments", "waits"),
    [
        ("rabbitmq", [], True),
        ("rabbitmq", ["rabbitmq", "--node", "n3"], True),
        ("rabbitmq:1", ["rabbitmq-clone"], True),
        ("proxy", ["vip"], True),
        ("rabbitmq", ["vip"], False),
        ("rabbitmq", ["rabbitmq", "--node", "n1"], False),
    ],
)
def test_waits_for_a_first_monitor_that_it_would_cancel(busy: str, arguments: list[str], waits: bool) -> None:
    cluster = Pacemaker(busy)
    cluster.begin()
    cluster.host.clock.at(50, cluster.finish)
    assert cluster.clean_up(*arguments) == pytest.approx(50 if waits else 0, abs=1)


def test_waits_for_the_monitor_that_follows_a_start(capsys: pytest.CaptureFixture[str]) -> None:
    cluster = Pacemaker()
    cluster.begin("start", 0)
    for at, event in ((9.9, cluster.finish), (10.1, cluster.begin), (20, cluster.finish)):
        cluster.host.clock.at(at, event)
    assert cluster.clean_up("rabbitmq", "--node", "n3") >= 20
    assert cluster.host.ran[-1][2:] == ["--resource", "rabbitmq", "--node", "n3"]
    assert capsys.readouterr().out.splitlines() == [
        "Waiting for rabbitmq_start_0 on n3 to finish ...",
        "Waiting for rabbitmq_monitor_60000 on n3 to finish ...",
        "Cleaned up rabbitmq on n3.",
    ]


@pytest.mark.parametrize(("action", "interval", "seconds"), [("start", 0, 40), ("monitor", 60000, 90)])
def test_entry_that_stays_pending_does_not_prevent_the_cleanup(action: str, interval: int, seconds: int) -> None:
    cluster = Pacemaker()
    cluster.begin(action, interval)
    assert cluster.clean_up() == pytest.approx(seconds, abs=1)


@pytest.mark.parametrize(("transition", "seconds"), [(16, 0), (15, 90)])
def test_monitor_whose_first_run_failed_is_not_pending(transition: int, seconds: int) -> None:
    cluster = Pacemaker()
    cluster.begin()
    cluster.history += f'<lrm_rsc_op id="rabbitmq_last_failure_0" transition-key="48:{transition}:0:7de6"/>'
    assert cluster.clean_up() == pytest.approx(seconds, abs=1)


@pytest.mark.parametrize(
    ("pending", "interval", "other", "seconds_later", "seconds"),
    [
        ("monitor", 60000, "stop", 1, 0),
        ("monitor", 60000, "start", 1, 0),
        # The first monitor can begin in the same second as the start before it.
        ("monitor", 60000, "start", 0, 90),
        ("monitor", 60000, "start", -1, 90),
        ("monitor", 60000, "monitor", 1, 90),
        ("monitor", 0, "stop", 1, 40),
    ],
)
def test_recurring_operation_is_not_pending_after_a_later_start_or_stop(
    pending: str, interval: int, other: str, seconds_later: int, seconds: int
) -> None:
    """Regression: a later failure had replaced the monitor's result, so the cleanup waited 90 s for a dead monitor."""
    cluster = Pacemaker()
    cluster.begin(pending, interval)
    at = cluster.host.clock.time() + seconds_later
    cluster.history += f'<lrm_rsc_op id="rabbitmq_last_0" operation="{other}" op-status="0" last-rc-change="{at:.0f}"/>'
    assert cluster.clean_up() == pytest.approx(seconds, abs=1)


@pytest.mark.parametrize("cib", [None, Result(102, "", "not connected"), Result(0, "<cib", "")])
def test_changes_nothing_unless_it_is_known_to_be_safe(cib: Result | None) -> None:
    cluster = Pacemaker()
    cluster.begin()
    if cib:
        cluster.host.commands["cibadmin"] = cib
    assert recover.run(["--cleanup", "--timeout", "5"], cluster.host) == 1
    assert {argv[0] for argv in cluster.host.ran} == {"cibadmin"}


@pytest.mark.parametrize("arguments", [[], ["galera", "--node", "n1"], ["--cleanup", "--dry-run"]])
def test_wrong_usage(arguments: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        recover.run(arguments, FakeHost())
