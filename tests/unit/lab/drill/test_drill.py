"""Discovering a real cluster, choosing its scenarios, and the timers that undo their faults."""

from __future__ import annotations

import os
import random
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.agents.rabbitmq.server import cluster_status
from quorate.cib.sources.document import document_of
from quorate.cli import drill
from quorate.cli.chaos import chaos
from quorate.lab import paths
from quorate.lab.chaos import scenarios
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.cluster.under_test import NEEDS_MACHINES
from quorate.lab.drill import arrival, discovery, leftovers, plan, review, undo
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.drill.discovery import ClientSettings
from quorate.lab.drill.targets import Targets
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.logs import events
from quorate.lab.services import service
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result
from tests.support.drill_cluster import FOREIGN, NODES, STOPPED, real, view
from tests.support.lab.fake_cluster import crm_mon_xml, run_here
from tests.support.remote import Call, FakeRemote

NOVA = {
    "/etc/nova/nova.conf": "[DEFAULT]\ntransport_url = rabbit://guest:@localhost\n[database]\nconnection = sqlite:///x",
    "/etc/nova/nova.conf.d/60.conf": """[DEFAULT]
#transport_url = rabbit://commented
transport_url = rabbit://u:se,c/ret@192.0.2.11:5673,u:se,c/ret@[2001:db8::1]/cell%2F1
[database]
connection = mysql+pymysql://nova:secret@127.0.0.1:3307/nova?charset=utf8&ssl_ca=/etc/ca.pem
[oslo_messaging_rabbit]
ssl = true
rabbit_quorum_queue = True""",
    "/etc/nova/nova.conf.dpkg-old": "[DEFAULT]\ntransport_url = rabbit://old",
}


def owner(host: str) -> str:
    return {"192.0.2.11": "n1", "192.0.2.13": "n2"}.get(host, "")


@pytest.mark.parametrize("path", [paths.HEARTBEAT_TOPOLOGY, paths.DEFAULT_TOPOLOGY], ids=lambda path: path.stem)
def test_the_lab_services_are_found_with_either_agents(path: Path) -> None:
    cib = view(document_of(str(path)).xml())
    names = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")
    assert discovery.service_clones(cib) == {name: f"{name}-clone" for name in names}
    assert discovery.clones_on_all_nodes(cib).keys() >= {f"{name}-clone" for name in (*names, "haproxy")}
    assert list(review.fencing(cib)) == []


def test_only_enabled_clones_on_all_nodes_are_services() -> None:
    cluster, _ = real()
    assert cluster.services == {"galera": "ms_db", "rabbitmq": "cl_mq", "keystone": "cl_identity"}
    assert cluster.clones() == {"ms_db": 1, "cl_mq": 0, "cl_identity": 0, "cl_lb": 0}
    assert cluster.name == "shop"
    assert cluster.nodes == NODES
    assert cluster.address("n3") == "192.0.2.15"
    assert cluster.by_corosync_id[:5] == ["n1", "2", "n2", "4", "n3"]


def test_the_last_fragment_decides_how_a_service_connects() -> None:
    brokers = (("192.0.2.11", 5673), ("2001:db8::1", 5671))
    expected = ClientSettings(
        project="nova",
        node="n1",
        database=("127.0.0.1", 3307),
        database_ca="/etc/ca.pem",
        brokers=brokers,
        broker_ca="system",
        vhost="cell/1",
        quorum_queues=True,
    )
    assert list(discovery.clients_on("n1", NOVA, ["nova-api"])) == [expected]
    assert list(discovery.clients_on("n1", NOVA, ["galera"])) == [expected]
    assert list(discovery.clients_on("n1", NOVA, ["keystone"])) == []


def test_only_addresses_of_one_node_are_weak_points() -> None:
    urls = [("identity", "http://192.0.2.10:5000/v3"), ("compute", "http://192.0.2.11:8774/v2.1")]
    assert [(each.code, each.subject) for each in review.endpoints(urls, owner)] == [
        ("endpoint-on-one-node", "nova-api")
    ]


