"""Total outages of Galera and RabbitMQ that one node does not come back from, and one within a change of tables."""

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
from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.disks import Disk
from quorate.lab.services import service
from tests.support.lab.queues import add, await_leader, fill, left, members, one_broker_cluster
from tests.support.lab.release import COPIED
from tests.support.lab.tables import database, kill, one_primary_component, prepare_database, rows, write

LEFT = ("n1", "n2")
GONE = "n3"
ABSENCE = 30
MESSAGES = 50


@pytest.fixture
def password(lab: Lab) -> str:
    """That of the table's user; the table has 50 rows from each node."""
    given = prepare_database(lab)
    for node in lab.nodes:
        write(lab, node, given, 50)
    return given


@pytest.fixture
def unpowered(lab: Lab) -> Iterator[Lab]:
    """A lab whose fencing leaves nodes without power; afterwards all are on, and all is healthy."""
    lab.exec("n1", ["crm_attribute", "--name", "stonith-action", "--update", "off"])
    try:
        yield lab
    finally:
        for node in lab.nodes:
            lab.power_on(node)
        lab.exec("n1", ["crm_attribute", "--name", "stonith-action", "--delete"])
        lab.cleanup()
        lab.wait_healthy(300)
        health.wait_serving(lab)


def await_database(lab: Lab, nodes: tuple[str, ...], password: str, patience: float) -> tuple[int, float]:
    """The rows that the last of *nodes* has, once all of them answer, and after how many seconds."""
    begun = time.monotonic()
    while True:
        try:
            return [rows(lab, node, password) for node in nodes][-1], time.monotonic() - begun
        except pymysql.err.Error as error:
            if time.monotonic() - begun > patience:
                pytest.fail(f"the database is not back after {patience:.0f} s: {error}")
            time.sleep(0.5)


def await_brokers(lab: Lab, nodes: tuple[str, ...], patience: float) -> float:
    """After how many seconds a broker lets clients in on each of *nodes*."""
    begun = time.monotonic()
    while missing := [node for node in nodes if service("rabbitmq").connection_problem(lab.address(node))]:
        if time.monotonic() - begun > patience:
            pytest.fail(f"the brokers of {', '.join(missing)} are not back after {patience:.0f} s")
        time.sleep(0.5)
    return time.monotonic() - begun


def await_gone(lab: Lab, node: str) -> None:
    """Until the others have fenced *node*, and Galera goes on without it."""
    until = time.monotonic() + 60
    while any(state.name == node and (state.online or state.unclean) for state in lab.health().nodes):
        assert time.monotonic() < until, f"{node} is not seen to be gone"
        time.sleep(0.5)


def await_members(lab: Lab, nodes: tuple[str, ...]) -> None:
    """Until only the brokers of *nodes* run, as the first of them sees it: it takes one for dead after some silence."""
    until = time.monotonic() + 90
    wanted = [f"rabbit@{node}" for node in nodes]
    question = ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"]
    while sorted(json.loads(lab.exec(nodes[0], question).out)["running_nodes"]) != wanted:
        assert time.monotonic() < until, f"{nodes[0]} does not see that only {', '.join(nodes)} have brokers"
        time.sleep(0.5)


def remove_the_kept(lab: Lab) -> None:
    """The data directory that the forgotten broker has set aside, which must be there."""
    find = ["find", "/var/lib/rabbitmq/mnesia", "-maxdepth", "1", "-name", "*.set-aside-*"]
    aside = lab.exec(GONE, find).out.split()
    assert len(aside) == 1, "the forgotten node's data are kept"
    lab.exec(GONE, ["rm", "-r", *aside])


def lose_data(lab: Lab, node: str) -> None:
    """All that the broker of *node*, which has no power, keeps on its disk, but for the cookie that all have."""
    for path in Disk(lab.name, node, service("rabbitmq")).data.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name != ".erlang.cookie":
            path.unlink()


def history(lab: Lab, node: str) -> str:
    out = lab.exec(node, ["mariadb", "-NBe", "SHOW STATUS LIKE 'wsrep_cluster_state_uuid'"]).out
    return out.split()[-1]


def log(lab: Lab, node: str, words: str) -> str:
    """The agent's lines with *words* in Pacemaker's log of *node*."""
    command = ["grep", "-a", "--", words, "/var/log/pacemaker/pacemaker.log"]
    return lab.exec(node, command, check=False).out


