"""An operator's slips and hostile nodes, through the command line."""

from __future__ import annotations

import io
import json
import os
import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest
from cryptography.fernet import Fernet
from rich.console import Console

from quorate.admin.workstation.deploy.cluster import baseline
from quorate.admin.workstation.progress import ConsoleProgress
from quorate.cib.canonical.normalize import normalize
from quorate.cli.main import main
from quorate.lib.system.host import Result
from tests.support.deploy.machines import COROSYNC, OLDER_VERSION, READS, Machine
from tests.support.deploy.workstation import Snapshot, Workstation, described, with_parameter

THREE = ["n1", "n2", "n3"]
GALERA_SETTING = described(config="{galera: {table_open_cache: 1234}}")
every_command = pytest.mark.parametrize(
    "command", ["deploy", "rotate fernet-keys", "rotate passwords", "restart keystone", "restart --machines"]
)


def as_if_installed_by_hand(workstation: Workstation) -> None:
    (workstation.site / "revision.json").unlink()
    (workstation.site / ".gitignore").unlink()
    for node in THREE:
        workstation.machines[node].record = ""


def changed_files(workstation: Workstation, before: Snapshot, node: str) -> set[str]:
    return {path for path, _ in workstation.machines[node].files.items() ^ before.state.machines[node].files.items()}