def test_queues_are_mirrored_only_by_the_winning_policy_before_rabbitmq_4() -> None:
    mirror = {"pattern": r"^(?!amq\.).*", "apply-to": "queues", "priority": -5, "definition": '{"ha-mode":"all"}'}
    other = {"pattern": ".*", "apply-to": "all", "priority": 0, "definition": {"max-length": 5}}
    assert review.is_mirrored([mirror, other | {"pattern": "^logs"}], "3.10.8\n")
    assert not review.is_mirrored([mirror, other], "3.10.8\n")
    assert not review.is_mirrored([mirror], "4.0.5\n")
    assert not review.is_mirrored([], "3.10.8\n")
    clients = [ClientSettings("nova", "n1", brokers=(("a", 1),), quorum_queues=quorum) for quorum in (True, False)]
    assert [len(list(review.queues([each], {"/": False}))) for each in clients] == [0, 1]


class Selection(NamedTuple):
    """By scenario name: the workloads of those that run, and the reason for those that do not."""

    runs: dict[str, Any]
    skipped: dict[str, str]


def select(names: Sequence[str], *allowed: str, cluster: RealCluster | None = None) -> Selection:
    runs, skipped = plan.select(scenarios.select(names), cluster or real()[0], allowed)
    return Selection({each.name: each.workloads for each in runs}, skipped)


def test_the_default_drill_leaves_out_power_faults_and_absent_services() -> None:
    runs, skipped = select(["drill"])
    assert list(runs) == ["kill-keystone", "kill-rabbitmq", "kill-galera", "hang-keystone"]
    assert runs["kill-keystone"] == ("keystone", "nova-api", "ping-keystone", "sql-set")
    assert runs["kill-rabbitmq"] == ("queue-quorum", "ping-keystone", "nova-api", "sql-set")
    assert [name for name, reason in skipped.items() if plan.POWER in reason] == ["power-off", "partition-isolate"]
    assert select(["drill"], plan.POWER).runs.keys() - runs.keys() == {"power-off", "partition-isolate"}


def test_an_outage_needs_its_own_option() -> None:
    names = ["kill-galera-on-all", "kill-galera-on-1-2", "restart-galera", "partition-total", "loss-10"]
    assert select(names, plan.POWER).runs == {}
    assert list(select(names, plan.OUTAGE).runs) == names[:3]
    assert list(select(names, plan.OUTAGE, plan.POWER).runs) == names


def test_no_option_allows_damage_or_faults_that_cannot_be_undone() -> None:
    names = ["damaged-files", "incidents", "health", "cloud", "cleanup-galera", "power-off-on-all", "pause"]
    runs, skipped = select(names, plan.POWER, plan.OUTAGE)
    assert runs == {}
    assert skipped["pause"] == NEEDS_MACHINES


def test_an_api_is_not_killed_if_no_client_would_notice() -> None:
    runs, skipped = select(["kill-keystone", "hang-keystone"], cluster=real(cloud=False)[0])
    assert runs == {}
    assert "without --clouds" in skipped["kill-keystone"]


def test_only_the_sick_faults_that_a_timer_can_undo_are_offered() -> None:
    offered = ["disk-alarm-on-other", "memory-alarm-on-other", "locked-table-on-other"]
    runs, skipped = select(["sick"], plan.POWER, plan.OUTAGE)
    assert list(runs) == offered
    assert set(skipped.values()) == {NEEDS_MACHINES}
    runs, skipped = select(["sick"], plan.POWER)
    assert runs == {}
    assert [name for name, reason in skipped.items() if plan.OUTAGE in reason] == offered


def test_a_standby_needs_no_option() -> None:
    assert list(select(["standby-on-holder"]).runs) == ["standby-on-holder"]


def cmap_with_links(*prefixes: str) -> str:
    """Return Corosync's keys for nodes that have one link for each of *prefixes*, which lack the host part."""
    lines = []
    for index, node_id in enumerate((1, 3, 5)):
        addresses = list(enumerate(f"{prefix}1{node_id}" for prefix in prefixes))
        lines += [f"nodelist.node.{index}.ring{link}_addr (str) = {address}\n" for link, address in addresses]
        links = "".join(f"r({link}) ip({address}) " for link, address in addresses)
        lines.append(f"runtime.members.{node_id}.ip (str) = {links}\n")
    return "".join(lines)


