"""`quorate deploy`, `restart` and `rotate` on stock Debian machines, over ssh. QUORATE_RELEASE selects the release.

The tests of a class share their machines, and run in order.
"""

from __future__ import annotations

import json
import random
import re
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import TimeoutExpired

import pytest

from quorate.agents.common.sql_readiness import TABLE as READINESS_TABLE
from quorate.lab import paths
from quorate.lab.docker.restore import wait_for_closed_decisions
from tests.support.browser import check_horizon
from tests.support.clients import ApiClient, QueueClient, SqlClient, under_load
from tests.support.lab.deployments import SHARED_HOST, SMALL, THREE, assert_clean
from tests.support.lab.recovery import wait_for_exit_reason, wait_until
from tests.support.lab.release import RELEASE
from tests.support.machines import FENCING, NETWORK, Machines, node_list, stock_machines

pytestmark = [pytest.mark.stage("deploy"), pytest.mark.timeout(3600)]

FIVE = ("n1", "n2", "n3", "n4", "n5")
# Not the first three, so that a position in the list changes.
ODD = ("n1", "n3", "n5")
BACK_ENDS = ("galera-clone", "memcached-clone", "rabbitmq-clone")
CHEAP_LOGINS = "openstack: {keystone: {identity: {password_hash_rounds: 4}}}"


def settings(galera: str = "") -> str:
    return f"config: {{rabbitmq-env: {SMALL}, galera: {{{galera}}}}}\n"


def plain_guide_topology() -> str:
    """Return the topology of the deployment guide, with the addresses and the fencing of the containers."""
    (text,) = re.findall(r"^```yaml\n(.*?)^```", (paths.PROJECT / "docs/guides/deploy.md").read_text(), re.M | re.S)
    return re.sub(r"^fencing:\n(  .*\n)+", FENCING, text.replace("192.0.2.", NETWORK), flags=re.MULTILINE)


def guide_topology(galera: str = "") -> str:
    """Return that topology with settings that leave CPU time for the tests' clients."""
    return SHARED_HOST + plain_guide_topology() + settings(galera).replace("config: {", f"config: {{{CHEAP_LOGINS}, ")


def pids(machines: Machines, unit: str, nodes: Sequence[str] = THREE) -> dict[str, str]:
    return {node: machines.lab.exec(node, ["systemctl", "show", "-P", "MainPID", unit]).out for node in nodes}


def boots(machines: Machines, nodes: Sequence[str]) -> dict[str, str]:
    return {node: machines.lab.container(node).attrs["State"]["StartedAt"] for node in nodes}


def changed(before: dict[str, str], after: dict[str, str]) -> tuple[str, ...]:
    return tuple(node for node in before if before[node] != after[node])


def sql(machines: Machines, node: str, statement: str) -> str:
    return machines.lab.exec(node, ["mariadb", "-NB"], stdin=statement).out.strip()


def horizon_panels(machines: Machines, user: str = "admin") -> list[str]:
    """Open every panel as *user*, who has the administrator's password."""
    lab = machines.lab
    password = (machines.site / "secrets/admin-password").read_text().strip()
    return check_horizon(lab.client, lab.layout.network, f"https://{NETWORK}10/horizon/", user=user, password=password)


def assert_horizon_works(machines: Machines) -> None:
    keystone = ApiClient(machines.site / "clouds.yaml").connect().identity
    password = (machines.site / "secrets/admin-password").read_text().strip()
    project = keystone.create_project(name="web")
    user = keystone.create_user(name="web", password=password)
    keystone.assign_project_role_to_user(project, user, keystone.find_role("member"))
    assert "admin/flavors" in horizon_panels(machines)
    assert "project/key_pairs" in horizon_panels(machines, "web")


def test_the_guides_topology_needs_no_tuning_on_minimal_machines(tmp_path: Path) -> None:
    with stock_machines(THREE, RELEASE, tmp_path, minimal=True) as machines:
        machines.deploy(plain_guide_topology())
        assert_horizon_works(machines)
        assert_clean(machines)


