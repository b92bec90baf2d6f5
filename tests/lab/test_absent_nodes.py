"""Total outages of Galera and RabbitMQ where one node stays absent, and a total outage during DDL."""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pymysql
import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.cluster import health
from quorate.lab.docker.disks import Disk
from quorate.lab.docker.lab import Lab
from quorate.lab.healing import retry
from quorate.lab.services import service
from tests.support.lab.queues import assert_one_broker_cluster, await_leader, fill, members, message_count, publish
from tests.support.lab.release import REPLICATED_TYPE
from tests.support.lab.tables import assert_one_primary_component, database, kill, prepare_database, rows, write

# The sentinel would start recovery before a simulated outage has reached every node.
pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

SURVIVORS = ("n1", "n2")
ABSENT = "n3"
MESSAGES = 50
FIND_SET_ASIDE = ("find", "/var/lib/rabbitmq/mnesia", "-maxdepth", "1", "-name", "*.set-aside-*")


@pytest.fixture
def password(lab: Lab) -> str:
    """The test user's password. The test table holds 50 rows from each node."""
    user_password = prepare_database(lab)
    for node in lab.nodes:
        write(lab, node, user_password, 50)
    return user_password


@pytest.fixture
def poweroff_lab(lab: Lab) -> Iterator[Lab]:
    """The lab with stonith-action=off. Afterwards, all nodes are powered on and healthy."""
    lab.exec("n1", ["crm_attribute", "--name", "stonith-action", "--update", "off"])
    try:
        yield lab
    finally:
        # After a failed test, fencing that is still pending can power a node off again.
        retry(lambda: power_on_all(lab), 120)
        lab.exec("n1", ["crm_attribute", "--name", "stonith-action", "--delete"])
        lab.cleanup()
        health.wait_serving(lab, 300)
        health.wait_serving(lab)
        # A failed test can leave this directory, and later tests assert that there is none.
        lab.exec(ABSENT, [*FIND_SET_ASIDE, "-exec", "rm", "-r", "{}", "+"])


def power_on_all(lab: Lab) -> None:
    """Power on every node and wait until all are online. Raises Failed after 60 s."""
    for node in lab.nodes:
        lab.power.on(node)
    lab.wait_online(60)


def await_database(lab: Lab, nodes: tuple[str, ...], password: str, timeout: float) -> tuple[int, float]:
    """Wait until all *nodes* answer queries. Return the last node's row count and the elapsed seconds."""
    started_at = time.monotonic()
    while True:
        try:
            return [rows(lab, node, password) for node in nodes][-1], time.monotonic() - started_at
        except pymysql.err.Error as error:
            if time.monotonic() - started_at > timeout:
                pytest.fail(f"the database is not back after {timeout:.0f} s: {error}")
            time.sleep(0.5)


def broker_problem(lab: Lab, node: str) -> str:
    """Return why the broker on *node* does not answer a client, or ""."""
    return service("rabbitmq").connection_problem(lab.address(node), ca_file=lab.ca_file)


def await_brokers(lab: Lab, nodes: tuple[str, ...], timeout: float) -> float:
    """Wait until the brokers on *nodes* accept clients, and return the elapsed seconds."""
    started_at = time.monotonic()
    while missing := [node for node in nodes if broker_problem(lab, node)]:
        if time.monotonic() - started_at > timeout:
            pytest.fail(f"the brokers of {', '.join(missing)} are not back after {timeout:.0f} s")
        time.sleep(0.5)
    return time.monotonic() - started_at


def await_fenced(lab: Lab, node: str) -> None:
    """Wait until Pacemaker reports *node* as cleanly offline."""
    deadline = time.monotonic() + 60
    while any(state.name == node and (state.online or state.unclean) for state in lab.health().nodes):
        assert time.monotonic() < deadline, f"{node} was not fenced"
        time.sleep(0.5)


def await_members(lab: Lab, nodes: tuple[str, ...]) -> None:
    """Wait until the first of *nodes* lists only *nodes* as running brokers. This can take one net_ticktime."""
    deadline = time.monotonic() + 90
    expected = [f"rabbit@{node}" for node in nodes]
    command = ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"]
    while sorted(json.loads(lab.exec(nodes[0], command).out)["running_nodes"]) != expected:
        assert time.monotonic() < deadline, f"the running brokers on {nodes[0]} are not {', '.join(nodes)}"
        time.sleep(0.5)