def test_the_second_link_is_found_and_can_be_cut() -> None:
    cmap = cmap_with_links("172.30.77.", "172.28.77.")
    assert "runtime.members.1.ip (str) = r(0) ip(172.30.77.11) r(1) ip(172.28.77.11) \n" in cmap
    cluster, _ = real(cmap=cmap)
    assert [node.address for node in cluster.topology.nodes] == ["172.30.77.11", "172.30.77.13", "172.30.77.15"]
    assert [node.ring1_address for node in cluster.topology.nodes] == ["172.28.77.11", "172.28.77.13", "172.28.77.15"]
    assert select(["partition-isolate"], plan.POWER, cluster=cluster).skipped == {}


@pytest.mark.parametrize("further", [("fd00::",), ("172.28.77.", "172.27.77.")], ids=["ipv6", "third-link"])
def test_a_partition_that_would_miss_a_link_is_skipped(further: tuple[str, ...]) -> None:
    cluster, _ = real(cmap=cmap_with_links("172.30.77.", *further))
    assert "first two links" in select(["partition-isolate"], plan.POWER, cluster=cluster).skipped["partition-isolate"]


def test_a_second_link_on_ipv6_does_not_reach_iptables() -> None:
    cluster, _ = real(cmap=cmap_with_links("172.30.77.", "fd00::"))
    assert [node.ring1_address for node in cluster.topology.nodes] == ["", "", ""]


def test_a_scenario_is_skipped_if_the_cluster_lacks_what_it_needs() -> None:
    cluster, remote = real(FOREIGN.replace('id="l"', 'id="cli-ban-x"'), cloud=False)
    remote.on("systemctl is-enabled", Result(1, "disabled", ""), node="n2")
    runs, skipped = select(["kill-keystone", "ban-rabbitmq", "reset", "kill-galera"], plan.POWER, cluster=cluster)
    assert runs == {"kill-galera": ("sql-set", "sql-register")}
    assert ["--clouds" in skipped["kill-keystone"], "not enabled" in skipped["reset"]] == [True, True]