class TestIdentity:
    @every_command
    def test_checkout_from_before_a_growth(self, command: str, three: Snapshot, five: Snapshot, tmp_path: Path) -> None:
        assert "is out of date" in Workstation(tmp_path, Snapshot(five.state, three.site)).refusal(command)

    @every_command
    def test_topology_that_omits_dead_members(self, command: str, five: Snapshot, tmp_path: Path) -> None:
        workstation = Workstation(tmp_path, five)
        del workstation.machines.state.machines["n4"], workstation.machines.state.machines["n5"]
        assert "omits n4, n5" in workstation.refusal(command)

    @every_command
    def test_site_of_another_cluster(self, command: str, workstation: Workstation) -> None:
        (workstation.site / "secrets/corosync-authkey").write_bytes(os.urandom(256))
        assert "--site" in workstation.refusal(command)
        assert "--site" in workstation.refusal(f"{command} --site missing")

    @every_command
    def test_older_agents(self, command: str, workstation: Workstation) -> None:
        workstation.machines["n2"].version = "99.0.0"
        assert "n2 has quorate-agents 99.0.0" in workstation.refusal(command)

    @every_command
    def test_cluster_from_version_0_3(self, command: str, workstation: Workstation) -> None:
        workstation.machines["n2"].version = "0.3.0"
        assert "First deploy with Quorate 0.4.0" in workstation.refusal(command)

    @pytest.mark.parametrize("command", ["restart keystone", "restart --machines"])
    def test_topology_with_another_cluster_name(self, command: str, workstation: Workstation) -> None:
        message = workstation.refusal(command, described(cluster="{name: staging}"))
        assert "describes the cluster 'staging', but n1 belongs to 'quorate'" in message

    def test_older_build_of_the_same_version(self, workstation: Workstation) -> None:
        workstation.machines["n2"].agents = "f" * 64
        # A file that someone has edited on a node is no later build, and must not stop the timer.
        for _ in range(2):
            workstation.run("rotate fernet-keys --yes")
        path = workstation.site / "revision.json"
        record = json.loads(path.read_text())
        path.write_text(json.dumps(record | {"agents": [*record["agents"], "f" * 64]}))
        assert "n2 has a later build" in workstation.refusal("deploy")
        workstation.run("deploy --yes --allow-downgrade")
        assert "matches" in workstation.run("deploy --dry-run")

    @every_command
    def test_mixed_releases(self, command: str, workstation: Workstation) -> None:
        workstation.machines.state.machines["n3"] = Machine(system="debian 13")
        assert "n3 runs Debian 13" in workstation.refusal(command)

    @every_command
    def test_lock_of_another_run(self, command: str, workstation: Workstation) -> None:
        workstation.machines["n2"].lock = "process 7 on laptop"
        assert "process 7 on laptop" in workstation.refusal(command, code=1)
        workstation.run(f"{command} --dry-run")

    @pytest.mark.parametrize("has_record", [True, False])
    def test_second_cluster_in_the_same_site(self, workstation: Workstation, has_record: bool) -> None:
        if not has_record:
            as_if_installed_by_hand(workstation)
        before = workstation.snapshot()
        assert "belongs to another cluster" in workstation.refusal("deploy", described((4, 5, 6)))
        with pytest.raises(SystemExit, match="2"):
            main(["config", "render", str(workstation.directory / "topology.yaml"), "-o", str(workstation.site)])
        assert workstation.snapshot() == before

    def test_unused_machines_with_the_same_addresses(self, three: Snapshot, unused: Snapshot, tmp_path: Path) -> None:
        workstation = Workstation(tmp_path, Snapshot(unused.state, three.site))
        assert "belongs to another cluster" in workstation.refusal("deploy")
        workstation.run("deploy --yes --adopt")
        earlier_cluster = Workstation(tmp_path, Snapshot(three.state, workstation.snapshot().site))
        assert "belongs to the site" in earlier_cluster.refusal("rotate fernet-keys")

    def test_change_while_the_plan_waits(self, workstation: Workstation, monkeypatch: pytest.MonkeyPatch) -> None:
        newer = json.dumps(json.loads(workstation.machines["n1"].record) | {"revision_id": "0" * 12})

        class Terminal(io.StringIO):
            def isatty(self) -> bool:
                return True

            def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
                workstation.machines["n1"].record = newer
                return "yes\n"

        monkeypatch.setattr("sys.stdin", Terminal())
        assert "since the plan was made" in workstation.run("deploy", GALERA_SETTING, code=2)

    def test_two_copies_with_the_same_revision(self, workstation: Workstation, three: Snapshot, tmp_path: Path) -> None:
        workstation.run("rotate fernet-keys --yes")
        first = workstation.snapshot()
        second = Workstation(tmp_path, three)
        second.run("rotate fernet-keys --yes")
        second.restore_site(first)
        assert "is out of date" in second.refusal("deploy")

    def test_backup_is_adopted_and_gets_the_keys_in_use(self, workstation: Workstation, three: Snapshot) -> None:
        for _ in range(2):
            workstation.run("rotate fernet-keys --yes")
        lost = workstation.snapshot()
        workstation.restore_site(three)
        workstation.run("deploy --yes --adopt")
        assert workstation.snapshot().site["secrets/fernet-keys/3"] == lost.site["secrets/fernet-keys/3"]
        assert not changed_files(workstation, lost, "n1")
        workstation.restore_site(lost)
        assert "is out of date" in workstation.refusal("deploy")

    def test_backup_with_old_passwords_is_not_adopted(self, workstation: Workstation, three: Snapshot) -> None:
        workstation.run("rotate passwords --yes")
        workstation.restore_site(three)
        assert "another password" in workstation.refusal("deploy --adopt", code=1)

    @pytest.mark.parametrize("command", ["deploy", "rotate fernet-keys"])
    def test_cluster_without_records_is_adopted(self, command: str, workstation: Workstation) -> None:
        as_if_installed_by_hand(workstation)
        copy = workstation.snapshot()
        workstation.run(f"{command} --yes")
        assert workstation.machines.events == []
        assert "matches" in workstation.run("deploy --dry-run")
        workstation.restore_site(copy)
        assert "is out of date" in workstation.refusal("deploy")

    def test_cluster_that_never_had_a_site_can_be_restarted(self, workstation: Workstation) -> None:
        as_if_installed_by_hand(workstation)
        shutil.rmtree(workstation.site)
        workstation.run("restart keystone --node n2 --yes")
        assert workstation.machines.events == ["stop keystone n2", "start keystone n2"]
        assert not workstation.site.exists()

    def test_node_to_remove_must_be_a_member(self, five: Snapshot, tmp_path: Path) -> None:
        workstation = Workstation(tmp_path, five)
        four = described(range(1, 5))
        assert "first delete" in workstation.refusal("deploy --remove-node n4", four)
        assert "no node 'n6'" in workstation.refusal("deploy --remove-node n5 --remove-node n6", four)
        del workstation.machines["n5"].files["/etc/corosync/authkey"]
        assert "another machine" in workstation.refusal("deploy --remove-node n5", four)