def confirm_start_of_brokers(lab: Lab) -> None:
    """Follow the advice of the brokers' exit reason, after declining it once."""

    def no_advice() -> list[str]:
        return [] if "Run: quorate-recover rabbitmq" in lab.exec("n1", ["crm_mon", "-1"]).out else ["no advice yet"]

    lab.wait_for(no_advice, 180)
    declined = lab.exec("n1", ["quorate-recover", "rabbitmq"], stdin="no\n", check=False)
    assert declined.rc == 1
    assert f"can remove {ABSENT} from their cluster" in declined.out
    assert all(broker_problem(lab, node) for node in SURVIVORS)
    print(lab.exec("n1", ["quorate-recover", "rabbitmq"], stdin="yes\n", timeout=660).out)


def master_nodes(lab: Lab, node: str) -> str:
    """Return the only peers from which the Mnesia of *node* loads each table, as an Erlang list."""
    return lab.exec(node, ["rabbitmqctl", "-q", "eval", "mnesia_recover:get_master_node_info()."]).out.strip()


def remove_set_aside_data(lab: Lab) -> None:
    """Assert that the removed member moved its data directory aside, then delete that directory."""
    aside = lab.exec(ABSENT, FIND_SET_ASIDE).out.split()
    assert len(aside) == 1, "the removed member must keep its old data"
    lab.exec(ABSENT, ["rm", "-r", *aside])


def wipe_broker_disk(lab: Lab, node: str) -> None:
    """Delete all RabbitMQ data of the powered-off *node*, except the Erlang cookie."""
    for path in Disk(lab.name, node, service("rabbitmq")).data.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name != ".erlang.cookie":
            path.unlink()


def cluster_uuid(lab: Lab, node: str) -> str:
    out = lab.exec(node, ["mariadb", "-NBe", "SHOW STATUS LIKE 'wsrep_cluster_state_uuid'"]).out
    return out.split()[-1]


def grep_log(lab: Lab, node: str, pattern: str) -> str:
    """Return the lines of pacemaker.log on *node* that match *pattern*."""
    command = ["grep", "-a", "--", pattern, "/var/log/pacemaker/pacemaker.log"]
    return lab.exec(node, command, check=False).out


@pytest.mark.timeout(900)
def test_galera_does_not_wait_for_a_node_that_left_before_the_outage(poweroff_lab: Lab, password: str) -> None:
    lab = poweroff_lab
    lab.power.off(ABSENT)
    await_fenced(lab, ABSENT)
    write(lab, "n1", password, 50)
    before = cluster_uuid(lab, "n1")
    kill(lab, *SURVIVORS)
    found, elapsed = await_database(lab, SURVIVORS, password, 90)
    print(f"two databases killed with the third node gone: both back after {elapsed:.1f} s")
    assert found == 200
    assert cluster_uuid(lab, "n1") == before
    lab.power.on(ABSENT)
    health.wait_serving(lab, 300)
    assert rows(lab, ABSENT, password) == 200
    assert_one_primary_component(lab)