@pytest.mark.timeout(900)
def test_nobody_waits_for_a_node_that_was_gone_before(unpowered: Lab, password: str) -> None:
    lab = unpowered
    lab.power_off(GONE)
    await_gone(lab, GONE)
    write(lab, "n1", password, 50)
    before = history(lab, "n1")
    kill(lab, *LEFT)
    found, took = await_database(lab, LEFT, password, 90)
    print(f"two databases killed with the third node gone: both back after {took:.1f} s")
    assert found == 200
    assert history(lab, "n1") == before
    lab.power_on(GONE)
    lab.wait_healthy(300)
    assert rows(lab, GONE, password) == 200
    one_primary_component(lab)


@pytest.mark.timeout(900)
def test_a_node_that_does_not_come_back_is_given_up(unpowered: Lab, password: str) -> None:
    lab = unpowered
    before = history(lab, "n1")
    lab.exec(
        "n1",
        ["crm_resource", "-r", "galera", "--set-parameter", "absent_node_timeout", "--parameter-value", f"{ABSENCE}s"],
    )
    try:
        lab.settle()
        lab.power_off(GONE)
        kill(lab, *LEFT)
        found, took = await_database(lab, LEFT, password, 180)
        print(f"all databases killed, and one node gone with its own: the others back after {took:.1f} s")
        assert took > ABSENCE
        assert found == 150
        assert history(lab, "n1") == history(lab, "n2") == before
        assert f"without {GONE}" in "".join(log(lab, node, "forced bootstrap") for node in LEFT)
        write(lab, "n1", password, 50)
        # It has nothing that the others lack, and takes over their data.
        lab.power_on(GONE)
        lab.wait_healthy(300)
        assert rows(lab, GONE, password) == 200
        one_primary_component(lab)
    finally:
        lab.exec("n1", ["crm_resource", "-r", "galera", "--delete-parameter", "absent_node_timeout"])


