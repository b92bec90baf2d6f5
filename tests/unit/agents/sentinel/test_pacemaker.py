"""Report vetoes for CIBs as written by Pacemaker 2.1.5, and the execution of Pacemaker's tools."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from quorate.agents.sentinel.pacemaker import Cluster, Veto, report_veto
from tests.support.sentinel_node import STARTED, Node, cib, operation

FAILED = operation("monitor", 14, 7, interval=10000, changed=2000).replace(
    'id="R_monitor_10000"', 'id="R_last_failure_0"'
)
ASYNC = operation("asyncmon", 15, 1, changed=2000).replace('id="R_last_0"', 'id="R_last_failure_0"')


def veto_for(text: str, resource: str, node: str) -> Veto:
    return report_veto(ElementTree.fromstring(text), resource, node)


def pending(name: str, interval: int = 0) -> str:
    return operation(name, -1, 193, interval=interval, status=-1)


@pytest.mark.parametrize(
    "history",
    [
        STARTED,
        operation("start", 12),
        # Found running by a probe, and nothing done since.
        operation("monitor", 5),
        operation("monitor", 5) + operation("monitor", 6, interval=10000),
        # Degraded and promoted resources are active.
        operation("start", 12) + operation("monitor", 14, 190, interval=10000),
        operation("start", 12) + operation("promote", 13) + operation("monitor", 15, 8, interval=10000),
        operation("migrate_from", 12),
        operation("start", 12) + operation("reload-agent", 20),
        # A recurring monitor has no result yet.
        operation("start", 12) + pending("monitor", 10000),
        # A failure followed by a restart.
        FAILED + operation("stop", 20) + operation("start", 21) + operation("monitor", 23, interval=10000),
        ASYNC + operation("stop", 15, changed=2001) + operation("start", 16, changed=2002),
        # An ignored failure (on-fail=ignore) followed by a success.
        operation("start", 12) + FAILED + operation("monitor", 14, interval=10000, changed=3000),
        # A monitor cancelled by a configuration change.
        STARTED + operation("monitor", 30, 1, interval=60000, status=1),
        # Operations are ordered numerically by call id, not by position.
        operation("start", 100) + operation("stop", 9),
    ],
)
def test_active_resource_may_be_reported(history: str) -> None:
    veto = veto_for(cib(("keystone", history)), "keystone", "n1")
    assert veto.reason == ""


@pytest.mark.parametrize(
    "history", [pending(name) for name in ("start", "stop", "monitor", "reload-agent", "migrate_to")]
)
def test_pending_operation_is_a_temporary_veto(history: str) -> None:
    for text in (history, STARTED + history, history + STARTED):
        veto = veto_for(cib(("keystone", text)), "keystone", "n1")
        assert veto.reason.endswith(" of keystone is pending on n1")
        assert veto.retry


def test_pending_operation_is_recognised_by_return_code() -> None:
    """Before Pacemaker 2.1 it was -1."""
    for code in (-1, 193):
        veto = veto_for(cib(("keystone", STARTED + operation("stop", 20, code))), "keystone", "n1")
        assert veto.reason == "a stop of keystone is pending on n1"


@pytest.mark.parametrize(
    "history",
    [
        "",
        operation("monitor", 5, 7),
        operation("start", 12) + operation("stop", 20),
        STARTED + operation("stop", 20),
        STARTED + operation("migrate_to", 20),
        operation("stop", 100) + operation("start", 99),
    ],
)
def test_inactive_resource_is_not_reported(history: str) -> None:
    veto = veto_for(cib(("keystone", history)), "keystone", "n1")
    assert veto.reason
    assert not veto.retry


@pytest.mark.parametrize(
    "history",
    [
        operation("start", 12, 1),
        STARTED + FAILED,
        # Already reported, and not yet recovered.
        STARTED + ASYNC,
        STARTED + operation("stop", 20, 1),
        # One of two monitors failed.
        STARTED + operation("monitor", 15, interval=60000) + FAILED,
        STARTED + operation("monitor", 15, 2, interval=60000, status=2),
    ],
)
def test_known_failure_is_not_reported_again(history: str) -> None:
    veto = veto_for(cib(("keystone", history)), "keystone", "n1")
    assert veto.reason == "a failure of keystone on n1 is already recorded"
    assert not veto.retry


@pytest.mark.parametrize("value", ["true", "TRUE", "yes", "on", "1", "y"])
def test_maintenance_of_the_cluster(value: str) -> None:
    veto = veto_for(cib(("keystone", STARTED), properties=f"maintenance-mode={value}"), "keystone", "n1")
    assert veto.reason == "the cluster is in maintenance mode"
    assert veto.retry


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"meta": "maintenance=true"}, "keystone is in maintenance"),
        ({"clone_meta": "maintenance=true"}, "keystone is in maintenance"),
        ({"defaults": "maintenance=true"}, "keystone is in maintenance"),
        ({"meta": "is-managed=false"}, "keystone is not managed"),
        ({"clone_meta": "is-managed=no"}, "keystone is not managed"),
        ({"defaults": "is-managed=0"}, "keystone is not managed"),
        ({"defaults": "is-managed=true", "clone_meta": "is-managed=false"}, "keystone is not managed"),
        ({"node": "maintenance=on"}, "node n1 is in maintenance"),
        ({"transient": "maintenance=true"}, "node n1 is in maintenance"),
        # The innermost setting wins.
        ({"clone_meta": "is-managed=false", "meta": "is-managed=true"}, ""),
        ({"defaults": "maintenance=true", "meta": "maintenance=false"}, ""),
        ({"properties": "maintenance-mode=false", "node": "maintenance=off standby=on"}, ""),
    ],
)
def test_maintenance_and_management(settings: dict[str, str], reason: str) -> None:
    veto = veto_for(cib(("keystone", STARTED), **settings), "keystone", "n1")
    assert veto.reason == reason
    assert veto.retry == bool(reason)


def test_meta_attributes_are_inherited_from_a_cloned_group() -> None:
    text = (
        cib(("keystone", STARTED))
        .replace("<primitive", "<group id='g'><primitive")
        .replace(
            "</primitive>",
            "</primitive><meta_attributes id='g-meta'><nvpair id='g-m' name='maintenance' value='true'/>"
            "</meta_attributes></group>",
        )
    )
    assert veto_for(text, "keystone", "n1").reason == "keystone is in maintenance"


def test_meta_attributes_are_inherited_from_a_template() -> None:
    template = (
        "<resources><template id='t' class='ocf' provider='quorate' type='keystone'><meta_attributes id='t-meta'>"
        "<nvpair id='t-m' name='is-managed' value='false'/></meta_attributes></template>"
    )
    text = cib(("keystone", STARTED)).replace("<resources>", template).replace("<primitive", "<primitive template='t'")
    assert veto_for(text, "keystone", "n1").reason == "keystone is not managed"


def test_the_highest_score_decides_and_references_are_followed() -> None:
    sets = (
        "<rsc_defaults><meta_attributes id='low' score='5'><nvpair id='1' name='is-managed' value='false'/>"
        "</meta_attributes><meta_attributes id='high' score='INFINITY'><nvpair id='2' name='is-managed' value='true'/>"
        "</meta_attributes>"
    )
    text = cib(("keystone", STARTED)).replace("<rsc_defaults>", sets)
    assert veto_for(text, "keystone", "n1").reason == ""
    referring = text.replace('type="keystone"><', 'type="keystone"><meta_attributes id-ref="low"/><', 1)
    assert veto_for(referring, "keystone", "n1").reason == "keystone is not managed"


def test_set_with_a_rule_applies_only_if_restrictive() -> None:
    for value, reason in (("false", "keystone is not managed"), ("true", "")):
        sets = (
            "<rsc_defaults><meta_attributes id='r' score='9'><rule id='rule' score='0'/>"
            f"<nvpair id='1' name='is-managed' value='{value}'/></meta_attributes>"
        )
        assert veto_for(cib(("keystone", STARTED)).replace("<rsc_defaults>", sets), "keystone", "n1").reason == reason


def test_unknown_resource_or_node_is_not_reported() -> None:
    text = cib(("keystone", STARTED))
    assert veto_for(text, "nova", "n1").reason == "nova is not in the cluster's configuration"
    # Only primitives can be reported.
    assert veto_for(text, "cl-keystone", "n1").reason == "cl-keystone is not in the cluster's configuration"
    assert veto_for(text, "keystone", "n9").reason == "node n9 is not in the cluster"
    # It runs elsewhere, not here.
    assert "is not active" in veto_for(text, "keystone", "n2").reason


def test_history_matches_numbered_clone_instances() -> None:
    text = cib(("keystone:0", STARTED), ("keystone-db", operation("stop", 3)))
    assert veto_for(text, "keystone", "n1").reason == ""
    assert "is not active" in veto_for(text, "keystone-db", "n1").reason
    both = cib(("keystone:0", STARTED), ("keystone:1", operation("stop", 4)))
    assert veto_for(both, "keystone", "n1").reason == ""


@pytest.mark.parametrize("text", ["<cib/>", "<cib><configuration/></cib>"])
def test_incomplete_cib_vetoes_the_report(text: str) -> None:
    assert veto_for(text, "keystone", "n1").reason


# --- the commands


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


def test_cluster_uses_pacemaker_tools_and_caches_the_node_name(node: Node) -> None:
    node.cluster("a")
    cluster = Cluster(str(node.bin))
    assert cluster.known_node == ""
    assert cluster.node() == "n1"
    node.program("crm_node", "exit 1")
    assert cluster.node() == "n1"
    assert veto_for(cluster.query(), "a", "n1").reason == ""
    assert cluster.report_failure("a").rc == 0
    assert node.reported() == ["--fail -r a -N n1"]


def test_command_failure_raises_with_its_output(node: Node) -> None:
    cluster = Cluster(str(node.bin))
    node.program("crm_node", "echo 'Connection to cluster failed' >&2; exit 102")
    with pytest.raises(OSError, match="Connection to cluster failed"):
        cluster.node()
    (node.bin / "cibadmin").unlink()
    with pytest.raises(OSError, match="cibadmin: not found"):
        cluster.query()


def test_the_commands_get_a_clean_environment(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_on_node", "n2")
    node.program("cibadmin", "/usr/bin/env")
    assert "OCF_" not in Cluster(str(node.bin)).query()


def test_large_stdout_is_captured_separately_from_stderr(node: Node) -> None:
    node.program("cibadmin", "echo oops >&2; /usr/bin/head -c 3000000 /dev/zero | /usr/bin/tr '\\0' x; exit 3")
    result = Cluster(str(node.bin)).run(["cibadmin"], 10)
    assert result.rc == 3
    assert len(result.out) == 3_000_000
    assert result.err == "oops\n"


def test_a_command_that_cannot_be_killed_is_left_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    survivors: list[int] = []
    monkeypatch.setattr(os, "killpg", lambda pid, _: survivors.append(pid))
    assert Cluster().run(["/bin/sleep", "20"], 0.1).rc == 124
    monkeypatch.undo()
    (survivor,) = survivors
    os.kill(survivor, signal.SIGKILL)


def test_a_command_that_hangs_is_killed(node: Node) -> None:
    node.program("cibadmin", f"echo $$ > {node.directory}/pid; exec /bin/sleep 60")
    started_at = time.monotonic()
    result = Cluster(str(node.bin)).run(["cibadmin"], 2)
    assert result.rc == 124
    assert time.monotonic() - started_at < 50
    with pytest.raises(ProcessLookupError):
        os.kill(int((node.directory / "pid").read_text()), 0)
    node.program("cibadmin", "exit 5")
    assert Cluster(str(node.bin)).run(["cibadmin"], 60).rc == 5
    node.program("cibadmin", "kill -9 $$")
    assert Cluster(str(node.bin)).run(["cibadmin"], 60).rc == -signal.SIGKILL


def test_commands_leave_no_descriptor_and_inherit_none(node: Node) -> None:
    secret = os.open("/dev/null", os.O_RDONLY)
    before = set(os.listdir("/proc/self/fd"))
    result = Cluster().run(["readlink", *[f"/proc/self/fd/{fd}" for fd in (0, 1, 2, secret)]], 5)
    assert [line.partition(":")[0] for line in result.out.splitlines()] == ["pipe", "pipe", "pipe"]
    Cluster(str(node.bin)).run(["nothing"], 60)
    assert set(os.listdir("/proc/self/fd")) == before
    os.close(secret)


def test_commands_get_default_signal_handling(node: Node) -> None:
    """Python ignores SIGPIPE. A command that inherited this would not exit when its pipe closes."""
    node.program("cibadmin", "/bin/grep SigIgn /proc/self/status")
    assert int(Cluster(str(node.bin)).run(["cibadmin"], 60).out.split()[1], 16) & (1 << (signal.SIGPIPE - 1)) == 0


def test_programs_are_found_in_the_order_of_the_path(node: Node, tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    (other / "cibadmin").write_text("not executable")
    node.program("cibadmin", "exit 5")
    assert Cluster(f"/nonexistent:{other}:{node.bin}").run(["cibadmin"], 60).rc == 5