class TestScope:
    def test_fernet_rotation_changes_only_the_keys(self, workstation: Workstation, three: Snapshot) -> None:
        machines = workstation.machines
        machines["n1"].agents = "0" * 64
        machines["n1"].version = OLDER_VERSION
        machines["n3"].pacemaker = False
        machines.schedule()
        machines.events.clear()
        # Not even a site that cannot be rendered stops the timer.
        (workstation.site / "secrets/galera-tls/n1.crt").write_text("expired")
        workstation.run("rotate fernet-keys --yes", described(services="{galera: {}, keystone: {}}"))
        for node in THREE:
            assert changed_files(workstation, three, node) == {f"/etc/keystone/fernet-keys/{index}" for index in "02"}
        assert machines.events == []
        assert machines.state.cib == three.state.cib
        assert machines["n1"].version == OLDER_VERSION

    def test_weekly_rotations_keep_three_keys(self, workstation: Workstation) -> None:
        for _ in range(4):
            for path in workstation.site.glob("secrets/fernet-keys/*"):
                os.utime(path, (0, 0))
            workstation.run("rotate fernet-keys --yes")
        assert workstation.machines["n1"].keys("fernet-keys").keys() == {"0", "4", "5"}
        assert not (workstation.site / "replaced-secrets").exists()

    def test_key_ages_only_once_the_last_node_has_stopped_using_it(self, workstation: Workstation) -> None:
        machines = workstation.machines
        machines.intercept = lambda node, words: Result(1, "", "full") if (node, words[0]) == ("n1", "sh") else None
        workstation.run("rotate fernet-keys --yes", code=1)
        for path in workstation.site.glob("secrets/fernet-keys/*"):
            os.utime(path, (0, 0))
        machines.intercept = lambda node, words: None
        assert "Finish the last rotation" in workstation.run("rotate fernet-keys --yes")
        workstation.run("rotate fernet-keys --yes")
        assert machines["n1"].keys("fernet-keys").keys() == {"0", "1", "2", "3"}

    @pytest.mark.parametrize("kind", ["passwords", "certificates"])
    def test_rotation_leaves_other_files_alone(self, kind: str, workstation: Workstation) -> None:
        workstation.run(f"rotate {kind} --yes", GALERA_SETTING)
        assert workstation.machines.events
        assert b"table_open_cache" not in workstation.machines["n1"].read("/etc/mysql/")

    def test_rotation_drops_no_name_from_a_certificate(self, unused: Snapshot, tmp_path: Path) -> None:
        workstation = Workstation(tmp_path, unused)
        frontend = "{kind: virtual-ip, addresses: {public: 192.0.2.10/24}, names: [api.example.com]}"
        workstation.run("deploy --yes", described(tls="all", frontend=frontend))
        assert "lacks a name" in workstation.refusal("rotate certificates", described(tls="all"))

    def test_rotation_refuses_a_file_with_another_difference(self, workstation: Workstation) -> None:
        topology = described(config="{openstack: {keystone: {DEFAULT: {debug: true}}}}")
        assert "applies no other change" in workstation.refusal("rotate passwords", topology)

    @pytest.mark.parametrize("command", ["rotate passwords", "restart keystone", "restart --machines --node n1"])
    def test_stopped_node_is_not_started(self, command: str, workstation: Workstation) -> None:
        workstation.machines["n2"].pacemaker = False
        workstation.machines.schedule()
        assert "Pacemaker is stopped on n2" in workstation.refusal(command)

    @pytest.mark.parametrize("is_running", [True, False])
    def test_marker_does_not_make_a_used_node_new(self, workstation: Workstation, is_running: bool) -> None:
        for node in THREE:
            workstation.machines[node].markers = {"prepare", "run"}
            workstation.machines[node].pacemaker = is_running
        assert "standalone" not in workstation.run("deploy --yes")
        assert not workstation.machines["n1"].markers

    @pytest.mark.parametrize(
        ("command", "name"), [("deploy", "credential-keys"), ("rotate fernet-keys", "fernet-keys")]
    )
    def test_keys_of_one_node_replace_nothing(self, command: str, name: str, workstation: Workstation) -> None:
        files = workstation.machines["n2"].files
        del files[f"/etc/keystone/{name}/1"]
        files |= {f"/etc/keystone/{name}/{index}": (Fernet.generate_key(), "keystone keystone 600") for index in "07"}
        assert f"{name} on n2" in workstation.refusal(command)

    def test_git_sees_no_secret(self, workstation: Workstation) -> None:
        as_if_installed_by_hand(workstation)
        (workstation.site / ".gitignore").write_text("*.bak")
        for name in ("notes.txt", "notes.bak", ".clouds.yaml.x1y2"):
            (workstation.site / name).write_text("text")
        workstation.run("rotate passwords --yes")
        command = "git init --quiet && git add site && git ls-files"
        listed = subprocess.check_output(["sh", "-c", command], cwd=workstation.directory, text=True)
        assert listed.split() == ["site/.gitignore", "site/notes.txt"]


