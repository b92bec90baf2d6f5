"""Agents manage their own processes and sockets, and nothing that another account passes off as theirs."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.agents.openstack.apache.program import LOCK_DIR
from quorate.agents.registry import CLASSES, SERVICE_CLASSES, load
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import RealHost, Result
from quorate.lib.system.listeners import ListeningSocket
from quorate.lib.system.ownership import AT_SECURE, has_open_file_in, write_lock_holders
from quorate.lib.system.process import TAG
from tests.support.calling import Service, run_action
from tests.support.fake_host import HORIZON_SITE, HTTP_OK, FakeHost, FakeProcess

MYSQL = 103
RABBITMQ = 105
WWW = 33
NOBODY = 65534
PARAMETERS = {"peers": "n1=127.0.0.1", "datadir": "/data"}
SERVERS = {"galera": "mariadbd", "ndb-sql": "mysqld", "ndb-data": "ndbd", "ndb-mgmd": "ndb_mgmd"}


@pytest.fixture
def host() -> FakeHost:
    host = FakeHost()
    host.uids = {"mysql": MYSQL, "rabbitmq": RABBITMQ, "keystone": 106, "nova": 107}
    host.file_ids["/data"] = "data"
    host.files.put("/usr/bin/served", mode=0o755)
    host.on_spawn = lambda process: host.serve(("127.0.0.1", 8080), HTTP_OK)
    return host


def add(host: FakeHost, comm: str, uid: int, *, tag: str = "", cwd: str = "", session: int = 0) -> FakeProcess:
    process = host.add(comm, {TAG: tag} if tag else {}, session=session)
    process.uids = (uid, uid, uid, uid)
    host.file_ids[f"/proc/{process.pid}/cwd"] = cwd
    return process


def assert_all_ignored(name: str, host: FakeHost) -> None:
    assert run_action(load(name), host, "monitor", PARAMETERS, probe=True)[0] == NOT_RUNNING
    assert run_action(load(name), host, "stop", PARAMETERS)[0] == SUCCESS
    assert not any(process.signals for process in host.processes.values())


@pytest.mark.parametrize("name", CLASSES)
def test_forged_tags_are_ignored(host: FakeHost, name: str) -> None:
    add(host, "\rUid:\t0 0 0 0\r", NOBODY, tag="r1")
    add(host, "apache2", WWW, tag="r1")
    add(host, "su", 0, tag="r1").uids = (NOBODY, 0, 0, 0)
    sudo = add(host, "sudo", 0, tag="r1")
    host.files.content[f"/proc/{sudo.pid}/auxv"] = struct.pack("4L", 6, 4096, AT_SECURE, 1)
    assert_all_ignored(name, host)


def test_reused_session_id_is_ignored_but_orphaned_workers_are_stopped(host: FakeHost) -> None:
    workers = []
    serve = host.on_spawn
    host.on_spawn = lambda main: (serve(main), workers.append(add(host, "worker", WWW, session=main.pid)))
    run_action(Service, host, "start")
    host.processes[workers[0].session].end(-9)
    impostor = add(host, "worker", NOBODY, session=workers[0].session)
    assert run_action(Service, host, "stop")[0] == SUCCESS
    assert workers[0].gone
    assert not impostor.signals


@pytest.mark.parametrize(
    ("listeners", "expected"),
    [
        ({"127.0.0.1": NOBODY}, ERR_GENERIC),
        ({"0.0.0.0": NOBODY}, ERR_GENERIC),
        ({"0.0.0.0": 0, "::": NOBODY}, SUCCESS),
        ({"127.0.0.1": 0, "127.0.0.2": NOBODY}, SUCCESS),
    ],
)
def test_answer_must_come_from_our_socket(host: FakeHost, listeners: dict[str, int], expected: int) -> None:
    host.listening[8080] = [ListeningSocket(address, uid, 1) for address, uid in listeners.items()]
    assert run_action(Service, host, "start")[0] == expected
    assert run_action(Service, host, "monitor")[0] == expected


@pytest.mark.parametrize("probe_first", [False, True])
@pytest.mark.parametrize("name", SERVERS)
def test_manually_started_server_is_stopped_without_its_shell(host: FakeHost, name: str, probe_first: bool) -> None:
    shell = add(host, "bash", 0, cwd="data")
    server = add(host, SERVERS[name], MYSQL, cwd="data", session=shell.pid)
    server.parent = shell.pid
    if probe_first:
        assert run_action(load(name), host, "monitor", PARAMETERS, probe=True)[0] != NOT_RUNNING
    assert run_action(load(name), host, "stop", PARAMETERS)[0] == SUCCESS
    assert server.gone
    assert not shell.signals


@pytest.mark.parametrize("name", SERVERS)
def test_other_servers_and_tools_are_ignored(host: FakeHost, name: str) -> None:
    add(host, SERVERS[name], NOBODY, cwd="data")
    add(host, SERVERS[name], MYSQL, cwd="elsewhere")
    add(host, SERVERS[name], MYSQL, cwd="data", tag="r2")
    add(host, "mariabackup", MYSQL, cwd="data")
    assert_all_ignored(name, host)


@pytest.mark.parametrize("tag", ["", "r2"])
def test_nothing_is_run_on_a_datadir_in_use(host: FakeHost, tag: str) -> None:
    host.files.put("/usr/sbin/mariadbd", mode=0o755)
    host.files.put("/data/mysql/db.frm")
    server = add(host, "mariadbd", MYSQL, cwd="data", tag=tag)
    rc, reason = run_action(load("galera"), host, "start", PARAMETERS)
    assert rc == ERR_GENERIC
    assert f"pid {server.pid}" in reason
    assert host.spawned == host.ran == server.signals == []


@pytest.mark.parametrize("names", [b"", b"name other at port 4000\n"])
def test_epmd_is_stopped_only_if_unused(host: FakeHost, names: bytes) -> None:
    epmd = add(host, "epmd", RABBITMQ, tag="r1")
    host.serve(("127.0.0.1", 4369), b"\0\0\x11\x11" + names, closes=True)
    assert run_action(load("rabbitmq"), host, "stop", PARAMETERS)[0] == SUCCESS
    assert epmd.gone == (not names)


@pytest.mark.parametrize(("holder", "kept"), [("apache2", True), ("sshd", False)])
def test_only_our_stale_apache_pid_file_is_removed(host: FakeHost, holder: str, kept: bool) -> None:
    system = "/run/apache2/apache2.pid"
    for path in ("/usr/sbin/apache2", "/etc/apache2/apache2.conf", "/etc/apache2/envvars", system):
        host.files.put(path, "7", 0o755)
    host.files.put("/etc/apache2/apache2.conf", HORIZON_SITE)
    host.files.put("/run/ours.pid", f"{host.add(holder).pid}\n")
    host.commands["/bin/sh"] = Result(0, 'PidFile: "/run/ours.pid"\n', "")
    assert run_action(load("dashboard"), host, "start", {"port": "8080"})[0] == SUCCESS
    assert host.files.exists(system)
    assert host.files.exists("/run/ours.pid") == kept


@pytest.mark.parametrize("name", SERVICE_CLASSES)
def test_bookkeeping_errors_do_not_fail_a_stop(host: FakeHost, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*args: object, **kwargs: object) -> None:
        raise RuntimeError

    agent = load(name)
    assert agent.stop is Daemon.stop
    main = host.add("main")
    host.files.put(f"{RUN_DIR}/r1.pid", f"{main.pid} {main.start}")
    for target, method in ((agent, "before_stop"), (agent, "after_stop"), (host.files, "remove"), (host, "run")):
        monkeypatch.setattr(target, method, fail)
    assert run_action(agent, host, "stop", PARAMETERS)[0] == SUCCESS
    assert main.gone


def test_unreadable_broker_configuration_is_tried_once(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(broker: object) -> str:
        host.clock.sleep(10)
        raise TimeoutError

    host.files.put(f"/proc/{add(host, 'beam.smp', RABBITMQ).pid}/cmdline", "beam.smp\0-s\0rabbit\0boot\0")
    monkeypatch.setattr("quorate.agents.rabbitmq.server.broker.Broker.env", time_out)
    began = host.clock.now
    assert run_action(load("rabbitmq"), host, "stop", PARAMETERS, timeout=20)[0] == SUCCESS
    assert host.clock.now - began < 20


def test_blocked_call_is_interrupted() -> None:
    with pytest.raises(TimeoutError):
        RealHost().call_with_timeout(lambda: time.sleep(30), 0.01)


def test_listeners_are_read_from_the_kernel() -> None:
    with socket.create_server(("127.0.0.2", 0)) as server, socket.create_server(("127.0.0.2", 0)):
        found = [(each.address, each.uid, each.inode) for each in RealHost().listeners(server.getsockname()[1])]
        assert found == [("127.0.0.2", os.geteuid(), os.fstat(server.fileno()).st_ino)]


def test_established_connections_are_read_from_the_kernel() -> None:
    with socket.create_server(("127.0.0.2", 0)) as server, socket.create_connection(server.getsockname()) as client:
        near, far = client.getsockname(), client.getpeername()
        found = {
            (each.local, each.remote): each.inode
            for each in RealHost().tcp_connections()
            if far in (each.local, each.remote)
        }
        assert found.keys() == {(near, far), (far, near)}
        assert found[near, far] == os.fstat(client.fileno()).st_ino


def test_only_posix_write_locks_count(tmp_path: Path) -> None:
    with (tmp_path / "ibdata1").open("w+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        fcntl.lockf(file, fcntl.LOCK_SH)
        assert not write_lock_holders(RealHost(), [file.name])
        fcntl.lockf(file, fcntl.LOCK_EX)
        assert [process.pid for process in write_lock_holders(RealHost(), [file.name])] == [os.getpid()]


def test_open_files_are_found_through_a_symlinked_directory(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    with (tmp_path / "file").open("w"):
        assert has_open_file_in(RealHost(), os.getpid(), f"{tmp_path}/link")
    assert not has_open_file_in(RealHost(), os.getpid(), f"{tmp_path}/link")


def test_respawned_tagged_processes_do_not_fail_a_stop(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    tagged = [add(host, "uwsgi", host.uids["keystone"], tag="r1")]

    def kill_and_respawn(pid: int, signal: int) -> None:
        FakeHost.kill(host, pid, signal)
        if tagged[-1].gone:
            tagged.append(add(host, "sleep", host.uids["keystone"], tag="r1"))

    monkeypatch.setattr(host, "kill", kill_and_respawn)
    assert run_action(load("keystone"), host, "stop")[0] == SUCCESS
    assert tagged[0].gone
    assert tagged[1].gone, "the service may have forked this one while it exited"


@pytest.mark.parametrize(("configured", "used"), [("/var/lock/apache2", f"{LOCK_DIR}-r1"), ("/srv/lock", "/srv/lock")])
def test_apache_avoids_the_shared_lock_directory(host: FakeHost, tmp_path: Path, configured: str, used: str) -> None:
    files = {"envvars": f"export APACHE_LOCK_DIR={configured}", "binary": "echo $APACHE_LOCK_DIR", "config": ""}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
        host.files.put(f"{tmp_path}/{name}", HORIZON_SITE, 0o755)
    outputs = []

    def shell(argv: Sequence[str]) -> Result:
        outputs.append(RealHost().run(argv, timeout=30))
        return outputs[-1]

    host.commands["/bin/sh"] = shell
    parameters = {"port": "8080", **{name: f"{tmp_path}/{name}" for name in files}}
    assert run_action(load("dashboard"), host, "start", parameters)[0] == SUCCESS
    assert outputs[-1].out.strip() == used
    assert not host.files.exists("/run/lock/apache2")