class TestFirstDeployment:
    @pytest.fixture(scope="class")
    @classmethod
    def machines(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
        with stock_machines(THREE, RELEASE, tmp_path_factory.mktemp("workstation")) as started:
            started.describe(guide_topology())
            yield started

    @pytest.fixture
    def client(self, machines: Machines) -> ApiClient:
        # A selection of the tests may omit the one that deploys.
        if not machines.site.exists():
            machines.deploy(guide_topology())
        return ApiClient(machines.site / "clouds.yaml")

    def test_a_machine_with_data_is_refused_and_a_dry_run_changes_nothing(self, machines: Machines) -> None:
        before = pids(machines, "mariadb")
        sql(machines, "n2", "CREATE DATABASE shop")
        assert "n2 has data of its own in /var/lib/mysql/shop" in machines.run("deploy", "--yes", rc=2)
        sql(machines, "n2", "DROP DATABASE shop")
        machines.describe(guide_topology().replace(f"{NETWORK}10/24", "192.0.2.10/24"))
        assert "n1 is not on the subnet of 192.0.2.10" in machines.run("deploy", "--yes", rc=2)
        machines.describe(guide_topology().replace(f"{NETWORK}10/24", f"{NETWORK}1/24"))
        assert f"{NETWORK}1 is in use by the host" in machines.run("deploy", "--yes", rc=2)
        machines.describe(guide_topology())
        plan = machines.run("deploy", "--dry-run")
        assert "Start Corosync and Pacemaker on n1, n2, n3" in plan
        assert re.search(r"Correct on n1, n2, n3: .*/etc/hosts", plan)
        assert "127.0.1.1 n1" in machines.lab.exec("n1", ["cat", "/etc/hosts"]).out
        assert pids(machines, "mariadb") == before
        assert not machines.site.exists()

    def test_it_completes_after_being_killed_five_times(self, machines: Machines) -> None:
        rng = random.Random(seed := random.randrange(10**6))
        for _ in range(5):
            with machines.start("deploy", "--yes") as process:
                with suppress(TimeoutExpired):
                    process.wait(seconds := rng.uniform(10, 50))
                process.kill()
                print(f"seed {seed}, killed after {seconds:.0f} s:", process.stdout and process.stdout.read())
            assert process.returncode in (0, -9)
        output = machines.run("deploy", "--yes")
        assert "\nOK: " in output
        assert f"https://{NETWORK}10:8774/v2.1" in output
        assert f"Horizon is at https://{NETWORK}10:443/horizon/" in output
        assert_clean(machines)

    def test_every_panel_of_horizon_loads(self, machines: Machines) -> None:
        assert_horizon_works(machines)

    def test_a_second_run_changes_nothing_and_runs_cannot_overlap(self, machines: Machines) -> None:
        def state() -> object:
            epoch = re.findall(r' epoch="(\d+)"', machines.lab.cib())[0]
            return epoch, [pids(machines, unit) for unit in ("mariadb", "rabbitmq-server", "keystone", "haproxy")]

        before = state()
        with machines.start("deploy") as first:
            assert first.stdout
            assert "examining" in first.stdout.readline()
            assert "is being changed by process" in machines.run("deploy", "--yes", rc=1)
            assert first.wait() == 0
        assert state() == before
        assert "belongs to a cluster whose Corosync key" in machines.run("deploy", "--site", "other", "--yes", rc=2)

    def test_slips_and_a_hostile_account_do_no_harm(self, machines: Machines, client: ApiClient) -> None:
        lab = machines.lab
        good = guide_topology()
        units = ("mariadb", "rabbitmq-server", "keystone", "nova-api", "haproxy", "corosync")
        before = [pids(machines, unit) for unit in units]
        shutil.copytree(machines.site, machines.directory / "stale", dirs_exist_ok=True)
        forged = "/var/lib/rabbitmq/mnesia/x\npending "
        lab.exec("n2", ["mkdir", "-p", f"{forged}/root/victim\n/queues/q"], user="rabbitmq")
        for node in THREE:
            lab.exec(node, ["touch", "/root/victim"])
        with under_load(client):
            machines.run("rotate", "fernet-keys", "--yes")
            for node in THREE:
                lab.exec(node, ["test", "-e", "/root/victim"])
            lab.exec("n2", ["rm", "-r", forged])
            commands = (["deploy"], ["rotate", "fernet-keys"], ["restart", "keystone"])
            for command in commands:
                assert "is out of date" in machines.run(*command, "--site", "stale", "--yes", rc=2)
            (machines.directory / "stale/secrets/corosync-authkey").write_bytes(random.randbytes(256))
            for command in commands:
                assert "belongs to a cluster whose" in machines.run(*command, "--site", "stale", "--yes", rc=2)
            machines.describe(good.replace("config: {", "config: {corosync: {token: 3s}, "))
            assert "corosync rejects" in machines.run("deploy", "--yes", rc=1)
            machines.deploy(good)
        assert [pids(machines, unit) for unit in units] == before
        assert_clean(machines)


class DeployedCloud:
    """Gives each subclass its own machines, with the guide's topology deployed."""

    @pytest.fixture(scope="class")
    @classmethod
    def machines(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
        with stock_machines(THREE, RELEASE, tmp_path_factory.mktemp("workstation")) as started:
            started.deploy(guide_topology())
            yield started

    @pytest.fixture
    def client(self, machines: Machines) -> ApiClient:
        return ApiClient(machines.site / "clouds.yaml")


class TestRepairs(DeployedCloud):
    def test_a_harmful_reload_is_undone(self, machines: Machines, client: ApiClient) -> None:
        # HAProxy accepts this file, but its checks then cannot read Horizon's response.
        harmful = "config: {corosync: {token: 2000}, haproxy: {tune.http.maxhdr: 6}, "
        machines.describe(guide_topology().replace("config: {", harmful))
        assert "haproxy.cfg on n3 has been undone" in machines.run("deploy", "--yes", rc=1)
        for node in THREE:
            assert "maxhdr" not in machines.lab.exec(node, ["cat", "/etc/haproxy/haproxy.cfg"]).out
            assert "= 2000" in machines.lab.exec(node, ["corosync-cmapctl", "-g", "totem.token"]).out
        with under_load(client):
            machines.deploy(guide_topology())
        assert_clean(machines)

    def test_an_outage_from_which_a_service_does_not_return_is_undone(self, machines: Machines) -> None:
        machines.describe(
            guide_topology().replace("  nova-api: {}", "  nova-api: {parameters: {unit: nova-apl.service, port: 8779}}")
        )
        output = machines.run("deploy", "--yes", "--allow-outage", rc=1)
        # The service is down on all nodes, so the run must not wait for its timeout.
        assert "nova-api does not start on " in output
        assert "has been undone" in output
        assert "0\n" not in pids(machines, "nova-api").values()
        machines.deploy(guide_topology())
        assert_clean(machines)

    def test_a_failed_start_is_retried_but_a_sick_member_stays_out(self, machines: Machines) -> None:
        lab = machines.lab

        def cut_off() -> None:
            # The lock holds up all commits until the sentinels cut the member off, which ends the session.
            lock = f"LOCK TABLES {READINESS_TABLE} READ; DO SLEEP(120)"
            assert lab.exec("n3", ["mariadb", "-e", lock], timeout=150, check=False).rc
            wait_for_exit_reason(lab, "Stopped as sick")

        def end_ban() -> None:
            lab.exec("n1", ["quorate-recover", "galera", "--cleanup"], timeout=330)

        # A first ban would end during the deployment, after 60 s. Three relapses double it to 480 s.
        cut_off()
        for _ in range(3):
            end_ban()
            lab.wait_healthy(300)
            assert wait_for_closed_decisions(lab, 300)
            cut_off()
        lab.exec("n1", ["systemctl", "mask", "--now", "nova-api"])
        wait_until("a start fails", lambda: any("nova-api_start" in str(failure) for failure in lab.health().failures))
        lab.exec("n1", ["systemctl", "unmask", "nova-api"])

        machines.describe(guide_topology().replace("{options: {", "{options: {batch-limit: 77, "))
        output = machines.run("deploy", "--yes", "--timeout=120", rc=1)
        assert "Stopped as sick" in output
        assert pids(machines, "nova-api")["n1"] != "0\n"
        assert pids(machines, "mariadb")["n3"] == "0\n"

        end_ban()
        machines.deploy(guide_topology())
        assert_clean(machines)

    def test_a_change_that_breaks_the_fence_device_is_not_loaded(self, machines: Machines) -> None:
        machines.describe(guide_topology().replace("/root/fencing.secret", "/root/missing"))
        assert "power does not work from n1: " in machines.run("deploy", "--yes", rc=1)
        assert "/root/missing" not in machines.lab.cib()
        machines.deploy(guide_topology())
        assert_clean(machines)

    def test_disabled_fencing_is_reported_and_corrected(self, machines: Machines) -> None:
        machines.lab.exec("n1", ["crm_attribute", "--name", "stonith-enabled", "--update", "false"])
        status = machines.lab.exec("n1", ["quorate-status", "--timeout=60"], timeout=90, check=False)
        assert status.rc == 1, status.out
        assert "Fencing is disabled" in status.out, status.out
        machines.run("deploy", "--yes")
        assert_clean(machines)

    def test_the_cloud_serves_after_a_move_of_its_front_end_is_killed(self, machines: Machines) -> None:
        def list_servers(client: ApiClient, address: str) -> None:
            # No cache has the new token, so Nova must ask Keystone. HAProxy may skip an instance, so ask each one.
            for node in THREE:
                with client.connect() as cloud:
                    assert cloud.compute.get_endpoint().startswith(f"https://{address}:8774/")
                    direct = cloud.compute.get(f"https://{machines.lab.address(node)}:8774/v2.1/servers")
                    assert direct.json() == {"servers": []}
                    assert list(cloud.compute.servers()) == []

        old = f"{NETWORK}10"
        new = f"{NETWORK}20"
        old_client = ApiClient(machines.site / "clouds.yaml")
        list_servers(old_client, old)
        machines.describe(guide_topology().replace("keystone: 5000", "keystone: 5050").replace(f"{old}/", f"{new}/"))
        assert "moves the front end" in machines.run("deploy", "--yes", rc=2)
        with machines.start("deploy", "--yes", "--allow-outage") as process:
            assert process.stdout
            for line in process.stdout:
                print(line, end="", flush=True)
                if re.search("done +Move the endpoints", line):
                    process.kill()
                    break
        assert process.returncode == -9
        assert f"https://{new}:5050/v3" in (machines.site / "clouds.yaml").read_text()
        new_client = ApiClient(machines.site / "clouds.yaml")
        list_servers(old_client, new)
        list_servers(new_client, new)

        with under_load(new_client):
            assert f"\n  https://{new}:5050/v3" in machines.run("deploy", "--yes", "--allow-outage")
        list_servers(new_client, new)
        addresses = [word for node in THREE for word in machines.lab.exec(node, ["hostname", "-I"]).out.split()]
        assert addresses.count(old) == 0
        assert addresses.count(new) == 1
        assert_clean(machines)

    def test_the_front_end_moves_back(self, machines: Machines) -> None:
        machines.describe(guide_topology())
        assert f"\n  https://{NETWORK}10:5000/v3" in machines.run("deploy", "--yes", "--allow-outage")
        assert_clean(machines)

    def test_an_api_that_fails_on_every_node_is_repaired(self, machines: Machines) -> None:
        for node in THREE:
            machines.lab.exec(node, ["sed", "-i", "/^auth_url/s/:5000/:5999/", "/etc/nova/nova.conf.d/60-quorate.conf"])
        machines.lab.exec("n1", ["crm_resource", "--restart", "--resource", "nova-api-clone"], timeout=600)
        assert (
            "no usable instance of nova-api"
            in machines.lab.exec("n1", ["quorate-status", "--timeout=60"], timeout=90, check=False).out
        )
        machines.run("deploy", "--yes")
        assert_clean(machines)


class TestChanges(DeployedCloud):
    def test_a_galera_setting_restarts_only_galera(self, machines: Machines, client: ApiClient) -> None:
        others = [pids(machines, unit) for unit in ("rabbitmq-server", "keystone", "nova-api", "haproxy")]
        with under_load(client):
            machines.deploy(guide_topology("table_open_cache: 1234"))
        assert [sql(machines, node, "SELECT @@table_open_cache") for node in THREE] == ["1234"] * 3
        assert [pids(machines, unit) for unit in ("rabbitmq-server", "keystone", "nova-api", "haproxy")] == others
        assert_clean(machines)

    def test_a_bad_setting_halts_at_the_first_node(self, machines: Machines, client: ApiClient) -> None:
        before = pids(machines, "mariadb")
        with under_load(client):
            machines.describe(guide_topology("table_open_cache: 1234, no_such_option: 1"))
            assert re.search(r"galera does not start on n3: .*no.such.option", machines.run("deploy", "--yes", rc=1))
            assert [pids(machines, "mariadb")[node] == before[node] for node in THREE] == [True, True, False]
            machines.deploy(guide_topology("table_open_cache: 1234"))
        assert [pids(machines, "mariadb")[node] == before[node] for node in THREE] == [True, True, False]
        assert_clean(machines)

    def test_a_change_that_needs_an_outage_is_refused(self, machines: Machines) -> None:
        good = guide_topology("table_open_cache: 1234")
        machines.describe(good.replace("config: {", "config: {corosync: {crypto_cipher: aes128}, "))
        assert "--allow-outage" in machines.run("deploy", "--yes", rc=2)
        machines.describe(good)
        assert_clean(machines)

    def test_a_parameter_changes_on_one_node_at_a_time(self, machines: Machines, client: ApiClient) -> None:
        deployed = (machines.directory / "topology.yaml").read_text()
        galera = "  galera: {parameters: {options: --table-definition-cache=567}}"
        with under_load(client):
            machines.deploy(deployed.replace("  galera: {}", galera))
        for node in THREE:
            assert sql(machines, node, "SELECT @@table_definition_cache") == "567"
        assert_clean(machines)

    def test_a_bad_parameter_is_undone(self, machines: Machines, client: ApiClient) -> None:
        good = (machines.directory / "topology.yaml").read_text()
        before = pids(machines, "keystone")
        with under_load(client):
            machines.describe(good.replace("  keystone: {}", "  keystone: {parameters: {probe_path: /helthcheck}}"))
            output = machines.run("deploy", "--yes", rc=1)
            assert "probe_path does not fit the service" in output
            assert "has been undone" in output
            assert "helthcheck" not in machines.lab.exec("n1", ["cibadmin", "--query", "--scope", "resources"]).out
            machines.deploy(good)
        assert pids(machines, "keystone") == before
        assert_clean(machines)

    def test_each_kind_of_secret_is_rotated(self, machines: Machines, client: ApiClient) -> None:
        cloud = client.connect()
        old = {file: file.read_bytes() for file in machines.site.glob("secrets/*-tls/*")}
        old |= {file: file.read_bytes() for file in machines.site.glob("secrets/nova-*-password")}
        token = cloud.auth_token
        primary = max(int(file.name) for file in machines.site.glob("secrets/fernet-keys/*"))
        rotate = ["keystone-manage", "fernet_rotate", "--keystone-user", "keystone", "--keystone-group", "keystone"]
        with under_load(client):
            machines.lab.exec("n2", rotate)
            machines.run("deploy", "--yes")
            for _ in range(3):
                machines.run("rotate", "fernet-keys", "--yes")
            machines.run("rotate", "passwords", "certificates", "--yes")
        assert cloud.identity.get("/auth/tokens", headers={"X-Subject-Token": token}).status_code == 200
        kept = {file.name for file, content in old.items() if file.read_bytes() == content}
        assert kept == {"ca.pem", "ca-key.pem"}
        name = f"fernet-keys/{primary + 4}"
        installed = {machines.lab.exec(node, ["cat", f"/etc/keystone/{name}"]).out for node in THREE}
        assert installed == {(machines.site / "secrets" / name).read_text()}
        assert sql(machines, "n1", "SELECT user FROM mysql.user WHERE user LIKE 'nova%'") == "nova_2"
        assert_clean(machines)

    def test_a_service_is_added(self, machines: Machines, client: ApiClient) -> None:
        others = [pids(machines, unit) for unit in ("mariadb", "rabbitmq-server", "keystone", "haproxy")]
        deployed = (machines.directory / "topology.yaml").read_text()
        machines.describe(deployed.replace("services:\n", "services:\n  placement: {}\n"))
        with under_load(client):
            output = machines.run("deploy", "--yes")
        assert "Install on n1, n2, n3: placement-api." in output
        assert client.connect().placement.post("/resource_providers", json={"name": "compute1"}).ok
        assert sql(machines, "n3", "SELECT name FROM placement.resource_providers") == "compute1"
        assert "admin/hypervisors" in horizon_panels(machines)
        assert [pids(machines, unit) for unit in ("mariadb", "rabbitmq-server", "keystone", "haproxy")] == others
        assert_clean(machines)

    def test_tls_is_switched_off_and_on_in_one_outage_each(self, machines: Machines) -> None:
        guide = (machines.directory / "topology.yaml").read_text()
        for mode, scheme, required in (("sst", "http", ""), ("services", "https", "ANY")):
            machines.describe(f"{guide}tls: {mode}\n")
            assert "TLS is switched on or off" in machines.run("deploy", "--yes", rc=2)
            assert f"\n  {scheme}://{NETWORK}10:8774/v2.1" in machines.run("deploy", "--yes", "--allow-outage")
            assert sql(machines, "n1", "SELECT ssl_type FROM mysql.user WHERE user LIKE 'nova%'") == required
            assert list(ApiClient(machines.site / "clouds.yaml").connect().compute.servers()) == []
            assert_clean(machines)


class TestMachines(DeployedCloud):
    def test_a_dead_node_is_replaced(self, machines: Machines, client: ApiClient) -> None:
        with under_load(client):
            machines.lab.power.off("n1")
            # The fencing reboots it, which a dead machine would not survive.
            machines.lab.wait_for(lambda: ["not fenced"] * ("n1" not in machines.lab.running()), 120)
            machines.install("n1")
            machines.run("deploy", "--yes")
        assert_clean(machines)

    def test_all_nodes_are_rebooted(self, machines: Machines, client: ApiClient) -> None:
        before = boots(machines, THREE)
        with under_load(client):
            machines.run("restart", "--machines", "--yes")
        assert changed(before, boots(machines, THREE)) == THREE

    @pytest.mark.parametrize("node", THREE)
    def test_clients_work_while_any_service_is_stopped(self, machines: Machines, client: ApiClient, node: str) -> None:
        lab = machines.lab

        def runs(clone: str) -> bool:
            return any((each.clone, each.node) == (clone, node) for each in lab.health().instances)

        # HAProxy is stopped last, so that the node has the floating address until then.
        lab.exec(node, ["crm_resource", "--move", "--resource", "vip-public", "--node", node], check=False)
        lab.settle()
        lab.exec(node, ["crm_resource", "--clear", "--resource", "vip-public"])
        with under_load(client):
            # The back ends stop before the APIs that use them. To save time, they all start again together.
            others = sorted(lab.clones().keys() - {"haproxy-clone"}, key=lambda clone: (clone not in BACK_ENDS, clone))
            for clones in (others, ["haproxy-clone"]):
                for clone in clones:
                    lab.exec(node, ["crm_resource", "--ban", "--resource", clone, "--node", node])
                    lab.wait_for(lambda clone=clone: [f"{clone} runs"] * runs(clone), 180)  # type: ignore[misc]
                    client.wait_for_successes(6)
                for clone in clones:
                    lab.exec(node, ["crm_resource", "--clear", "--resource", clone])
                lab.wait_healthy(300)


class TestMembership:
    """These machines have no package yet, and get only the database and the broker."""

    @pytest.fixture(scope="class")
    @classmethod
    def machines(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
        with stock_machines(FIVE, RELEASE, tmp_path_factory.mktemp("workstation"), minimal=True) as started:
            yield started

    @staticmethod
    def topology(names: Sequence[str]) -> str:
        services = "services: {galera: {}, sentinel: {}, rabbitmq: {parameters: {credentials_file: /etc/quorate/mq}}}"
        return f"{SHARED_HOST}{node_list(names)}{FENCING}tls: sst\nfrontend: {{kind: local}}\n{services}\n{settings()}"

    @staticmethod
    def clients(machines: Machines, names: Sequence[str]) -> tuple[SqlClient, QueueClient]:
        password = (machines.site / "secrets/amqp-password").read_text()
        addresses = [machines.lab.address(node) for node in names]
        return SqlClient(addresses, "shop", password), QueueClient(addresses, "openstack", password)

    def assert_members(self, machines: Machines, queue: str, names: Sequence[str]) -> None:
        def run(*argv: str) -> str:
            return machines.lab.exec("n1", argv).out

        assert sql(machines, "n1", "SHOW STATUS LIKE 'wsrep_cluster_size'").endswith(f"\t{len(names)}")
        assert sql(machines, "n1", "SELECT COUNT(*) FROM mysql.user WHERE user LIKE '%haproxy%'") == str(len(names))
        assert re.findall(r"Expected votes: +(\d+)", run("corosync-quorumtool", "-s")) == [str(len(names))]
        assert sorted(each.name for each in machines.lab.health().nodes) == list(names)
        # A node that a controller still knows would return to the CIB when the next one joins.
        for node in names:
            cached = machines.lab.exec(node, ["crm_node", "--list"]).out.splitlines()
            assert sorted(line.split()[1] for line in cached) == list(names)
        servers = run("sh", "-c", "echo 'show stat' | socat - UNIX-CONNECT:/run/haproxy/admin.sock")
        assert re.findall(r"^galera,(n\d),", servers, re.MULTILINE) == list(names)
        queues = json.loads(run("rabbitmqctl", "-q", "list_queues", "name", "members", "--formatter", "json"))
        assert [sorted(each["members"]) for each in queues if each["name"] == queue] == [[f"rabbit@{n}" for n in names]]
        assert_clean(machines)

    def test_a_fence_device_that_does_not_work_halts_the_first_deployment(self, machines: Machines) -> None:
        machines.describe(self.topology(THREE).replace("/root/fencing.secret", "/root/missing"))
        assert "power does not work from n1: " in machines.run("deploy", "--yes", rc=1)
        assert machines.lab.exec("n1", ["pidof", "corosync"], check=False).rc == 1

    def test_the_cluster_grows_to_five_nodes_and_shrinks_again(self, machines: Machines) -> None:
        began = time.monotonic()
        machines.deploy(self.topology(THREE))
        print(f"the first deployment took {time.monotonic() - began:.0f} s")
        password = (machines.site / "secrets/amqp-password").read_text()
        account = f"CREATE DATABASE shop; CREATE USER shop IDENTIFIED BY '{password}'; GRANT ALL ON shop.* TO shop"
        sql(machines, "n1", account)
        database, queue = self.clients(machines, THREE)
        with under_load(database, queue):
            machines.deploy(self.topology(FIVE))
            self.assert_members(machines, queue.name, FIVE)
            machines.describe(self.topology(ODD))
            assert "omits n2, n4" in machines.run("deploy", "--yes", rc=2)
            machines.run("deploy", "--yes", "--remove-node", "n2", "--remove-node", "n4")
            self.assert_members(machines, queue.name, ODD)

    def test_one_service_is_restarted(self, machines: Machines) -> None:
        databases, brokers = (pids(machines, unit, ODD) for unit in ("mariadb", "rabbitmq-server"))
        with under_load(*self.clients(machines, ODD)):
            machines.run("restart", "rabbitmq", "--yes")
        assert changed(brokers, pids(machines, "rabbitmq-server", ODD)) == ODD
        assert changed(databases, pids(machines, "mariadb", ODD)) == ()

    def test_a_machine_is_upgraded(self, machines: Machines) -> None:
        def run(*argv: str) -> str:
            return machines.lab.exec("n3", argv).out

        # dpkg's record of an older version gives apt something to upgrade.
        run("sed", "-i", "/^Package: haproxy$/,/^$/s/^Version: .*/&~/", "/var/lib/dpkg/status")
        before = boots(machines, ODD)
        with under_load(*self.clients(machines, ODD)):
            machines.run("restart", "--machines", "--upgrade", "--node", "n3", "--yes")
        assert changed(before, boots(machines, ODD)) == ("n3",)
        assert not run("dpkg-query", "-W", "-f", "${Version}", "haproxy").endswith("~")
        assert run("systemctl", "show", "-P", "UnitFileState", "haproxy") == "disabled\n"
        assert "The cluster matches the topology." in machines.run("deploy", "--dry-run")

    def test_an_allowed_outage_loses_nothing(self, machines: Machines) -> None:
        machines.describe(self.topology(ODD).replace("config: {", "config: {corosync: {crypto_cipher: aes128}, "))
        with under_load(*self.clients(machines, ODD), max_gap=600):
            assert "on all nodes at once. [interrupts clients]" in machines.run("deploy", "--yes", "--allow-outage")
        for node in ODD:
            assert "aes128" in machines.lab.exec(node, ["corosync-cmapctl", "-g", "totem.crypto_cipher"]).out
        assert_clean(machines)

    def test_two_brokers_restart_only_with_an_outage(self, machines: Machines) -> None:
        two = (machines.directory / "topology.yaml").read_text().replace(node_list(ODD), node_list(ODD[:2]))
        machines.describe(two)
        removal = ("deploy", "--yes", "--remove-node", ODD[2])
        assert "outage of rabbitmq, because one of two brokers" in machines.run(*removal, rc=2)
        assert f"omits {ODD[2]}" in machines.run("restart", "rabbitmq", "--yes", rc=2)
        # The earlier tests have left their quorum queues.
        machines.describe(two.replace("credentials_file:", "partition_handling: autoheal, credentials_file:"))
        assert "quorum queues and streams need both" in machines.run(*removal, rc=2)
