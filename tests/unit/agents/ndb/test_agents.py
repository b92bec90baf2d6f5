"""The actions of ndb-mgmd, ndb-data and ndb-sql on fake nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.agents.capacity import DAY, Reading, measure
from quorate.agents.common.clustered import Diverged, Joining
from quorate.agents.common.engine import Confirmation
from quorate.agents.common.membership import Membership
from quorate.agents.common.recovery import APPROVAL_ATTRIBUTE, Approval, DataState
from quorate.agents.ndb.client import ManagementClient
from quorate.agents.ndb.data import NdbData
from quorate.agents.ndb.mgmd import NdbMgmd
from quorate.agents.ndb.sql import NdbSql
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN, ReadinessVerdict
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_CONFIGURED, ERR_GENERIC, SUCCESS, OcfError, Rc
from quorate.lib.system.certificates import expiry_times
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProblem
from tests.support.calling import context, run_action
from tests.support.fake_host import FakeHost
from tests.support.fake_tls import issue
from tests.support.ndb_site import ADDRESSES, DATA, NAMES, PEERS, Management, Site, set_ready_data_nodes


@pytest.fixture
def site() -> Site:
    return Site()


# --- the management node


def test_the_management_node_writes_the_same_configuration_everywhere(site: Site) -> None:
    texts = set()
    for name in NAMES:
        host = site.hosts[name]
        del host.sockets[ADDRESSES[name], 1186]
        host.on_spawn = lambda process, host=host, name=name: host.sockets.update(  # type: ignore[misc]
            {(ADDRESSES[name], 1186): lambda: Management(site)}
        )
        assert site.act(NdbMgmd, "start", name, data_memory="1G") == (SUCCESS, "")
        texts.add(host.files.content["/var/lib/mysql-cluster/mgmd/config.ini"])
        (argv,) = host.spawned
        assert f"--ndb-nodeid={1 + NAMES.index(name)}" in argv
        assert f"--bind-address={ADDRESSES[name]}" in argv
        assert site.act(NdbMgmd, "monitor", name) == (SUCCESS, "")
    (text,) = texts
    assert b"\nDataMemory=1G\n" in text


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"replicas": "2"}, "cannot hold 2"),
        ({"options": "x"}, "Name=Value"),
        ({"heartbeat_interval": "50ms"}, "heartbeat_interval must be at least 100 ms, not 50"),
        ({"gcp_interval": "0"}, "gcp_interval must be at least 20 ms, not 0"),
    ],
)
def test_invalid_configuration_is_refused(site: Site, given: dict[str, str], reason: str) -> None:
    rc, message = site.act(NdbMgmd, "validate-all", **given)
    assert rc == ERR_CONFIGURED
    assert reason in message


@pytest.mark.parametrize(
    ("previous", "given", "expected"), [("", "", 1000), ("50", "", 50), ("50", "1s", 1000), ("damaged", "", 1000)]
)
def test_only_the_cib_changes_the_time_between_checkpoints(
    site: Site, previous: str, given: str, expected: int
) -> None:
    host = site.hosts["n1"]
    path = "/var/lib/mysql-cluster/mgmd/config.ini"
    if previous:
        host.files.put(path, f"[ndbd default]\nTimeBetweenGlobalCheckpoints={previous}\n")
    own = (ADDRESSES["n1"], 1186)
    management = host.sockets.pop(own)
    host.on_spawn = lambda process: host.sockets.update({own: management})
    assert site.act(NdbMgmd, "start", gcp_interval=given) == (SUCCESS, "")
    assert f"\nTimeBetweenGlobalCheckpoints={expected}\n" in host.files.content[path].decode()


def test_missing_client_certificate_is_degraded(site: Site, tmp_path: Path) -> None:
    host = site.hosts["n1"]
    own = (ADDRESSES["n1"], 1186)
    management = host.sockets.pop(own)
    host.on_spawn = lambda process: host.sockets.update({own: management})
    assert site.act(NdbMgmd, "start") == (SUCCESS, "")
    host.serve(own, b"Authorization failed\nError: Requires TLS\n\n")
    rc, reason = site.act(NdbMgmd, "monitor")
    assert rc == DEGRADED
    assert "has no certificate" in reason


# --- the data node


def test_tls_search_path_is_passed_only_if_it_exists(site: Site) -> None:
    host = running_node(site)
    assert not any("tls" in value for value in host.spawned[-1])
    site.act(NdbData, "stop")
    host.files.put("/tls")
    assert site.act(NdbData, "start", certificates="/tls") == (SUCCESS, "")
    assert "--ndb-tls-search-path=/tls" in host.spawned[-1]


def announced(site: Site, **parameters: str) -> list[str]:
    host = site.hosts["n1"]
    params = Params(NdbData.parameters, {**PEERS, **parameters})
    agent = NdbData(context(host, "status", instance="ndb-data", node="n1"), params)
    warnings = [entry.warning(host.clock.time()) for entry in measure([agent]) if isinstance(entry, Reading)]
    return list(filter(None, warnings))


def test_an_expiring_certificate_is_announced_and_degrades_nothing(site: Site, tmp_path: Path) -> None:
    host = running_node(site)
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    certificate = Path(f"{issue(tmp_path, 'node')}-cert").read_text()
    host.files.put("/etc/mysql/ndb-tls/ndb-api-cert", certificate)
    host.files.put("/etc/mysql/ndb-tls/ndb-data-node-cert", "not a certificate")
    (expiry,) = expiry_times(certificate.encode())
    host.files.directories.add("/etc/mysql/ndb-tls")
    host.files.put("/etc/mysql/ndb-tls/ndb-api-retired-cert", certificate)
    host.clock.sleep(expiry - host.clock.time() - 31 * DAY)
    assert announced(site) == []
    assert announced(site, certificate_days="40")
    host.clock.sleep(30 * DAY)
    (warning,) = announced(site)
    assert "/etc/mysql/ndb-tls/ndb-api-cert" in warning
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")


def test_start_with_all_nodes_present_excludes_none(site: Site) -> None:
    site.publish("n2", "wait:1:50::")
    site.publish("n3", "wait:1:50::")
    site.write_sysfile("n1", 50)
    assert site.act(NdbData, "start") == (SUCCESS, "")
    (argv,) = site.hosts["n1"].spawned
    assert "--ndb-connectstring=10.0.0.1:1186,10.0.0.2:1186,10.0.0.3:1186" in argv
    assert "--nowait-nodes=" in argv
    values = [value or "" for node, name, value in site.cluster.history if (node, name) == ("n1", "quorate-ndb-data")]
    assert [value.partition(":")[0] for value in values] == ["wait", "run"]
    assert values[0].endswith(":50::")


def test_node_joins_running_peers(site: Site) -> None:
    site.states |= {12: "STARTED", 13: "STARTED"}
    assert site.act(NdbData, "start") == (SUCCESS, "")
    assert len(site.hosts["n1"].spawned) == 1


def test_a_node_that_was_down_before_is_not_waited_for(site: Site) -> None:
    site.write_sysfile("n1", 90, n3=20)
    site.publish("n2", "wait:1:90:n3=20:")
    assert site.act(NdbData, "start") == (SUCCESS, "")
    assert "--nowait-nodes=13" in site.hosts["n1"].spawned[0]


def test_node_that_may_have_newer_data_is_awaited_until_the_operator_approves(site: Site) -> None:
    site.write_sysfile("n1", 90)
    site.publish("n2", "wait:1:90::")
    assert site.act(NdbData, "start")[0] == ERR_GENERIC
    assert site.hosts["n1"].spawned == []
    approval = Approval(("n3",), DataState(position=90), int(site.cluster.clock.time()) + 600)
    site.cluster.write("n1", APPROVAL_ATTRIBUTE.name("ndb-data"), approval.encode())
    assert site.act(NdbData, "start") == (SUCCESS, "")
    assert "--nowait-nodes=13" in site.hosts["n1"].spawned[0]
    assert any("forced start from checkpoint 90 without n3" in line for line in site.log.lines)
    assert site.hosts["n1"].files.content[f"{DATA}.timeline"] == b"[1@90@n3]\n"


def test_start_fails_early_if_a_peer_needs_recovery(site: Site) -> None:
    """All data nodes crashed. Pacemaker cannot recover the others while this start is running."""
    site.write_sysfile("n1", 90)
    site.publish("n2", "run:1")
    site.publish("n3", "run:1")
    began = site.cluster.clock.now
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_GENERIC
    assert reason.partition(":")[0] == "Could not join or bootstrap in 3 s"
    assert site.cluster.clock.now - began < 5
    assert site.hosts["n1"].spawned == []


def test_data_of_another_node_id_is_not_treated_as_empty(site: Site) -> None:
    """A change in the order of peers has shifted the node ids."""
    site.write_sysfile("n2", 90)
    path = f"{DATA}/ndb_12_fs/D1/DBDIH/P0.sysfile"
    site.hosts["n1"].files.content[path] = site.hosts["n2"].files.content[path]
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_ARGS
    assert "contains ndb_12_fs, but this is data node 11" in reason
    assert site.hosts["n1"].spawned == []


def test_no_start_without_quorum(site: Site) -> None:
    site.write_sysfile("n1", 90, n2=20, n3=20)
    site.cluster.partition(["n1"], ["n2", "n3"])
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_GENERIC
    assert "no quorum" in reason
    assert site.hosts["n1"].spawned == []


def test_data_node_is_stopped_if_an_awaited_peer_disappears(site: Site) -> None:
    site.write_sysfile("n1", 90)
    site.publish("n2", "wait:1:90::")
    site.publish("n3", "wait:1:90::")
    host = site.hosts["n1"]
    host.on_spawn = lambda process: None
    site.cluster.clock.at(3, lambda: site.publish("n3", None))
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_GENERIC
    assert "n3 may have newer data" in reason
    assert all(process.gone for process in host.processes.values())


def running_node(site: Site) -> FakeHost:
    site.states |= {12: "STARTED", 13: "STARTED"}
    assert site.act(NdbData, "start") == (SUCCESS, "")
    return site.hosts["n1"]


@pytest.mark.parametrize(
    ("status", "expected"),
    [("STARTED", SUCCESS), ("STARTING", DEGRADED), ("NOT_STARTED", DEGRADED), ("NO_CONTACT", ERR_GENERIC)],
)
def test_monitor_result_for_each_status(site: Site, status: str, expected: Rc) -> None:
    running_node(site)
    site.states[11] = status
    assert site.act(NdbData, "monitor")[0] == expected


def test_monitor_retries_while_a_management_node_is_starting(site: Site) -> None:
    running_node(site)
    site.states = dict.fromkeys(site.states, "NO_CONTACT")
    site.cluster.clock.at(0.4, lambda: site.states.update({11: "STARTED"}))
    assert site.act(NdbData, "monitor") == (SUCCESS, "")


def test_sentinel_check_of_an_unconnected_node_is_a_timeout(site: Site) -> None:
    """The sentinel then allows the full check_timeout before it reports a failure."""
    host = running_node(site)
    site.states[11] = "NO_CONTACT"
    agent = NdbData(context(host, action="monitor", instance="ndb-data"), Params(NdbData.parameters, PEERS))
    deadline = Deadline(host.clock, 0.2)
    assert "not connected to any management node" in agent.sentinel_check(deadline)
    assert deadline.passed()


def test_data_node_is_degraded_without_management_nodes(site: Site) -> None:
    host = running_node(site)
    del host.sockets["10.0.0.1", 1186]
    assert site.act(NdbData, "monitor") == (SUCCESS, "")
    for address in ("10.0.0.2", "10.0.0.3"):
        del host.sockets[address, 1186]
    rc, reason = site.act(NdbData, "monitor")
    assert rc == DEGRADED
    assert "No management node responds" in reason


def test_stop_is_graceful_and_the_last_node_requests_a_system_shutdown(site: Site) -> None:
    host = running_node(site)
    site.requests.clear()
    assert site.act(NdbData, "stop") == (SUCCESS, "")
    assert b"stop v2\nnode: 11\nabort: 0\n\n" in site.requests
    host.processes.clear()
    running_node(site)
    site.states |= {12: "NO_CONTACT", 13: "NO_CONTACT"}
    assert site.act(NdbData, "stop") == (SUCCESS, "")
    assert b"stop all\nabort: 0\nstop: db\n\n" in site.requests


def test_a_stop_needs_neither_parameters_nor_a_cluster(site: Site) -> None:
    host = running_node(site)
    host.sockets.clear()
    host.attributes.unavailable = True
    assert site.act(NdbData, "stop", peers="garbage") == (SUCCESS, "")
    assert all(process.gone for process in host.processes.values())


def test_changed_api_slots_restart_the_data_node(site: Site) -> None:
    running_node(site)
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    site.api_slots = ["[mysqld(API)]", "HostName=10.0.0.9"]
    assert site.act(NdbData, "monitor", depth=10)[0] == ERR_GENERIC


def test_rolling_restart_waits_until_all_nodes_are_started(site: Site) -> None:
    running_node(site)
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    digest = (site.cluster.views["n1"]["quorate-ndb-data", "n1"]).split(":")[1]
    site.publish("n2", f"run:{digest}")
    site.publish("n3", f"run:{digest}")
    site.config = "DataMemory=2"
    site.states[13] = "STARTING"
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    site.states[13] = "STARTED"
    rc, reason = site.act(NdbData, "monitor", depth=10)
    assert rc == ERR_GENERIC
    assert "Rolling restart" in reason


@pytest.mark.parametrize("published", [True, False])
def test_rolling_restart_proceeds_once_the_first_node_is_up_to_date(site: Site, published: bool) -> None:
    site.states[13] = "STARTED"
    for name in ("n1", "n2"):
        assert site.act(NdbData, "start", name) == (SUCCESS, "")
    site.config = "DataMemory=2"
    assert site.act(NdbData, "monitor", "n2", depth=10) == (SUCCESS, "")
    site.act(NdbData, "stop", "n1")
    if not published:
        # attrd fails just before the start completes.
        site.cluster.clock.at(19, lambda: setattr(site.hosts["n1"].attributes, "unavailable", True))
    assert site.act(NdbData, "start", "n1") == (SUCCESS, "")
    site.hosts["n1"].attributes.unavailable = False
    if not published:
        assert site.act(NdbData, "monitor", "n2", depth=10) == (SUCCESS, "")
    assert site.act(NdbData, "monitor", "n1") == (SUCCESS, "")
    rc, reason = site.act(NdbData, "monitor", "n2", depth=10)
    assert rc == ERR_GENERIC
    assert "Rolling restart" in reason


def test_unmanaged_data_node_is_not_failed_for_a_new_configuration(site: Site) -> None:
    running_node(site).attributes.unmanaged = "ndb-data is not managed"
    site.publish("n2", None)
    assert site.act(NdbData, "monitor", depth=10, options="--core-file") == (SUCCESS, "")


def test_changed_options_cause_a_rolling_restart(site: Site) -> None:
    running_node(site)
    site.publish("n2", None)
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    rc, reason = site.act(NdbData, "monitor", depth=10, options="--core-file")
    assert rc == ERR_GENERIC
    assert "Rolling restart" in reason


def test_the_end_of_the_checkpoint_numbers_is_announced(site: Site) -> None:
    running_node(site)
    assert announced(site) == []
    site.write_sysfile("n1", 2_000_000_000)
    (warning,) = announced(site)
    assert "93% of its checkpoint numbers" in warning
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")


def test_only_the_sentinel_checks_the_disk_of_a_data_node(site: Site, disk_problems: list[DiskProblem]) -> None:
    agent = NdbData(
        context(running_node(site), ACTION, instance="ndb-data", node="n1"), Params(NdbData.parameters, PEERS)
    )
    assert assess(agent).state == READY
    disk_problems.append(DiskProblem("hung"))
    assert assess(agent) == ReadinessVerdict(NOT_READY, "hung")
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")
    disk_problems.clear()
    agent.management_client = lambda: ManagementClient(agent.host, [], "", agent.sessions())
    assert assess(agent).state == UNKNOWN


def test_only_a_started_data_node_is_current(site: Site) -> None:
    clock = running_node(site).clock
    agent = site.data_node()
    assert agent.engine().confirm(Deadline(clock, 1)) == Confirmation(is_current=True)
    site.states[11] = "STARTING"
    assert agent.engine().confirm(Deadline(clock, 1)) == Confirmation(
        is_current=False, task="copies the data from its peers"
    )
    site.states[11] = "NO_CONTACT"
    with pytest.raises(HealthCheckError, match="not connected"):
        agent.engine().confirm(Deadline(clock, 1))


@pytest.mark.parametrize(("replicas", "nodes"), [("3", NAMES), ("1", ())])
def test_data_nodes_replace_each_other_only_with_replicas(site: Site, replicas: str, nodes: tuple[str, ...]) -> None:
    assert site.data_node(peers=PEERS | {"replicas": replicas}).engine().nodes == nodes


def test_no_rolling_restart_without_attrd(site: Site) -> None:
    host = running_node(site)
    site.config = "DataMemory=2"
    host.attributes.unavailable = True
    assert site.act(NdbData, "monitor", depth=10) == (SUCCESS, "")


def test_a_diverged_data_node_neither_starts_nor_joins(site: Site) -> None:
    host = site.hosts["n1"]
    site.write_sysfile("n1", 200, n2=90, n3=90)
    site.hosts["n2"].files.put(f"{DATA}.timeline", "[1@90@n1]")
    run_action(NdbData, site.hosts["n2"], "monitor", PEERS, instance="ndb-data", probe=True, node="n2")
    assert site.act(NdbData, "start")[1].endswith("Run: quorate-recover ndb-data")
    site.states[12] = "STARTED"
    site.publish("n2", "run:1:n1=200")
    assert site.act(NdbData, "start")[1].startswith("Data diverged")
    assert host.spawned == []


def test_data_nodes_wait_for_an_absent_node_without_a_time_limit(site: Site) -> None:
    site.write_sysfile("n1", 90)
    site.publish("n2", "wait:1:90::")
    for _ in range(10):
        assert site.act(NdbData, "start")[1].endswith("Run: quorate-recover ndb-data")
        site.cluster.clock.sleep(200)
    assert site.hosts["n1"].spawned == []


# --- the SQL node


def test_a_server_that_lost_its_cluster_is_failed_only_when_a_restart_can_help(site: Site) -> None:
    host = site.hosts["n1"]
    host.on_spawn = lambda process: set_ready_data_nodes(host, "3")
    assert site.act(NdbSql, "start") == (SUCCESS, "")
    assert site.act(NdbSql, "monitor") == (SUCCESS, "")
    set_ready_data_nodes(host, "0")
    # While the data nodes are down, the SQL node is never failed.
    assert site.act(NdbSql, "monitor") == (DEGRADED, "SQL node is not connected to any data node: none has started")
    host.clock.sleep(100)
    assert site.act(NdbSql, "monitor")[0] == DEGRADED
    # Once one is running, the SQL node has disconnected_timeout to reconnect.
    site.states[12] = "STARTED"
    assert site.act(NdbSql, "monitor")[0] == DEGRADED
    host.clock.sleep(31)
    rc, reason = site.act(NdbSql, "monitor")
    assert rc == ERR_GENERIC
    assert "although data nodes are running" in reason
    set_ready_data_nodes(host, "1")
    assert site.act(NdbSql, "monitor") == (SUCCESS, "")


def test_sentinel_check_leaves_lost_data_nodes_to_the_monitor(site: Site) -> None:
    host = site.hosts["n1"]
    host.on_spawn = lambda process: set_ready_data_nodes(host, "3")
    site.act(NdbSql, "start")
    agent = NdbSql(context(host, action="monitor", instance="ndb-sql"), Params(NdbSql.parameters, PEERS))
    set_ready_data_nodes(host, "0")
    assert agent.sentinel_check(Deadline(host.clock, 1.0)) == ""
    host.serve("/run/mysqld/mysqld.sock")
    assert "did not answer" in agent.sentinel_check(Deadline(host.clock, 1.0))


def test_uninitialised_datadir_is_refused(site: Site) -> None:
    rc, reason = site.act(NdbSql, "start", datadir="/srv/empty")
    assert rc == ERR_ARGS
    assert "mysqld --initialize-insecure" in reason


def test_start_fails_without_the_ndbcluster_engine(site: Site) -> None:
    host = site.hosts["n1"]
    host.on_spawn = lambda process: set_ready_data_nodes(host, "")
    rc, reason = site.act(NdbSql, "start", timeout=10)
    assert rc == ERR_GENERIC
    assert "storage engine is not enabled" in reason


# --- long node restarts and damaged data


def joins_running_peers(site: Site) -> FakeHost:
    """Return n1, whose data node will be in a start phase that copies data."""
    site.start_phase = 4
    site.states.update({12: "STARTED", 13: "STARTED"})
    site.write_sysfile("n1", 40)
    return site.hosts["n1"]


def test_start_returns_during_a_long_node_restart(site: Site) -> None:
    host = joins_running_peers(site)
    assert site.act(NdbData, "start") == (SUCCESS, "")
    assert site.act(NdbData, "monitor")[0] == DEGRADED
    assert host.attributes.all("quorate-ndb-data")["n1"] == "transfer"
    host.clock.sleep(20)
    assert site.act(NdbData, "monitor") == (SUCCESS, "")
    assert host.attributes.all("quorate-ndb-data")["n1"].startswith("run:")


def test_checkpoints_that_appear_after_the_start_are_published(site: Site) -> None:
    host = site.hosts["n1"]
    site.states.update({12: "STARTED", 13: "STARTED"})
    assert site.act(NdbData, "start") == (SUCCESS, "")
    assert site.act(NdbData, "monitor") == (SUCCESS, "")
    assert host.attributes.all("quorate-ndb-data")["n1"].endswith(":")
    site.write_sysfile("n1", 40)
    assert site.act(NdbData, "monitor") == (SUCCESS, "")
    assert host.attributes.all("quorate-ndb-data")["n1"].endswith(":n1=40,n2=40,n3=40")


REBUILD = ": quorate-recover ndb-data --rebuild n1"


def exit_with(host: FakeHost, pid: int, message: str, code: int = 2310) -> None:
    entry = f"Message: {message}\nError: {code}\nError data: D8\nPid: {pid} thr: 2\n***EOM***"
    host.files.put(f"{DATA}/ndb_11_error.log", entry)
    host.kill(pid, 9)


def data_files(host: FakeHost) -> dict[str, bytes]:
    return {path: content for path, content in host.files.content.items() if "_fs" in path}


@pytest.mark.parametrize(
    ("message", "code", "names_command"),
    [
        ("Error while reading the REDO log (Ndbd file system inconsistency error)", 2310, True),
        ("Invalid file size for redo logfile,  size only changable with --initial", 2350, True),
        ("Another node failed during system restart", 2308, False),
    ],
)
def test_no_error_message_moves_the_data(site: Site, message: str, code: int, names_command: bool) -> None:
    host = joins_running_peers(site)
    before = data_files(host)
    host.on_spawn = lambda process: exit_with(host, process.pid, message, code)
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_GENERIC
    assert message[:30] in reason
    assert reason.endswith(REBUILD) == names_command
    assert len(host.spawned) == 1
    assert data_files(host) == before


@pytest.mark.parametrize("content", [None, b"", bytes(100)])
def test_tables_without_a_readable_system_file_are_not_handed_to_ndb(site: Site, content: bytes | None) -> None:
    """NDB would reinitialise the directory."""
    host = joins_running_peers(site)
    host.files.put(f"{DATA}/ndb_11_fs/LCP/0/T2F0.ctl")
    del host.files.content[path := f"{DATA}/ndb_11_fs/D1/DBDIH/P0.sysfile"]
    if content is not None:
        host.files.content[path] = content
    assert site.act(NdbData, "start")[1].endswith(REBUILD)
    assert host.spawned == []


CONTROL_FILE = b"NDBBCKUP".ljust(4096, b"\0")


@pytest.mark.parametrize(
    ("changes", "starts"),
    [
        ({}, True),
        ({"0/T13F0.ctl": CONTROL_FILE[:2048]}, False),
        ({"0/T13F0.ctl": bytes(4096)}, False),
        ({"0/T13F0.ctl": None}, False),
        ({"0/T13F0.ctl": b"", "0/T2F0.ctl": b""}, False),
        ({"0/T13F0.ctl": None, "0/T2F0.ctl": None, "0/T13F0.Data": None}, False),
        # What a power loss or a dropped table can leave.
        ({"1/T13F0.ctl": bytes(4096)}, True),
        ({"0/T13F0.ctl": b""}, True),
        ({"1/T99F0.Data": b"rows"}, True),
    ],
)
def test_node_without_its_checkpoint_is_not_started_with_empty_tables(
    site: Site, changes: dict[str, bytes | None], starts: bool
) -> None:
    host = joins_running_peers(site)
    for table in (2, 13, 14):
        host.files.put(f"{DATA}/ndb_11_fs/D1/DBDIH/S{table}.FragList")
    intact = {"0/T2F0.ctl": CONTROL_FILE, "0/T13F0.ctl": CONTROL_FILE, "0/T13F0.Data": b"rows"}
    for name, content in {**intact, **changes}.items():
        if content is not None:
            host.files.content[f"{DATA}/ndb_11_fs/LCP/{name}"] = content
    reason = site.act(NdbData, "start")[1]
    assert bool(host.spawned) == starts
    assert reason.endswith(REBUILD) == (not starts)


def test_node_restart_that_fails_after_its_start_is_reported(site: Site) -> None:
    host = joins_running_peers(site)
    assert site.act(NdbData, "start") == (SUCCESS, "")
    exit_with(host, *host.processes, "Invalid LCP")
    assert site.act(NdbData, "stop") == (SUCCESS, "")
    rc, reason = site.act(NdbData, "start")
    assert rc == ERR_GENERIC
    assert "Invalid LCP" in reason
    assert reason.endswith(REBUILD)
    host.clock.sleep(20)
    assert site.act(NdbData, "start") == (SUCCESS, "")
    with pytest.raises(OcfError, match="Invalid LCP") as raised:
        site.data_node().inspect()
    assert not isinstance(raised.value, Joining)
    host.clock.sleep(20)
    assert site.act(NdbData, "monitor") == (SUCCESS, "")
    assert not site.data_node().store().failed_restart()


def test_node_restart_that_was_stopped_has_not_failed(site: Site) -> None:
    joins_running_peers(site)
    for action in ("start", "stop", "start"):
        assert site.act(NdbData, action) == (SUCCESS, "")
    assert not any(request.startswith(b"stop") for request in site.requests)


@pytest.mark.parametrize("setting", ["Diskless=1", "FileSystemPath=/srv/other"])
def test_data_node_that_would_use_other_files_is_not_started(site: Site, setting: str) -> None:
    site.states[12] = "STARTED"
    site.config = setting
    assert site.act(NdbData, "start")[0] == ERR_GENERIC
    assert site.hosts["n1"].spawned == []
    site.config = f"FileSystemPath={DATA}"
    assert site.act(NdbData, "start") == (SUCCESS, "")


def test_no_cluster_is_created_on_an_unmounted_volume(site: Site) -> None:
    site.hosts["n2"].files.put(f"{DATA}.timeline", "[]")
    site.act(NdbData, "start", "n2")
    for name in ("n2", "n3"):
        site.publish(name, "wait:1:0::")
    assert site.act(NdbData, "start")[1].startswith("The datadir of n2 is empty")
    assert site.hosts["n1"].spawned == []


# --- a second cluster


def test_smaller_cluster_is_stopped_at_once_and_keeps_its_data(site: Site) -> None:
    host = running_node(site)
    site.write_sysfile("n1", 200, n2=90, n3=90)
    site.publish("n2", "run:1:n1=50,n2=50,n3=50")
    assert site.data_node().membership() == Membership("", ["n1"])
    with pytest.raises(Diverged):
        site.data_node().inspect()
    assert site.act(NdbData, "monitor")[0] == ERR_GENERIC
    assert site.act(NdbData, "stop") == (SUCCESS, "")
    assert not any(request.startswith(b"stop") for request in site.requests)
    assert site.act(NdbData, "start")[1].endswith(f"Run{REBUILD}")
    assert len(host.spawned) == 1
    with pytest.raises(Diverged):
        site.data_node().require_not_diverged()


@pytest.mark.parametrize(("down", "n3"), [({"n3": 90}, "STARTED"), ({"n2": 90, "n3": 90}, "NO_CONTACT")])
def test_cluster_that_is_not_outnumbered_keeps_running(site: Site, down: dict[str, int], n3: str) -> None:
    running_node(site)
    site.write_sysfile("n1", 200, **down)
    site.states[13] = n3
    assert site.act(NdbData, "monitor") == (SUCCESS, "")


@pytest.mark.parametrize(("n1_gci", "joins"), [(20, False), (89, True), (90, True)])
def test_node_does_not_join_a_cluster_that_was_started_from_older_data(site: Site, n1_gci: int, joins: bool) -> None:
    """n3 went down at 20. It has either rejoined through n2, or was started by hand with --nowait-nodes."""
    site.write_sysfile("n1", 90, n3=20)
    site.states[12] = "STARTED"
    assert site.act(NdbData, "start", "n3") == (SUCCESS, "")
    site.states[12] = "NO_CONTACT"
    site.publish("n3", None)
    assert site.act(NdbData, "start")[1].endswith("the checkpoints of n3 are not published yet")
    site.write_sysfile("n3", 500, n1=n1_gci, n2=n1_gci)
    run_action(NdbData, site.hosts["n3"], "monitor", PEERS, instance="ndb-data", probe=True, node="n3")
    assert (site.act(NdbData, "start")[0] == SUCCESS) == bool(site.hosts["n1"].spawned) == joins


def test_rebuild_needs_a_started_node_in_every_node_group(site: Site) -> None:
    peers = {"peers": f"{PEERS['peers']} n4=10.0.0.4", "replicas": "2"}
    site.states |= {12: "STARTING", 13: "STARTED", 14: "STARTED"}
    assert site.data_node(peers=peers).serving_peers() == []
    site.states[12] = "STARTED"
    assert site.data_node(peers=peers).serving_peers() == ["n2", "n3", "n4"]