@pytest.mark.timeout(900)
def test_rabbitmq_starts_without_an_absent_member(poweroff_lab: Lab) -> None:
    """Replicated queues keep their messages, and the node joins as a new member when it returns."""
    lab = poweroff_lab
    queues = {"led-by-the-lost": REPLICATED_TYPE, "led-by-another": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1" if queue == "led-by-another" else ABSENT, queue, count=MESSAGES, kind=kind)
    lab.settle(180)
    for node in SURVIVORS:
        # Suspend the survivors. If they saw the node leave, they would not wait for it.
        lab.exec(node, ["pkill", "-STOP", "-u", "rabbitmq", "beam.smp"])
    lab.power.off(ABSENT)
    kill(lab, *SURVIVORS, name="rabbitmq")
    confirm_start_of_brokers(lab)
    elapsed = await_brokers(lab, SURVIVORS, 300)
    print(f"all brokers killed, and one node powered off: the others back after {elapsed:.1f} s")
    await_leader(lab, "quorum-queue", SURVIVORS, 30)
    assert {queue: message_count(lab, node, queue) for queue in queues for node in SURVIVORS} == dict.fromkeys(
        queues, MESSAGES
    )
    assert f"removing absent member {ABSENT}" in "".join(
        grep_log(lab, node, "removing absent member") for node in SURVIVORS
    )
    lab.power.on(ABSENT)
    health.wait_serving(lab, 300)
    assert {queue: message_count(lab, ABSENT, queue) for queue in queues} == dict.fromkeys(queues, MESSAGES)
    assert members(lab, "n1", "quorum-queue") == list(lab.nodes)
    remove_set_aside_data(lab)
    assert_one_broker_cluster(lab)
    # The survivor that booted second has copied the schema, and would otherwise depend on the first for good.
    assert [master_nodes(lab, node) for node in SURVIVORS] == ["[]", "[]"]


@pytest.mark.timeout(600)
def test_broker_boots_without_its_mnesia_master_node(lab: Lab) -> None:
    """A broker that missed the removal of a member has master nodes. It must still load from any running peer."""
    fill(lab, "n3", "replicated", MESSAGES)
    restrict = "ok = mnesia:set_master_nodes(rabbit_vhost, [rabbit@n2]), mnesia:dump_log()."
    lab.exec("n1", ["rabbitmqctl", "-q", "eval", restrict])
    try:
        lab.exec("n1", ["crm_resource", "--ban", "--resource", "rabbitmq-clone", "--node", "n2"], timeout=30)
        lab.settle(120)
        kill(lab, "n1", name="rabbitmq")
        await_brokers(lab, ("n1",), 120)
        assert master_nodes(lab, "n1") == "[]"
    finally:
        lab.exec("n1", ["crm_resource", "--clear", "--resource", "rabbitmq-clone"], timeout=30)
        health.wait_serving(lab, 300)
    assert_one_broker_cluster(lab)
    assert message_count(lab, "n1", "replicated") == MESSAGES


@pytest.mark.timeout(600)
def test_member_removed_by_the_forget_command_joins_as_new(poweroff_lab: Lab) -> None:
    lab = poweroff_lab
    fill(lab, "n1", "quorum-queue", count=MESSAGES, kind="quorum")
    lab.power.off(ABSENT)
    await_fenced(lab, ABSENT)
    await_members(lab, SURVIVORS)
    command = ["rabbitmq", "forget", ABSENT, "--lab", lab.name, "--yes"]
    done = CliRunner().invoke(quorate_command, command, standalone_mode=False)
    assert "the agent moves its data directory aside" in done.output, done
    assert members(lab, "n1", "quorum-queue") == list(SURVIVORS)
    lab.power.on(ABSENT)
    health.wait_serving(lab, 300)
    remove_set_aside_data(lab)
    assert_one_broker_cluster(lab)
    assert members(lab, "n1", "quorum-queue") == list(lab.nodes)
    assert message_count(lab, ABSENT, "quorum-queue") == MESSAGES


@pytest.mark.timeout(600)
@pytest.mark.parametrize("cause", ["removed with rabbitmqctl", "a new disk"])
def test_member_with_obsolete_or_missing_data_joins_as_new(poweroff_lab: Lab, cause: str) -> None:
    """The agent is not informed: the operator used rabbitmqctl directly, or replaced the disk."""
    lab = poweroff_lab
    for queue, kind in {"quorum-queue": "quorum", "replicated": REPLICATED_TYPE}.items():
        fill(lab, "n1", queue, count=MESSAGES, kind=kind)
    lab.power.off(ABSENT)
    await_fenced(lab, ABSENT)
    await_members(lab, SURVIVORS)
    if cause == "a new disk":
        wipe_broker_disk(lab, ABSENT)
    else:
        lab.exec("n1", ["rabbitmqctl", "-q", "forget_cluster_node", f"rabbit@{ABSENT}"], timeout=60)
    lab.power.on(ABSENT)
    health.wait_serving(lab, 300)
    if cause != "a new disk":
        remove_set_aside_data(lab)
    assert_one_broker_cluster(lab)
    assert members(lab, "n1", "quorum-queue") == list(lab.nodes)
    assert [message_count(lab, ABSENT, queue) for queue in ("quorum-queue", "replicated")] == [MESSAGES] * 2


@pytest.mark.stage("data")
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("returns", [True, False])
def test_stale_broker_does_not_overwrite_newer_tables(poweroff_lab: Lab, returns: bool) -> None:
    """When brokers wait for each other, RabbitMQ prefers the first name. Here that is the stale node, n1.

    If n1 stays absent, the others must not wait for it.
    """
    lab = poweroff_lab
    queues = {"grew": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n2", queue, count=10, kind=kind)
    lab.power.off("n1")
    await_fenced(lab, "n1")
    await_members(lab, ("n2", "n3"))
    for queue in queues:
        publish(lab, "n2", queue, 20)
    # One of the two newest brokers is force-booted. Queues led by the other one must survive too.
    fill(lab, "n3", "new", 30)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lab.power.off, ("n2", "n3")))
    returning = lab.nodes if returns else ("n2", "n3")
    for node in returning:
        lab.power.on(node)
    elapsed = await_brokers(lab, returning, 240)
    print(f"total outage with a stale node: brokers on {', '.join(returning)} back after {elapsed:.1f} s")
    await_leader(lab, "quorum-queue", returning, 30)
    found = {(node, queue): message_count(lab, node, queue) for node in returning for queue in (*queues, "new")}
    assert set(found.values()) == {30}, found
    if not returns:
        lab.power.on("n1")
        health.wait_serving(lab, 300)
        assert {queue: message_count(lab, "n1", queue) for queue in (*queues, "new")} == dict.fromkeys(
            (*queues, "new"), 30
        )
    assert_one_broker_cluster(lab)
    # The queue was redeclared, and n1 lost power before that reached its disk, so RabbitMQ cannot start its member. The
    # depth-20 monitor replaces the member, which must then survive further restarts. While all services start, its
    # first run may lack the time and leave that to the depth-10 monitors. Each poll takes CPU time from them.
    deadline = time.monotonic() + 240
    while members(lab, "n1", "quorum-queue") != list(lab.nodes):
        assert time.monotonic() < deadline, "a member of the quorum queue stays down"
        time.sleep(10)
    replaced = grep_log(lab, "n1", "replaced the failed local member")
    kill(lab, "n1", name="rabbitmq")
    await_brokers(lab, ("n1",), 120)
    health.wait_serving(lab, 120)
    assert members(lab, "n1", "quorum-queue") == list(lab.nodes)
    assert grep_log(lab, "n1", "replaced the failed local member") == replaced