def test_the_plan_names_weak_points_and_the_wrong_name_is_refused(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, remote = real()
    monkeypatch.setattr(drill, "_SETTLE_TIMEOUT", 0)
    remote.on("mariadb --batch", lambda call: "WSREP_READY\tON\n" if b"WSREP" in (call.stdin or b"") else None)
    # Pacemaker is content, but the services do not confirm that they form a cluster.
    with pytest.raises(Failed, match=r"nothing was changed.*galera component"):
        drill.show_plan(cluster, scenarios.select(["drill"]), allow_power=False, allow_outage=False)
    monkeypatch.setattr(leftovers, "audit", lambda *_, **__: ())
    weaknesses = drill.show_plan(cluster, scenarios.select(["drill"]), allow_power=False, allow_outage=False).weaknesses
    assert [each.code for each in weaknesses] == ["endpoint-on-one-node"]
    assert "Clients of galera connect to 192.0.2.11:3306, 192.0.2.13:3306" in capsys.readouterr().out
    drill.confirm(cluster, "shop")
    with pytest.raises(Problem, match="nothing was changed"):
        drill.confirm(cluster, "quorate")


KEYSTONE = 'type="openstack-keystone.service"/>'
MONITOR = '<operations><op id="op" name="monitor" interval="60s" timeout="20s" on-fail="fence"/></operations>'


def keystone_with(xml: str) -> str:
    return FOREIGN.replace(KEYSTONE, f"{KEYSTONE[:-2]}>{xml}</primitive>")


def with_property(name: str, value: str) -> str:
    return FOREIGN.replace('<nvpair id="o1"', f'<nvpair id="o2" name="{name}" value="{value}"/><nvpair id="o1"')


@pytest.mark.parametrize(
    ("cib", "refused"),
    [
        (FOREIGN.replace("fence_ipmilan", "fence_sbd"), {"power-off"}),
        (with_property("stonith-action", "off"), {"partition-isolate"}),
        (with_property("stonith-enabled", "false"), {"power-off", "partition-isolate"}),
        (keystone_with(MONITOR.replace("fence", "block")), {"kill-keystone", "hang-keystone"}),
        (
            keystone_with(STOPPED.replace("target-role", "migration-threshold").replace("Stopped", "2")),
            {"hang-keystone"},
        ),
    ],
    ids=["sbd", "stonith-action", "no-fencing", "on-fail", "migration-threshold"],
)
def test_a_fault_that_the_cluster_would_not_recover_from_is_skipped(cib: str, refused: set[str]) -> None:
    names = ["kill-keystone", "hang-keystone", "power-off", "partition-isolate"]
    assert select(names, plan.POWER, cluster=real(cib)[0]).skipped.keys() == refused


def test_a_hang_outlasts_the_monitor_and_fences_only_with_permission() -> None:
    cluster = real(keystone_with(MONITOR))[0]
    hang = scenarios.select(["hang-keystone"])
    assert plan.select(hang, cluster, [])[0] == []
    assert plan.select(hang, cluster, [plan.POWER])[0][0].hold > 80


def test_the_services_and_the_fencing_must_work_before_every_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, remote = real()
    remote.on("mariadb --batch", "WSREP_READY\tON\n").on("stonith_admin", Result(1, "", "Timer expired"))
    monkeypatch.setattr("quorate.lab.cluster.health.RECOVERY_TIMEOUT", 0)
    restorer = leftovers.DrillRestorer(cluster, Progress())
    with pytest.raises(Failed, match=r"no further fault.*galera component"):
        restorer.restore(audited=True)
    with pytest.raises(Failed):
        cluster.power.off("n1")
    with pytest.raises(Failed, match=r"no further fault.*fence device of n1"):
        restorer.restore()


def test_a_queue_without_a_usable_replica_is_noticed() -> None:
    assert cluster_status.lacks_replicas({"slave_pids": ["a"], "synchronised_slave_pids": []})
    assert cluster_status.lacks_replicas({"slave_pids": "", "members": ["a", "b", "c"], "online": ["a", "b"]})
    assert not cluster_status.lacks_replicas({"slave_pids": ["a", "b"], "synchronised_slave_pids": ["a"]})
    assert not cluster_status.lacks_replicas({"members": ["a"], "online": ""})


def test_a_killed_service_is_noticed_before_pacemaker_does() -> None:
    cluster, remote = real()
    remote.on("ss", "LISTEN 0 80 0.0.0.0:3306 0.0.0.0:*\nLISTEN 0 80 [::1]:6010 [::]:*\n")
    assert cluster.connection_problems([service("galera")]) == ()
    remote.on("ss", "", node="n2")
    assert cluster.connection_problems([service("galera")]) == ("galera on n2 does not listen on 0.0.0.0:3306",)


def test_log_times_allow_for_the_clock_and_the_time_zone() -> None:
    cluster, remote = real()
    remote.on("date", lambda call: f"{time.time() + 100} -0330\n")
    assert cluster.clock("n1") == (pytest.approx(100, abs=1), -12600)
    line = "Jan 02 01:00:07.000 n1 pacemaker-controld  [9] (do_dc_takeover) \tinfo: Taking over DC status"
    (event,) = events.read_events([{events.PACEMAKER: line}], NODES, 86400.0, [3605.0])
    assert event.wall == 86402.0


@pytest.mark.parametrize(
    ("url", "message"), [("192.0.2.10", "needs a URL"), ("http://192.0.2.10/", "there is no site/clouds.yaml here")]
)
def test_what_the_dashboards_client_lacks_is_named(
    url: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(Problem, match=message):
        drill.connect(["n1"], "ssh", None, None, dashboard=url)


def test_a_node_that_cannot_be_fenced_keeps_no_timer() -> None:
    remote = FakeRemote(default="").on("stonith_admin", Result(1, "", "Timer expired"))
    with pytest.raises(Failed, match="the fence device of n1 does not work"):
        undo.FencingPower(remote, NODES, {}).off("n1")
    assert [call.node for call in remote.calls if call.argv[0] == "stonith_admin"] == ["n2"]
    assert sorted(call.node for call in remote.calls if call.argv[0] == "rm") == ["n2", "n3"]
    assert [call.argv[-1] for call in remote.calls if call.argv[0] == "crm_attribute"] == ["--update=off", "--delete"]


def test_a_node_stays_off_until_any_peer_powers_it_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for tool in ("crm_attribute", "crm_mon", "stonith_admin"):
        (tmp_path / tool).write_text(f'#!/bin/sh\necho "$*" >>{tmp_path}/log\n')
        (tmp_path / tool).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    cluster, remote = real(with_property("stonith-action", "reboot"))
    power_on = ["sh", "-c", undo._POWER_ON]
    remote.on("crm_attribute", run_here).on("stonith_admin", run_here).on(power_on, run_here)
    remote.on(power_on, Result(1, "", "No route to host"), node="n2")
    cluster.power.off("n1")
    remote.unreachable.add("n1")
    cluster.power.on("n1")
    steps = re.findall(r"--(?:update|fence|unfence)=\w+", (tmp_path / "log").read_text())
    assert steps == ["--update=off", "--fence=n1", "--update=reboot", "--unfence=n1"]


def test_a_node_that_has_not_stayed_off_proves_nothing() -> None:
    cluster, remote = real()
    cluster.power.off("n1")
    with pytest.raises(Failed, match="n1 is running"):
        cluster.power.on("n1")
    assert remote.lines()[-1].endswith("stonith-action --delete")
    cluster.switches.forget("n1")


def test_faults_follow_the_roles_and_hit_a_node_once_for_all_of_its_roles() -> None:
    cluster, remote = real()
    cluster.floating_addresses = {"vip": "192.0.2.10"}

    def place(address: str, dc: str) -> None:
        remote.on("crm_mon", crm_mon_xml([dc], [("vip", address)]))

    place("n2", dc="n1")
    remote.on("mariadb", "0\t30\n").on("mariadb", "5\t9\n", node="n2")
    targets = Targets(cluster, scenarios.select(["kill-galera", "power-off", "partition-isolate"]))
    kill, address, database, dc, partition = targets.scenarios
    assert targets.describe(dc).endswith("the DC, now n1")
    assert targets.with_target(kill).fault.name == "kill-galera-on-2"
    assert targets.with_target(address).fault.name == "power-off-on-2"
    assert targets.covered == {database.name}
    place("n1", dc="n3")
    assert targets.with_target(dc).fault.name == "power-off-on-3"
    assert targets.with_target(partition).fault.first == "n1"


def test_a_foreign_cloud_fails_the_drill_before_anything_is_created(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, remote = real()
    del cluster.foreign_cloud, cluster._catalog
    monkeypatch.setattr(arrival, "arrives", lambda *_: False)
    monkeypatch.setattr(drill, "connect", lambda **_: cluster)
    monkeypatch.setattr(drill, "require_healthy", lambda *_: None)
    monkeypatch.setattr(leftovers.DrillRestorer, "locked", nullcontext)
    assert chaos.main(["run", "--host=n1", "--confirm=shop", f"--report={tmp_path}/out"], standalone_mode=False) == 1
    for name in ("index.html", "junit.xml"):
        assert "clouds.yaml does not lead to" in (tmp_path / "out" / name).read_text()
    assert not any("add_user" in line for line in remote.lines())
    with pytest.raises(Failed, match="does not lead to"):
        leftovers.DrillRestorer(cluster, Progress()).clean()


@pytest.mark.parametrize("evidence", ["connection", "log", "none"])
def test_a_node_must_see_the_connection_or_log_the_request(evidence: str, monkeypatch: pytest.MonkeyPatch) -> None:
    log = []

    class Api(BaseHTTPRequestHandler):
        def log_request(self, *_: object) -> None:
            if evidence == "log":
                log.append(self.path)

    def search(call: Call) -> Result:
        # As with sudo, the command itself is logged too.
        return Result(0 if re.search(call.argv[-1], " ".join([*log, call.line])) else 1, "", "")

    cluster, remote = real()
    remote.on("sh", search).on("ss", run_here if evidence == "connection" else "", node="n2")
    monkeypatch.setattr(arrival, "LOG_DELAY", 0)
    with HTTPServer(("127.0.0.1", 0), Api) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        arrives = arrival.arrives(cluster, Endpoint("api", "127.0.0.1", port=server.server_port, root="/v3"))
        server.shutdown()
    assert arrives == (evidence != "none")


@pytest.mark.parametrize(("requires", "named"), [("fencing", True), ("quorum", False)])
def test_an_address_that_waits_for_fencing_is_named_and_still_tested(requires: str, named: bool) -> None:
    meta = f'<meta_attributes id="v"><nvpair id="v1" name="requires" value="{requires}"/></meta_attributes>'
    address = f'<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">{meta}</primitive>'
    colocation = '<rsc_colocation id="c" rsc="vip" with-rsc="cl_lb" score="INFINITY"/>'
    cib = FOREIGN.replace("<resources>", f"<resources>{address}").replace("<constraints>", f"<constraints>{colocation}")
    cluster, _ = real(cib)
    assert ("address-waits-for-fencing" in [weakness.code for weakness in cluster.weaknesses]) == named
    assert select(["power-off"], plan.POWER, cluster=cluster).skipped == {}


def test_the_only_node_of_a_resource_is_not_powered_off() -> None:
    cluster, _ = real()
    cluster.stranded_resources = {"vip": "vip has nowhere else to run"}
    assert plan.OUTAGE in select(["power-off"], plan.POWER, cluster=cluster).skipped["power-off"]
    assert "nowhere-else-to-run" in [weakness.code for weakness in cluster.weaknesses]


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeRemote:
    """A node that is this machine. Its systemd-run only starts the command in the background."""
    (tmp_path / "systemd-run").write_text('#!/bin/sh\nshift 3; "$@" >/dev/null 2>&1 </dev/null &\n')
    (tmp_path / "systemd-run").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(undo, "DIRECTORY", str(tmp_path / "timers"))
    monkeypatch.setattr(undo, "LEASE", 4)
    monkeypatch.setattr(undo, "_RENEWAL_INTERVAL", 0.2)
    return FakeRemote(default=run_here)


def test_a_timer_acts_only_when_the_runner_is_gone(here: FakeRemote, tmp_path: Path) -> None:
    timer = undo.UndoTimer(here, ["n1"], f"touch {tmp_path}/undone")
    time.sleep(undo.LEASE + 1)
    assert not (tmp_path / "undone").exists()
    here.unreachable.add("n1")
    timer.close()
    deadline = time.monotonic() + 30
    while any((tmp_path / "timers").iterdir()) and time.monotonic() < deadline:
        time.sleep(0.1)
    assert (tmp_path / "undone").exists()


def test_closing_a_timer_acts_at_once_and_cancelling_does_not(here: FakeRemote, tmp_path: Path) -> None:
    undo.UndoTimer(here, ["n1"], f"touch {tmp_path}/closed").close()
    undo.UndoTimer(here, ["n1"], f"touch {tmp_path}/cancelled").cancel()
    assert [(tmp_path / name).exists() for name in ("closed", "cancelled")] == [True, False]
    assert list((tmp_path / "timers").iterdir()) == []
    here.unreachable.add("n1")
    with pytest.raises(NotInjected):
        undo.UndoTimer(here, ["n1"], "true")


@pytest.mark.parametrize(
    ("arguments", "rc", "message"),
    [
        ("smoke", 3, "the lab needs the Python package docker"),
        ("--host n1 --ssh false", 1, "cannot log in"),
        pytest.param("--host n1 --max-failover nan", 2, "--max-failover must be a number", marks=pytest.mark.slow),
        pytest.param("smoke --allow-power", 2, "--allow-power needs --host", marks=pytest.mark.slow),
        pytest.param("--host n1 --db ndb", 2, "--db applies only to the lab", marks=pytest.mark.slow),
    ],
)
def test_the_command_works_without_docker(arguments: str, rc: int, message: str, tmp_path: Path) -> None:
    code = "import sys; sys.modules['docker'] = None; from quorate.cli.main import main; main()"
    argv = [sys.executable, "-c", code, "chaos", "run", *arguments.split()]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == rc, done.stderr
    assert message in done.stderr, done.stderr


def test_two_nodes_need_the_option_for_an_outage() -> None:
    cluster, _ = real(FOREIGN.replace('<node id="5" uname="n3"/>', ""))
    runs, skipped = select(["drill"], plan.POWER, cluster=cluster)
    assert list(runs) == ["kill-keystone", "kill-nova-api", "hang-keystone"]
    assert all(plan.OUTAGE in skipped[name] for name in ("kill-galera", "kill-rabbitmq", "power-off"))
    assert "kill-galera" in select(["drill"], plan.OUTAGE, cluster=cluster).runs


def test_a_node_is_not_powered_off_if_a_service_cannot_lose_it() -> None:
    cluster, _ = real(FOREIGN.replace('rsc="cl_compute"', 'rsc="cl_mq"'))
    assert "two members of rabbitmq" in select(["power-off"], plan.POWER, cluster=cluster).skipped["power-off"]


@pytest.mark.parametrize("mark", ["environment", "pid file"])
def test_a_process_that_only_has_the_services_name_gets_no_signal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, mark: str
) -> None:
    # With the real name, a regression would kill this machine's web server.
    name = f"web{os.getpid()}"
    pid_file = tmp_path / "pid"
    monkeypatch.setattr("quorate.lab.drill.apache._PROGRAMS", (name,))
    apache = f"""class="ocf" provider="heartbeat" type="apache"><instance_attributes id="i">
        <nvpair id="p" name="pidfile" value="{pid_file}"/></instance_attributes></primitive>"""
    cluster, remote = real(FOREIGN.replace(STOPPED, "").replace('class="systemd" type="apache2"/>', apache))
    remote.on("/usr/bin/python3", run_here)
    argv = [shutil.copy("/bin/cat", tmp_path / name)]
    environment = {"OCF_RESOURCE_INSTANCE": "web:0"} if mark == "environment" else {}
    with (
        subprocess.Popen(argv, stdin=subprocess.PIPE, env={"OCF_RESOURCE_INSTANCE": "web2"}) as unrelated,
        subprocess.Popen(argv, stdin=subprocess.PIPE, env=environment) as own,
    ):
        if mark == "pid file":
            pid_file.write_text(f"{own.pid}\n")
        with Signal(SignalName.KILL, "dashboard").inject(cluster, random.Random(0)):
            assert own.wait(10) == -9
            assert unrelated.poll() is None


@pytest.mark.parametrize("name", ["../../.ssh", "x&#10;EOF&#10;reboot", "--force"])
def test_a_node_name_cannot_become_a_path_or_a_command(name: str) -> None:
    with pytest.raises(Failed, match="invalid name"):
        real(FOREIGN.replace('uname="n3"', f'uname="{name}"'))


def test_other_members_are_contacted_only_if_the_operator_agrees(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = real()[1].on("crm_node", lambda call: call.node)
    monkeypatch.setattr(SshRemote, "run", lambda _, *args, **options: nodes.run(*args, **options))
    monkeypatch.setattr(drill, "addresses_of", lambda host: {host})
    monkeypatch.setattr("sys.stdin.isatty", lambda: False)
    with pytest.raises(Problem, match="add --host admin@n2 --host admin@n3"):
        drill.connect(["admin@n1"], "true", None, None)
    assert {call.node for call in nodes.calls} == {"n1"}
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("click.confirm", lambda question: "n2, n3" in question)
    assert sorted(drill.connect(["n1"], "true", None, None).remote.nodes) == list(NODES)
    nodes.on("crm_node", "n2", node="n1")
    with pytest.raises(Problem, match="both say"):
        drill.connect(NODES, "true", None, None)