class TestBadChanges:
    def require_as_before(self, workstation: Workstation, before: Snapshot) -> None:
        machines = workstation.machines
        assert normalize(machines.state.cib) == normalize(before.state.cib)
        for node in THREE:
            assert not changed_files(workstation, before, node)
            assert machines[node].corosync == machines[node].read(COROSYNC)
            for service, directory in READS.items():
                assert node in machines.serving(service)
                assert machines[node].processes[service].settings == machines[node].read(directory)
        workstation.run("deploy --yes")

    def test_file_that_its_checker_rejects(self, workstation: Workstation) -> None:
        workstation.machines["n1"].packages.remove("rsync")
        workstation.machines["n2"].packages = workstation.machines["n3"].packages = workstation.machines["n1"].packages
        assert "corosync rejects" in workstation.refusal("deploy", described(config="{corosync: {token: 3s}}"), code=1)

    def test_mistyped_parameter_is_undone(self, workstation: Workstation, three: Snapshot) -> None:
        output = workstation.run("deploy --yes", with_parameter("keystone", "probe_path: /helthcheck"), code=1)
        assert re.search(r"probe_path.*\nThe change of the CIB has been undone", output)
        assert workstation.machines.events == []
        assert workstation.machines.state.now - three.state.now < baseline.TIMEOUT
        self.require_as_before(workstation, three)

    def test_harmful_reload_of_corosync_is_undone(self, workstation: Workstation, three: Snapshot) -> None:
        assert "has been undone" in workstation.run("deploy --yes", described(config="{corosync: {token: 31}}"), code=1)
        self.require_as_before(workstation, three)

    def test_undo_does_not_depend_on_a_fenced_node(self, workstation: Workstation, three: Snapshot) -> None:
        machines = workstation.machines

        def fence() -> None:
            if not machines.is_online("n1"):
                machines.state.machines.pop("n3", None)

        machines.after_command = fence
        output = workstation.run("deploy --yes --timeout 30", described(config="{corosync: {token: 31}}"), code=1)
        assert "n3 to get its files back" in output
        assert machines["n1"].corosync == machines["n2"].corosync == three.state.machines["n1"].corosync

    def test_step_that_cannot_be_checked_is_not_taken(self, workstation: Workstation, three: Snapshot) -> None:
        workstation.machines.intercept = lambda node, words: Result(1, "", "busy") if "--observe" in words else None
        workstation.run("deploy --yes", with_parameter("keystone", "probe_path: /helthcheck"), code=1)
        assert workstation.machines.state.cib == three.state.cib

    def test_harmful_reload_of_haproxy_is_undone_at_one_node(self, workstation: Workstation, three: Snapshot) -> None:
        workstation.run("deploy --yes", described(config="{haproxy: {maxconnrate: 1}}"), code=1)
        assert workstation.machines.events == ["reload haproxy n3"] * 2
        self.require_as_before(workstation, three)

    @pytest.mark.parametrize(
        "topology",
        [
            with_parameter("galera", "datadir: /srv/broken"),
            described(config="{corosync: {crypto_cipher: aes128}, galera: {broken: 1}}"),
            with_parameter("galera", "datadir: /srv/db") + "config: {haproxy: {maxconnrate: 1}}",
        ],
        ids=["parameter", "files", "proxy"],
    )
    def test_outage_without_an_end_is_undone(self, topology: str, workstation: Workstation, three: Snapshot) -> None:
        assert "--allow-outage" in workstation.run("deploy --yes", topology, code=2)
        assert "has been undone" in workstation.run("deploy --yes --allow-outage", topology, code=1)
        self.require_as_before(workstation, three)

    def test_bad_setting_stops_at_one_node_however_often_it_is_deployed(self, workstation: Workstation) -> None:
        for _ in range(2):
            output = workstation.run("deploy --yes", described(config="{galera: {broken: 1}}"), code=1)
            assert "galera does not start on n3" in output
        workstation.run("deploy --yes")
        assert workstation.machines.events == ["stop galera n3", "start galera n3"]

    def test_start_that_fails_only_once_is_no_bad_change(self, workstation: Workstation) -> None:
        machines = workstation.machines

        def fail_once(node: str, words: Sequence[str]) -> Result | None:
            if words[0] != "crm_mon" or machines.events[-1:] != ["start galera n3"]:
                return None
            machines.events.append("fail galera n3")
            del machines["n3"].processes["galera"]
            machines["n3"].failed.add("galera")
            status = machines._crm_mon(node, [], "").replace('fail-count="3"', 'fail-count="1"')
            machines["n3"].failed.clear()
            machines.intercept = lambda node, words: None
            return Result(0, status, "")

        machines.intercept = fail_once
        workstation.run("restart galera --yes")
        assert "fail galera n3" in machines.events

    def test_no_instance_stops_while_a_peer_is_not_ready(self, workstation: Workstation) -> None:
        workstation.machines["n1"].processes["galera"].ready_at = float("inf")
        assert "galera on n1" in workstation.run("deploy --yes --timeout 3", GALERA_SETTING, code=1)
        assert workstation.machines.events == []

    @pytest.mark.parametrize("is_repair", [True, False])
    def test_agents_that_give_no_status_can_be_replaced(self, workstation: Workstation, is_repair: bool) -> None:
        machines = workstation.machines

        def crash(node: str, words: Sequence[str]) -> Result | None:
            works = is_repair and machines[node].version != OLDER_VERSION
            return Result(1, "", "ImportError") if "--observe" in words and not works else None

        for node in THREE:
            machines[node].agents = "0" * 64
            machines[node].version = OLDER_VERSION
        machines.intercept = crash
        for _ in range(2):
            workstation.run("deploy --yes", code=0 if is_repair else 1)
        assert [node for node in THREE if machines[node].version != OLDER_VERSION] == (THREE if is_repair else ["n3"])

    def test_broken_agents_stop_at_one_node(self, workstation: Workstation) -> None:
        def crash(node: str, words: Sequence[str]) -> Result | None:
            is_upgraded = workstation.machines[node].version != OLDER_VERSION
            return Result(1, "", "ImportError") if is_upgraded and "--observe" in words else None

        for node in THREE:
            workstation.machines[node].agents = "0" * 64
            workstation.machines[node].version = OLDER_VERSION
        workstation.machines.intercept = crash
        assert "ImportError" in workstation.run("deploy --yes --timeout 3", code=1)
        workstation.run("deploy --yes --timeout 3", code=1)
        assert [workstation.machines[node].version for node in ("n1", "n2")] == [OLDER_VERSION, OLDER_VERSION]

    @pytest.mark.parametrize("command", ["deploy", "rotate passwords", "restart keystone"])
    def test_standby_is_reported_at_once(self, command: str, workstation: Workstation, three: Snapshot) -> None:
        workstation.machines["n2"].standby = True
        workstation.machines.schedule()
        assert "n2 is in standby" in workstation.refusal(command)
        assert workstation.machines.state.now == three.state.now

    @pytest.mark.parametrize("command", ["deploy", "restart keystone"])
    @pytest.mark.parametrize("is_busy", [False, True])
    def test_timeout_bounds_waits(self, command: str, is_busy: bool, workstation: Workstation, three: Snapshot) -> None:
        workstation.machines["n1"].processes["keystone"].ready_at = float("inf")
        workstation.machines["n1"].is_busy = is_busy
        assert "waited 5 s" in workstation.run(f"{command} --yes --timeout 5", code=1)
        assert workstation.machines.state.now - three.state.now < 20