@pytest.mark.timeout(900)
def test_a_broker_that_does_not_come_back_is_forgotten(unpowered: Lab) -> None:
    """The messages of its mirrored and quorum queues are on the others, and it joins them anew when it is back."""
    lab = unpowered
    queues = {"led-by-the-lost": COPIED, "led-by-another": COPIED, "agreed-on": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1" if queue == "led-by-another" else GONE, queue, MESSAGES, kind)
    lab.exec(
        "n1",
        [
            "crm_resource",
            "-r",
            "rabbitmq",
            "--set-parameter",
            "absent_node_timeout",
            "--parameter-value",
            f"{ABSENCE}s",
        ],
    )
    try:
        lab.settle()
        for node in LEFT:
            # They shall not see it leave, however long that takes: they would go on at once.
            lab.exec(node, ["pkill", "-STOP", "-u", "rabbitmq", "beam.smp"])
        lab.power_off(GONE)
        kill(lab, *LEFT, name="rabbitmq")
        took = await_brokers(lab, LEFT, 300)
        print(f"all brokers killed, and one node gone with its own: the others back after {took:.1f} s")
        assert took > ABSENCE
        await_leader(lab, "agreed-on", LEFT, 30)
        assert {queue: left(lab, node, queue) for queue in queues for node in LEFT} == dict.fromkeys(queues, MESSAGES)
        assert f"removing absent member {GONE}" in "".join(log(lab, node, "removing absent member") for node in LEFT)
        lab.power_on(GONE)
        lab.wait_healthy(300)
        assert {queue: left(lab, GONE, queue) for queue in queues} == dict.fromkeys(queues, MESSAGES)
        assert members(lab, "n1", "agreed-on") == list(lab.nodes)
        remove_the_kept(lab)
        one_broker_cluster(lab)
    finally:
        lab.exec("n1", ["crm_resource", "-r", "rabbitmq", "--delete-parameter", "absent_node_timeout"])


@pytest.mark.timeout(600)
def test_a_member_that_an_operator_has_forgotten_joins_anew(unpowered: Lab) -> None:
    lab = unpowered
    fill(lab, "n1", "agreed-on", MESSAGES, "quorum")
    lab.power_off(GONE)
    await_gone(lab, GONE)
    await_members(lab, LEFT)
    command = ["rabbitmq", "forget", GONE, "--lab", lab.name, "--yes"]
    done = CliRunner().invoke(quorate_command, command, standalone_mode=False)
    assert "the agent moves its data directory aside" in done.output, done
    assert members(lab, "n1", "agreed-on") == list(LEFT)
    lab.power_on(GONE)
    lab.wait_healthy(300)
    remove_the_kept(lab)
    one_broker_cluster(lab)
    assert members(lab, "n1", "agreed-on") == list(lab.nodes)
    assert left(lab, GONE, "agreed-on") == MESSAGES


@pytest.mark.timeout(600)
@pytest.mark.parametrize("what", ["forgotten by hand", "a new disk"])
def test_a_member_whose_data_are_not_the_cluster_s_joins_anew(unpowered: Lab, what: str) -> None:
    """Nobody has told the agent: RabbitMQ's own command was used, or the disk was replaced."""
    lab = unpowered
    for queue, kind in {"agreed-on": "quorum", "copied": COPIED}.items():
        fill(lab, "n1", queue, MESSAGES, kind)
    lab.power_off(GONE)
    await_gone(lab, GONE)
    await_members(lab, LEFT)
    if what == "a new disk":
        lose_data(lab, GONE)
    else:
        lab.exec("n1", ["rabbitmqctl", "-q", "forget_cluster_node", f"rabbit@{GONE}"], timeout=60)
    lab.power_on(GONE)
    lab.wait_healthy(300)
    if what != "a new disk":
        remove_the_kept(lab)
    one_broker_cluster(lab)
    assert members(lab, "n1", "agreed-on") == list(lab.nodes)
    assert [left(lab, GONE, queue) for queue in ("agreed-on", "copied")] == [MESSAGES] * 2


@pytest.mark.timeout(900)
@pytest.mark.parametrize("returns", [True, False])
def test_a_broker_that_was_gone_before_a_total_outage_gives_its_old_tables_to_nobody(
    unpowered: Lab, returns: bool
) -> None:
    """Of brokers that wait for each other RabbitMQ takes the one with the first name, which is the one that was gone.

    When that one stays away, the others wait for each other, but not for it.
    """
    lab = unpowered
    queues = {"grew": COPIED, "agreed-on": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n2", queue, 10, kind)
    lab.power_off("n1")
    await_gone(lab, "n1")
    await_members(lab, ("n2", "n3"))
    for queue in queues:
        add(lab, "n2", queue, 20)
    # Of two brokers that ended together one is told to go first: what the other one leads is to stay, too.
    fill(lab, "n3", "new", 30)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lab.power_off, ("n2", "n3")))
    back = lab.nodes if returns else ("n2", "n3")
    for node in back:
        lab.power_on(node)
    took = await_brokers(lab, back, 240)
    print(f"two nodes without power at once, and one before: the brokers of {', '.join(back)} back after {took:.1f} s")
    await_leader(lab, "agreed-on", back, 30)
    found = {(node, queue): left(lab, node, queue) for node in back for queue in (*queues, "new")}
    assert set(found.values()) == {30}, found
    if not returns:
        lab.power_on("n1")
        lab.wait_healthy(300)
        assert {queue: left(lab, "n1", queue) for queue in (*queues, "new")} == dict.fromkeys((*queues, "new"), 30)
    one_broker_cluster(lab)
    # A queue of the same name was there when this one was declared, and the power went before that was on the disk. The
    # deep monitor after the start makes the member anew that RabbitMQ could not start, and it comes back from then on.
    until = time.monotonic() + 60
    while members(lab, "n1", "agreed-on") != list(lab.nodes):
        assert time.monotonic() < until, "a member of the quorum queue stays down"
        time.sleep(1)
    replaced = log(lab, "n1", "replaced the failed local member")
    kill(lab, "n1", name="rabbitmq")
    await_brokers(lab, ("n1",), 120)
    lab.wait_healthy(120)
    assert members(lab, "n1", "agreed-on") == list(lab.nodes)
    assert log(lab, "n1", "replaced the failed local member") == replaced


@pytest.mark.timeout(900)
def test_all_killed_within_a_change_of_tables(lab: Lab, password: str) -> None:
    """Galera has no position on disk while tables are changed: the newest data are found all the same."""

    def change() -> None:
        until = time.monotonic() + 60
        with database(lab, "n2", password) as link, link.cursor() as cursor:
            # So many rows that a change takes a second, and hardly any time lies between two.
            cursor.execute("CREATE TABLE changing (id INT PRIMARY KEY) SELECT seq AS id FROM seq_1_to_300000")
            while time.monotonic() < until:
                cursor.execute("ALTER TABLE changing ADD COLUMN more INT, ALGORITHM=COPY")
                cursor.execute("ALTER TABLE changing DROP COLUMN more, ALGORITHM=COPY")

    with ThreadPoolExecutor(1) as pool:
        write(lab, "n1", password, 50)
        changing = pool.submit(change)
        time.sleep(8.0)
        kill(lab, *lab.nodes)
        assert isinstance(changing.exception(60), pymysql.err.Error)
    found, took = await_database(lab, lab.nodes, password, 180)
    torn = [node for node in lab.nodes if log(lab, node, "crashed during a DDL statement")]
    print(f"all databases killed while tables changed ({', '.join(torn)} torn): back after {took:.1f} s")
    assert torn, "no server was hit within a change: nothing is shown"
    assert found == 200
    lab.wait_healthy(240)
    one_primary_component(lab)