@pytest.mark.timeout(900)
def test_galera_recovers_from_a_total_outage_during_ddl(lab: Lab, password: str) -> None:
    """Galera stores no position during DDL. The agents must still find the newest data."""

    def change() -> None:
        deadline = time.monotonic() + 60
        with database(lab, "n2", password) as connection, connection.cursor() as cursor:
            # With this many rows each ALTER takes about a second, so the kill almost certainly interrupts one.
            cursor.execute("CREATE TABLE changing (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_300000")
            while time.monotonic() < deadline:
                cursor.execute("ALTER TABLE changing ADD COLUMN more INT, ALGORITHM=COPY")
                cursor.execute("ALTER TABLE changing DROP COLUMN more, ALGORITHM=COPY")

    with ThreadPoolExecutor(1) as pool:
        write(lab, "n1", password, 50)
        changing = pool.submit(change)
        time.sleep(8.0)
        kill(lab, *lab.nodes)
        assert isinstance(changing.exception(60), pymysql.err.Error)
    found, elapsed = await_database(lab, lab.nodes, password, 180)
    interrupted = [node for node in lab.nodes if grep_log(lab, node, "crashed during a DDL statement")]
    print(f"all databases killed during DDL ({', '.join(interrupted)} interrupted): back after {elapsed:.1f} s")
    assert interrupted, "test setup failed: no server was killed during DDL"
    assert found == 200
    health.wait_serving(lab, 240)
    assert_one_primary_component(lab)