class TestHostileNodes:
    @every_command
    def test_host_that_a_node_names_is_not_contacted(self, command: str, workstation: Workstation) -> None:
        workstation.machines.set_members([*THREE, "prod7.example.com"])
        assert "omits prod7.example.com" in workstation.refusal(command)
        assert workstation.machines.contacted == set(THREE)

    def test_marker_is_never_a_path(self, workstation: Workstation) -> None:
        forged = {"/var/lib/mysql/ibdata1", "restart./../../x", "stop-everywhere.../x"}
        workstation.machines["n2"].markers = {"run", *forged}
        workstation.run("deploy --yes")
        assert workstation.machines["n2"].markers == forged

    def test_forged_revision_does_not_reach_the_site(self, workstation: Workstation) -> None:
        machine = workstation.machines["n2"]
        machine.record = json.dumps(json.loads(machine.record) | {"revision": 10**12})
        workstation.run("rotate fernet-keys --yes")
        assert json.loads((workstation.site / "revision.json").read_text())["revision"] == 2

    def test_one_changed_cookie_causes_no_outage(self, workstation: Workstation) -> None:
        workstation.machines["n2"].files["/var/lib/rabbitmq/.erlang.cookie"] = (b"other", "rabbitmq rabbitmq 400")
        workstation.run("deploy --yes")
        assert workstation.machines.events == ["stop rabbitmq n2", "start rabbitmq n2"]

    @pytest.mark.parametrize("forged", [b"ring0_addr: x';DROP/**/DATABASE/**/nova;--", b"ring0_addr: a name: ../../x"])
    def test_invalid_nodelist(self, forged: bytes, workstation: Workstation) -> None:
        workstation.machines["n2"].files[COROSYNC] = (b"node { %s }" % forged, "root root 644")
        assert "n2 has sent an invalid answer" in workstation.refusal("deploy", code=1)

    @pytest.mark.parametrize("script", ["survey", "adapt"])
    @pytest.mark.parametrize("answer", ["", "pending /etc/shadow", '["/etc/shadow"]', '{"\\u001b]52;c": 1}'])
    def test_answer_of_another_type(self, script: str, answer: str, workstation: Workstation) -> None:
        workstation.machines.intercept = lambda node, words: Result(0, answer, "") if words[0] == script else None
        message = workstation.refusal("deploy", code=1)
        assert "has sent an invalid answer" in message
        assert message.isprintable()

    def test_progress_passes_no_terminal_sequence_on(self) -> None:
        output = io.StringIO()
        attack = "\x1b]52;c;aWQK\x1b\\"
        progress = ConsoleProgress(Console(file=output, force_terminal=True, width=200, _environ={"TERM": "xterm"}))
        with progress.step(attack):
            progress.detail(attack)
            progress.note(attack)
        assert "]52;c" in output.getvalue()
        assert "\x1b]" not in output.getvalue()


def test_unused_machines_get_a_plan_only_if_they_have_no_data(unused: Snapshot, tmp_path: Path) -> None:
    workstation = Workstation(tmp_path, unused)
    assert "Install on n1, n2, n3: corosync, pacemaker" in workstation.run("deploy --dry-run")
    assert "add --yes" in workstation.run("deploy", code=2)
    assert workstation.snapshot() == unused
    assert "run `quorate deploy` first" in workstation.refusal("rotate passwords")
    workstation.machines["n2"].data = "/var/lib/mysql/shop"
    assert "/var/lib/mysql/shop" in workstation.refusal("deploy")
