"""The output of ``make install``: its files, that it runs standalone, and which modules it imports.

Resource names are random, so that the agents never touch a real service on the test machine.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator
from importlib.metadata import entry_points
from pathlib import Path

import pytest
from keystoneauth1 import access, loading, session

from quorate import __version__
from quorate.admin.commands import COMMANDS
from quorate.agents.openstack.http_service import HttpService
from quorate.agents.openstack.rpc import RpcService
from quorate.agents.registry import AGENTS, BY_NAME, CLASSES, SERVICE_CLASSES, load
from quorate.agents.sentinel.watch.health_lease import LEASE, HealthLeases
from quorate.lib.ocf.watch_records import SOCKET, read
from quorate.lib.system.host import RealHost
from tests.support.agent_matrices import slow_if_alike

ROOT = Path(__file__).parents[2]
PYTHON = "/usr/bin/python3" if os.access("/usr/bin/python3", os.X_OK) else sys.executable
NAMES = sorted(BY_NAME)
COMMAND = "usr/sbin/quorate-sentinel"
SITE = "usr/lib/python3/dist-packages"
AMQP_START = b"\x01\x00\x00\x00\x00\x01\xf7\x00\x0a\x00\x0a"
# The agents must not adopt or stop the systemd units of the machine that runs the tests.
DIRECT = {"OCF_RESKEY_supervisor": "direct"}
# Importing any of these costs a significant fraction of the interpreter's startup time, or more.
HEAVY = {
    "argparse",
    "ast",
    "asyncio",
    "base64",
    "collections",
    "configparser",
    "contextlib",
    "copy",
    "dataclasses",
    "datetime",
    "email",
    "enum",
    "functools",
    "getpass",
    "glob",
    "hashlib",
    "heapq",
    "http",
    "importlib.util",
    "inspect",
    "json",
    "logging",
    "lxml",
    "operator",
    "pathlib",
    "pika",
    "pkgutil",
    "pwd",
    "grp",
    "pymysql",
    "random",
    "re",
    "selectors",
    "shlex",
    "shutil",
    "signal",
    "site",
    "socket",
    "ssl",
    "string",
    "struct",
    "subprocess",
    "tempfile",
    "textwrap",
    "threading",
    "traceback",
    "types",
    "typing",
    "unittest",
    "urllib",
    "uuid",
    "warnings",
    "weakref",
    "xml",
    "yaml",
    "zipfile",
}

every_agent = pytest.mark.parametrize("name", NAMES)
every_kind_of_agent = pytest.mark.parametrize("name", slow_if_alike(NAMES))


@pytest.fixture(scope="session")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The root of a node on which ``make install`` was run."""
    root = tmp_path_factory.mktemp("node")
    result = subprocess.run(
        ["make", "-s", "install", f"DESTDIR={root}", f"PYTHON={PYTHON}"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return root


def instance() -> str:
    return f"test-{uuid.uuid4().hex}"


def launch(tree: Path, name: str, *argv: str, **environ: str) -> subprocess.CompletedProcess[str]:
    """Execute an installed agent with the environment *environ*."""
    environ = {**DIRECT, **environ}
    agent = tree / "usr/lib/ocf/resource.d/quorate" / name
    return subprocess.run([agent, *argv], env=environ, capture_output=True, text=True, cwd="/", check=False, timeout=60)


# --- installed files


def test_the_lists_of_agents_agree() -> None:
    assert sorted(CLASSES) == NAMES
    assert len(BY_NAME) == len(AGENTS)
    for name, (module, class_name) in CLASSES.items():
        assert BY_NAME[name].__name__ == class_name
        assert BY_NAME[name].__module__ == module


@pytest.mark.parametrize("name", COMMANDS)
def test_commands_need_only_the_standard_library(tree: Path, name: str) -> None:
    output = subprocess.check_output([tree / "usr/sbin" / name, "--help"], env={}, cwd="/", text=True)
    assert output.startswith(f"usage: {name} ")


def test_modes(tree: Path) -> None:
    for path in tree.rglob("*"):
        if path.is_file():
            executable = path.parent.name == "quorate" and path.parent.parent.name == "resource.d"
            executable = executable or path.parent.name == "sbin"
            assert path.stat().st_mode & 0o777 == (0o755 if executable else 0o644), path


def test_byte_code_names_the_path_it_runs_from(tree: Path) -> None:
    path = next((tree / "usr/lib/ocf/lib/quorate/lib/ocf/__pycache__").glob("dispatch.*.pyc"))
    data = path.read_bytes()
    assert f"/{path.resolve().parents[1].relative_to(tree)}/dispatch.py".encode() in data
    assert str(tree).encode() not in data


def test_the_plugins_for_ndb_are_found_by_their_names(tree: Path) -> None:
    """A service's SQLAlchemy must find the entry points without this checkout."""
    script = "from importlib.metadata import distributions; (d,) = distributions(name='quorate-ndb', path=[{0!r}]); "
    script += "print(*[(e.group, e.name, e.value) for e in d.entry_points])"
    result = subprocess.run(
        [PYTHON, "-I", "-c", script.format(str(tree / SITE))], capture_output=True, text=True, check=True
    )
    assert result.stdout.strip() == (
        "('sqlalchemy.plugins', 'quorate_ndb', 'quorate_ndb:NdbPlugin') "
        "('sqlalchemy.plugins', 'quorate_ndb_durable', 'quorate_ndb:DurableNdbPlugin') "
        "('sqlalchemy.plugins', 'quorate_ndb_replicated', 'quorate_ndb:ReplicatedNdbPlugin')"
    )


def test_the_auth_plugin_replaces_only_keystones_internal_endpoint(tree: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(tree / SITE)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    (entry_point,) = entry_points(group=loading.PLUGIN_NAMESPACE, name="quorate_password")
    local = "http://127.0.0.1:5000/v3"
    floating = "http://192.0.2.21:5000/v3"
    plugin = entry_point.load()().load_from_options(auth_url=local, user_id="nova", password="secret")
    endpoints = [{"interface": interface, "url": floating} for interface in ("internal", "public")]
    catalog = [{"type": kind, "endpoints": endpoints} for kind in ("identity", "image")]
    plugin.auth_ref = access.create(body={"token": {"expires_at": "2999-01-01T00:00:00Z", "catalog": catalog}})
    client = session.Session(plugin)
    assert client.get_endpoint(service_type="identity", interface="internal", version=(3, 0)) == local
    assert client.get_endpoint(service_type="identity", interface="public") == floating
    assert client.get_endpoint(service_type="image", interface="internal") == floating


# --- installed agents on a host without the services


@every_agent
def test_meta_data_needs_nothing(tree: Path, name: str) -> None:
    result = launch(tree, name, "meta-data")
    assert result.returncode == 0
    assert result.stderr == ""
    assert f'<resource-agent name="{name}" version="{__version__}">' in result.stdout
    assert "<version>1.1</version>" in result.stdout


@pytest.mark.root  # some agents use /run/quorate
@every_kind_of_agent
@pytest.mark.parametrize("parameters", [pytest.param("none", marks=pytest.mark.slow), "garbage"])
def test_probe_and_stop_on_a_node_without_the_service(tree: Path, name: str, parameters: str) -> None:
    given = {"OCF_RESOURCE_INSTANCE": instance()}
    if parameters == "garbage":
        given |= {f"OCF_RESKEY_{p.name}": "\x01no such thing\n" for p in BY_NAME[name].parameters}
    probe = launch(tree, name, "monitor", OCF_RESKEY_CRM_meta_interval="0", **given)
    assert probe.returncode == 7
    assert probe.stdout == ""
    assert probe.stderr == ""
    for _ in range(2):
        stop = launch(tree, name, "stop", **given)
        assert stop.returncode == 0
        assert stop.stdout == ""
        assert stop.stderr == ""


@every_kind_of_agent
def test_manual_monitor_without_parameters(tree: Path, name: str) -> None:
    # Unlike a probe, this fails if a required parameter is missing.
    required = any(p.required for p in BY_NAME[name].parameters)
    result = launch(tree, name, "monitor", OCF_RESOURCE_INSTANCE=instance())
    assert result.returncode == (6 if required else 7)
    assert bool(result.stderr) == required


@every_kind_of_agent
def test_invalid_arguments_print_usage(tree: Path, name: str) -> None:
    for argv in (["dance"], [], ["start", "now"]):
        result = launch(tree, name, *argv)
        assert result.returncode == 3
        assert result.stdout == ""
        assert result.stderr.startswith(f"usage: {name} {{start|stop|monitor")


# The carrier check has no numeric parameter.
@pytest.mark.parametrize("name", slow_if_alike([name for name in NAMES if name != "carrier"]))
def test_invalid_parameter_gives_one_exit_reason(tree: Path, name: str) -> None:
    port = {"sentinel": "metrics_port", "ovs-redirect": "priority", "sriov-vfs": "count"}.get(name, "port")
    port = "check_timeout" if name == "haproxy" else port
    port = "unresponsive_timeout" if issubclass(BY_NAME[name], RpcService) else port
    given = {p.name: "x" for p in BY_NAME[name].parameters if p.required} | {port: "http"}
    environ = {f"OCF_RESKEY_{key}": value for key, value in given.items()}
    result = launch(tree, name, "validate-all", OCF_RESOURCE_INSTANCE=instance(), **environ)
    assert result.returncode == 6
    assert re.fullmatch(f"ocf-exit-reason:parameter {port} must be an? .*, not 'http'\n", result.stderr)


# --- health leases


RECURRING = {"OCF_RESKEY_CRM_meta_interval": "10000", "OCF_RESKEY_CRM_meta_timeout": "20000"}


@pytest.fixture
def leased(tree: Path, tmp_path: Path) -> tuple[Path, Path]:
    """Return a copy of the installation that reads leases from a temporary directory, and that directory."""
    shutil.copytree(tree / "usr", tmp_path / "usr", symlinks=True, copy_function=os.link)
    agent = tmp_path / "usr/lib/ocf/resource.d/quorate/keystone"
    text = agent.read_text()
    assert LEASE.directory() in text
    # The file is a hard link to the one that the other tests run.
    agent.unlink()
    agent.write_text(text.replace(LEASE.directory(), str(tmp_path / "leases")))
    agent.chmod(0o755)
    (tmp_path / "leases").mkdir()
    return tmp_path, tmp_path / "leases"


def test_lease_skips_only_the_recurring_depth_0_monitor(leased: tuple[Path, Path]) -> None:
    tree, directory = leased
    given = {"OCF_RESOURCE_INSTANCE": "k:1", "OCF_RESKEY_database_connection": "x", **RECURRING}
    # The service is not running, so success proves that the real monitor was skipped.
    assert launch(tree, "keystone", "monitor", **given).returncode == 7
    leases = HealthLeases(RealHost(), str(directory.parent))
    leases.grant("k", 60)
    leases.renew()
    result = launch(tree, "keystone", "monitor", **given)
    assert result.returncode == 0
    assert result.stdout == ""
    assert result.stderr == ""
    for other in (
        {"OCF_CHECK_LEVEL": "10"},
        {"OCF_RESKEY_CRM_meta_interval": "0"},
        {"OCF_RESOURCE_INSTANCE": "another"},
    ):
        leases.renew()
        assert launch(tree, "keystone", "monitor", **{**given, **other}).returncode == 7, other
    assert launch(tree, "keystone", "stop", **given).returncode == 0
    leases.revoke("k")
    assert launch(tree, "keystone", "monitor", **given).returncode == 7


@pytest.mark.parametrize("content", ["", "0\n", "000000000001\n", "999999999999\n", "text\n", "-\n", "9 9\n"])
def test_expired_or_malformed_lease_is_ignored(leased: tuple[Path, Path], content: str) -> None:
    tree, directory = leased
    (directory / "k").write_text(content)
    result = launch(tree, "keystone", "monitor", OCF_RESOURCE_INSTANCE="k", **RECURRING)
    assert result.returncode != 0
    assert "sh" not in result.stderr


# --- imports and connections per action

SPY = """
import sys
before = set(sys.modules)
import os
os._exit = sys.exit
path, run, out, *argv = sys.argv[1:]
root = path.partition('/resource.d/')[0]
sys.path.insert(0, root + '/lib')
if run:
    import quorate.lib.ocf.declare
    quorate.lib.ocf.declare.RUN_DIR = run
if 'WITHOUT_LIBRARIES' in os.environ:
    import quorate.lib.system
    quorate.lib.system.enable_site_packages = lambda: None
program = root + '/lib/quorate/agents/__main__.py'
sys.argv = [program, path, *argv]
try:
    exec(compile(open(program).read(), program, 'exec'), {'__name__': '__main__', '__file__': program})
except SystemExit as end:
    code = end.code
loaded = {name: getattr(module, '__file__', None) for name, module in sys.modules.items() if name not in before}
import json
with open(out, 'w') as sink:
    json.dump({'rc': int(code), 'loaded': loaded}, sink)
"""


def spy(
    tree: Path, tmp_path: Path, name: str, action: str, run: str = "", **environ: str
) -> tuple[int, dict[str, str]]:
    """The exit code of one call, and the modules that it loaded beyond those of a bare interpreter."""
    path = tree / "usr/lib/ocf/resource.d/quorate" / name
    out = tmp_path / "loaded.json"
    subprocess.run(
        [PYTHON, "-I", "-S", "-c", SPY, path, run, out, action],
        env={**DIRECT, **environ},
        cwd="/",
        capture_output=True,
        check=True,
        timeout=60,
    )
    content = json.loads(out.read_text())
    return content["rc"], content["loaded"]


def assert_light(tree: Path, loaded: dict[str, str | None]) -> None:
    for module, path in loaded.items():
        if module == "quorate" or module.startswith("quorate."):
            # It must come from the installation, not from the checkout.
            assert path is not None
            assert path.startswith(f"{tree}/usr/lib/ocf/lib/quorate/")
        else:
            assert module.partition(".")[0] in sys.stdlib_module_names
            assert "-packages" not in (path or "")
    assert not HEAVY & {*loaded, *(module.partition(".")[0] for module in loaded)}


def test_spy_detects_heavy_imports(tree: Path, tmp_path: Path) -> None:
    # Galera's stop runs a Pacemaker tool, which needs subprocess.
    _, loaded = spy(tree, tmp_path, "galera", "stop", OCF_RESOURCE_INSTANCE=instance())
    assert {"subprocess", "quorate.agents.galera.agent"} <= set(loaded)
    with pytest.raises(AssertionError):
        assert_light(tree, dict(loaded))


@every_agent
def test_meta_data_loads_nothing_heavy(tree: Path, tmp_path: Path, name: str) -> None:
    rc, loaded = spy(tree, tmp_path, name, "meta-data")
    assert rc == 0
    assert_light(tree, dict(loaded))
    other = {CLASSES[n][0] for n in NAMES if n != name}
    assert not other & set(loaded)


# The probe of an HTTP service must parse its server's configuration, and that of an alias runs attrd_updater.
@pytest.mark.parametrize(
    "name", [name for name in NAMES if name != "dns-alias" and not issubclass(BY_NAME[name], HttpService)]
)
@pytest.mark.root
def test_probe_of_a_stopped_service_loads_nothing_heavy(tree: Path, tmp_path: Path, name: str) -> None:
    rc, loaded = spy(
        tree, tmp_path, name, "monitor", OCF_RESOURCE_INSTANCE=instance(), OCF_RESKEY_CRM_meta_interval="0"
    )
    assert rc == 7
    # Searching for processes without a pid file requires the uid of the service account.
    assert_light(tree, {module: path for module, path in dict(loaded).items() if module != "pwd"})


@every_kind_of_agent
@pytest.mark.root
def test_probe_and_stop_need_no_library(tree: Path, tmp_path: Path, name: str) -> None:
    environ = {
        "WITHOUT_LIBRARIES": "yes",
        "OCF_RESOURCE_INSTANCE": instance(),
        "OCF_RESKEY_CRM_meta_interval": "0",
        "OCF_RESKEY_CRM_meta_on_node": "n1",
        "OCF_RESKEY_peers": "n1=127.0.0.1",
        # Pacemaker's tools would spend seconds on connecting to a cluster.
        "PATH": "/nonexistent",
    }
    probe_rc, _ = spy(tree, tmp_path, name, "monitor", run=str(tmp_path), **environ)
    assert probe_rc == 7
    stop_rc, _ = spy(tree, tmp_path, name, "stop", run=str(tmp_path), **environ)
    assert stop_rc == 0


def test_building_the_package_needs_no_library() -> None:
    """A workstation builds it with the system's Python, which does not see the libraries from pip."""
    script = "from quorate.admin.installer import __main__, contents; contents.system_files()"
    subprocess.run([PYTHON, "-BESc", script], cwd=ROOT / ".src", check=True)


def packet(sequence: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "little") + bytes([sequence]) + payload


def mysql(peer: socket.socket) -> None:
    peer.sendall(packet(0, b"\x0a10.11.6-MariaDB\0" + b"\1\0\0\0" + b"saltsalt\0" + b"\xff\xf7" + b"\0" * 30))
    peer.recv(4096)
    peer.sendall(packet(2, b"\x00\x00\x00\x02\x00\x00\x00"))
    request = peer.recv(4096)
    rows: tuple[tuple[bytes, bytes], ...] = (
        (b"wsrep_cluster_status", b"Primary"),
        (b"wsrep_ready", b"ON"),
        (b"wsrep_local_state_comment", b"Synced"),
    )
    if b"Ndb_" in request:
        rows = ((b"Ndb_number_of_ready_data_nodes", b"3"),)
    parts = [b"\x02", b"\x03def" + b"\0" * 20, b"\x03def" + b"\0" * 20, b"\xfe\0\0\2\0"]
    parts += [b"".join(bytes([len(value)]) + value for value in row) for row in rows]
    peer.sendall(b"".join(packet(n + 1, part) for n, part in enumerate([*parts, b"\xfe\0\0\2\0"])))
    peer.recv(4096)


def amqp(peer: socket.socket) -> None:
    peer.recv(8)
    peer.sendall(AMQP_START)
    peer.recv(1)


def http(peer: socket.socket) -> None:
    peer.recv(4096)
    peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


def management(peer: socket.socket) -> None:
    peer.recv(4096)
    peer.sendall(b"node status\nnodes: 1\nnode.11.type: NDB\nnode.11.status: STARTED\nnode.11.startphase: 0\n\n")


def pong(peer: socket.socket) -> None:
    if peer.recv(64) == b"ping\n":
        peer.sendall(b"pong\n")


def dns(peer: socket.socket) -> None:
    while query := peer.recv(4096):
        # An authoritative answer without records.
        peer.sendall(query[:4] + b"\x84" + query[5:])


HANDLERS = {
    "dns-alias": dns,
    "galera": mysql,
    "ndb-data": management,
    "ndb-mgmd": management,
    "ndb-sql": mysql,
    "rabbitmq": amqp,
    "sentinel": pong,
}
LOCAL = {"galera": "sql.sock", "ndb-sql": "sql.sock", "sentinel": "run/sentinel.sock"}


class Listener:
    """A fake healthy service that counts its connections."""

    def __init__(self, name: str, directory: Path) -> None:
        (directory / "run").mkdir()
        self.socket = socket.socket(socket.AF_UNIX if name in LOCAL else socket.AF_INET)
        self.socket.bind(str(directory / LOCAL[name]) if name in LOCAL else ("127.0.0.1", 0))
        self.socket.listen(8)
        self.handler = HANDLERS.get(name, http)
        self.connections = 0
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            try:
                peer, _ = self.socket.accept()
            except OSError:
                return
            self.connections += 1
            with peer:
                try:
                    self.handler(peer)
                except OSError:
                    pass

    def parameters(self) -> dict[str, str]:
        address = self.socket.getsockname()
        if isinstance(address, str):
            return {"OCF_RESKEY_socket": address}
        port = str(address[1])
        return {"OCF_RESKEY_port": port, "OCF_RESKEY_management_port": port, "OCF_RESKEY_bind": "127.0.0.1"}


@pytest.fixture(params=slow_if_alike(SERVICE_CLASSES))
def service(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, Listener]]:
    listener = Listener(request.param, tmp_path)
    yield request.param, listener
    listener.socket.shutdown(socket.SHUT_RDWR)
    listener.socket.close()


def connections_per_monitor(name: str) -> int:
    """An RPC daemon has no port."""
    return 0 if issubclass(BY_NAME[name], RpcService) else 1


def test_a_shallow_monitor_makes_one_connection_and_loads_nothing_heavy(
    tree: Path, tmp_path: Path, service: tuple[str, Listener]
) -> None:
    name, listener = service
    resource = recorded(tmp_path / "run")
    if name != "sentinel":
        # A start would have written the watch record.
        (tmp_path / "run/sentinel").mkdir()
        (tmp_path / f"run/sentinel/{resource}").write_text("{}")
    if issubclass(BY_NAME[name], HttpService):
        # A start would also have stored the endpoint.
        monitor(tree, tmp_path, name, resource, listener)
        listener.connections = 0
    rc, loaded = monitor(tree, tmp_path, name, resource, listener)
    assert rc == 0
    assert listener.connections == connections_per_monitor(name)
    assert_light(tree, dict(loaded))
    assert "_socket" in loaded
    assert "quorate.lib.ocf.sentinel_client" not in loaded
    assert ("quorate.lib.ocf.watch_records" in loaded) == (name == "sentinel")
    daemon_modules = {module for module in loaded if module.startswith("quorate.agents.sentinel.")}
    assert daemon_modules <= {"quorate.agents.sentinel.agent"}


def test_a_monitor_without_a_record_for_the_sentinel_writes_one_once(
    tree: Path, tmp_path: Path, service: tuple[str, Listener]
) -> None:
    name, listener = service
    resource = recorded(tmp_path / "run")
    path = tmp_path / f"run/sentinel/{resource}"
    rc, loaded = monitor(tree, tmp_path, name, resource, listener)
    assert rc == 0
    assert path.exists() == (name != "sentinel")
    if name == "sentinel":
        return
    assert {"quorate.lib.ocf.sentinel_client", "json"} <= set(loaded)
    assert path.stat().st_mode & 0o777 == 0o600
    assert path.parent.stat().st_mode & 0o777 == 0o700
    written = read(str(path.parent), resource)
    assert written is not None
    assert written.agent == name
    assert written.pid == os.getpid()
    assert set(written.parameters) <= {p.name for p in BY_NAME[name].parameters}
    rc, loaded = monitor(tree, tmp_path, name, resource, listener)
    assert rc == 0
    assert_light(tree, dict(loaded))
    assert listener.connections == 2 * connections_per_monitor(name)


def test_an_alias_monitor_that_finds_no_change_loads_nothing_heavy(tree: Path, tmp_path: Path) -> None:
    listener = Listener("dns-alias", tmp_path)
    resource = instance()
    (tmp_path / f"run/{resource}.alias").write_text("(5, [], ['192.0.2.1'])")
    given = {"name": "api.test", "zone": "test", "server": "127.0.0.1", "addresses": "n1=192.0.2.1"}
    given["CRM_meta_on_node"] = "n1"
    environ = {f"OCF_RESKEY_{key}": value for key, value in given.items()} | listener.parameters() | RECURRING
    with listener.socket:
        rc, loaded = spy(
            tree, tmp_path, "dns-alias", "monitor", run=str(tmp_path / "run"), OCF_RESOURCE_INSTANCE=resource, **environ
        )
        listener.socket.shutdown(socket.SHUT_RDWR)
    assert rc == 0
    assert listener.connections == 1
    assert_light(tree, dict(loaded))


def recorded(run: Path) -> str:
    """Write a pid file that names the test process, and return the new resource name."""
    resource = instance()
    start = Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19]
    (run / f"{resource}.pid").write_text(f"{os.getpid()} {start}\n")
    return resource


def monitor(tree: Path, tmp_path: Path, name: str, resource: str, listener: Listener) -> tuple[int, dict[str, str]]:
    """A recurring monitor, as Pacemaker calls it."""
    return spy(
        tree,
        tmp_path,
        name,
        "monitor",
        run=str(tmp_path / "run"),
        OCF_RESOURCE_INSTANCE=resource,
        OCF_RESKEY_CRM_meta_interval="10000",
        OCF_RESKEY_CRM_meta_timeout="20000",
        OCF_RESKEY_peers="n1=127.0.0.1",
        **listener.parameters(),
    )


# --- quorate-sentinel


def command(tree: Path, *argv: str) -> subprocess.CompletedProcess[str]:
    """Execute the installed ``quorate-sentinel`` with an empty environment."""
    return subprocess.run(
        [tree / COMMAND, *argv], env={}, capture_output=True, text=True, cwd="/", check=False, timeout=60
    )


@pytest.mark.parametrize("argv", [[], ["dance"], ["status", "--xml"], ["daemon", "--watch"]])
def test_sentinel_prints_usage_for_invalid_arguments(tree: Path, argv: list[str]) -> None:
    result = command(tree, *argv)
    assert result.returncode == 2
    assert result.stdout == ""
    assert result.stderr.startswith("usage: quorate-sentinel ")
    # The second line names the mistake.
    assert result.stderr.count("\n") == 2


@pytest.mark.skipif(os.path.exists(SOCKET), reason="a sentinel runs on this machine")
def test_status_without_a_sentinel_prints_one_error_line(tree: Path) -> None:
    for argv in (["status"], ["status", "--json"]):
        result = command(tree, *argv)
        assert result.returncode == 1
        assert result.stdout == ""
        assert result.stderr.count("\n") == 1
        assert "Traceback" not in result.stderr


def test_the_loader_knows_every_agent_and_nothing_else() -> None:
    for name in NAMES:
        assert load(name) is BY_NAME[name]
    for name in ("peers", "launch", "../x", "", "os"):
        with pytest.raises(KeyError):
            load(name)
