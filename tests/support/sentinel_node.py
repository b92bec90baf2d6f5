"""Test harness for the sentinel: a temporary runtime directory, fake Pacemaker tools and real child processes."""

from __future__ import annotations

import json
import signal
import site
import socket
import subprocess
import sys
from pathlib import Path

from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.readiness import LocalFault
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from quorate.lib.system.process import read_process
from tests.support.waiting import until

ROOT = Path(__file__).parents[2]


class HttpAgent(Daemon):
    """A minimal agent whose sentinel check is an HTTP request. With port 0 the check does nothing."""

    name = "http-agent"
    parameters = (
        Parameter("port", "integer", "0", shortdesc="Port"),
        Parameter("check_timeout", "time", "2s", shortdesc="Health check timeout"),
        Parameter("raises", "boolean", "false", shortdesc="Whether the agent is broken"),
        Parameter("ignore_timeout", "boolean", "false", shortdesc="Attribute timeouts to the backend"),
    )

    def sentinel_check(self, deadline: Deadline) -> str:
        self.liveness.healthy = False
        if self.params.flag("raises"):
            raise RuntimeError("broken agent")
        if not self.params.number("port"):
            return ""
        try:
            status = http.request(self.host, ("127.0.0.1", self.params.number("port")), "/", deadline).status
        except HealthCheckError as error:
            return "" if error.timed_out and self.params.flag("ignore_timeout") else error.detail
        self.liveness.healthy = status == 200
        return "" if self.liveness.healthy else f"answered {status}"


class DiskAgent(HttpAgent):
    """Its readiness check finds a hung disk while the file in the parameter ``hung`` exists."""

    parameters = (*HttpAgent.parameters, Parameter("hung", default="", shortdesc="File"))
    readiness_interval = 0.2

    def listens_on(self) -> tuple[str, int]:
        return "127.0.0.1", 3306

    def check_readiness(self, deadline: Deadline) -> None:
        if self.host.files.exists(self.params.text("hung")):
            raise LocalFault("The disk hangs")


def load(name: str) -> type[Agent]:
    return {"http-agent": HttpAgent, "disk-agent": DiskAgent}[name]


def operation(name: str, call: int, rc: int = 0, *, interval: int = 0, status: int = 0, changed: int = 1000) -> str:
    """One entry of a resource's history, as Pacemaker 2.1.5 writes it."""
    key = f"{name}_{interval}" if interval else "last_0"
    magic = f"{status}:{rc};5:2:0:b1"
    return (
        f'<lrm_rsc_op id="R_{key}" operation_key="R_{name}_{interval}" operation="{name}" '
        f'crm-debug-origin="do_update_resource" crm_feature_set="3.16.2" transition-key="5:2:0:b1" '
        f'transition-magic="{magic}" exit-reason="" on_node="n1" call-id="{call}" rc-code="{rc}" op-status="{status}" '
        f'interval="{interval}" last-rc-change="{changed}" exec-time="20" queue-time="0" op-digest="f2317c"/>'
    )


STARTED = operation("start", 12) + operation("monitor", 14, interval=10000)


def cib(
    *histories: tuple[str, str],
    properties: str = "",
    meta: str = "",
    clone_meta: str = "",
    defaults: str = "",
    node: str = "",
    transient: str = "",
) -> str:
    """Build a two-node CIB with an anonymous clone on n1 for each (resource, operations) pair in *histories*.

    The keyword arguments are space-separated ``name=value`` pairs for the corresponding attribute sets.
    """

    def nvset(tag: str, name: str, settings: str) -> str:
        pairs = "".join(
            f'<nvpair id="{name}-{pair.split("=")[0]}" name="{pair.split("=")[0]}" value="{pair.split("=")[1]}"/>'
            for pair in settings.split()
        )
        return f'<{tag} id="{name}">{pairs}</{tag}>' if settings else ""

    clones = "".join(
        f'<clone id="cl-{name}">{nvset("meta_attributes", f"cl-{name}-meta", clone_meta)}'
        f'<primitive id="{name}" class="ocf" provider="quorate" type="keystone">'
        f"{nvset('meta_attributes', f'{name}-meta', meta)}"
        f'<operations><op id="{name}-monitor-10" name="monitor" interval="10s"/></operations></primitive></clone>'
        for name in dict.fromkeys(name.partition(":")[0] for name, _ in histories)
    )
    history = "".join(
        f'<lrm_resource id="{name}" type="keystone" class="ocf" provider="quorate">{operations}</lrm_resource>'
        for name, operations in histories
    )
    return (
        '<cib crm_feature_set="3.16.2" validate-with="pacemaker-3.9" epoch="9" num_updates="4" admin_epoch="0" '
        f'have-quorum="1" dc-uuid="1"><configuration><crm_config>'
        f"{nvset('cluster_property_set', 'cib-bootstrap-options', 'have-watchdog=false ' + properties)}</crm_config>"
        f'<nodes><node id="1" uname="n1">{nvset("instance_attributes", "nodes-1", node)}</node>'
        f'<node id="2" uname="n2"/></nodes><resources>{clones}</resources><constraints/>'
        f"<rsc_defaults>{nvset('meta_attributes', 'rsc-options', defaults)}</rsc_defaults></configuration><status>"
        '<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="2">'
        f'<lrm_resources/></lrm></node_state><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" '
        f'expected="member"><lrm id="1"><lrm_resources>{history}</lrm_resources></lrm>'
        f"<transient_attributes id='1'>{nvset('instance_attributes', 'status-1', transient)}</transient_attributes>"
        "</node_state></status></cib>"
    )


class Node:
    """A simulated cluster node that can run a sentinel. :meth:`close` kills all processes started through it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.run = directory / "run"
        self.records = self.run / "sentinel"
        self.socket = self.run / "sentinel.sock"
        self.leases = self.run / "leases"
        self.bin = directory / "bin"
        self.bin.mkdir()
        self.reported_file = directory / "reported"
        self.queries_file = directory / "queries"
        self.log = directory / "log"
        self.cib_file = directory / "cib.xml"
        for path in (self.reported_file, self.queries_file, self.log):
            path.touch()
        self.program("crm_node", "echo n1")
        self.program("cibadmin", f"echo >> {self.queries_file}; exec /bin/cat {self.cib_file}")
        self.program("crm_resource", f'read up rest < /proc/uptime; echo "$up $*" >> {self.reported_file}')
        self.children: list[subprocess.Popen[bytes]] = []
        self.daemon: subprocess.Popen[bytes] | None = None
        self.host = RealHost()

    def program(self, name: str, script: str) -> None:
        path = self.bin / name
        new = path.with_suffix(".new")
        new.write_text(f"#!/bin/sh\n{script}\n")
        new.chmod(0o755)
        # Replace it atomically, because the daemon may be executing it.
        new.rename(path)

    def cluster(self, *names: str, operations: str = STARTED, **settings: str) -> None:
        """Replace the CIB with one in which each of *names* has the history *operations* on this node."""
        new = self.cib_file.with_suffix(".new")
        new.write_text(cib(*[(name, operations) for name in names], **settings))
        new.rename(self.cib_file)

    def start(self, *parameters: str, wait: bool = True, prelude: str = "") -> subprocess.Popen[bytes]:
        """Start the daemon of the resource "s" with *parameters*. Its process first runs the Python code *prelude*."""
        corosync_conf = self.bin / "corosync.conf"
        corosync_conf.write_text("key: shared by all test nodes\n")
        code = (
            f"import sys; sys.path[:0] = [{str(ROOT / '.src')!r}, {str(ROOT)!r}]\n"
            f"sys.path += {site.getsitepackages()!r}\n"
            "from quorate.agents.sentinel.main import run\n"
            "from quorate.agents.sentinel.observe import exchange\n"
            f"exchange.COROSYNC_CONF = {str(corosync_conf)!r}\n"
            f"{prelude}\n"
            "def load(name):\n"
            "    from tests.support.sentinel_node import load\n"
            "    return load(name)\n"
            f"sys.exit(run(sys.argv[1:], load, run_dir={str(self.run)!r}, path={str(self.bin)!r}))\n"
        )
        daemon = subprocess.Popen(
            [sys.executable, "-IS", "-c", code, "daemon", "s", *parameters],
            env={"HA_logfile": str(self.log), "PATH": "/usr/bin:/bin"},
        )
        self.children.append(daemon)
        self.daemon = daemon
        if wait:
            until(lambda: daemon.poll() is not None or self.request("ping") == "pong\n", what="the daemon's pong")
        return daemon

    def child(self, *argv: str) -> subprocess.Popen[bytes]:
        child = subprocess.Popen(argv or ("/bin/sleep", "600"))
        self.children.append(child)
        return child

    def start_time(self, pid: int) -> int:
        process = read_process(self.host, pid)
        assert process is not None
        return process.start

    def register(self, instance: str, pid: int, *, notify: bool = True, start: int = 0, **parameters: str) -> None:
        """Write a watch record, as an agent does after a start."""
        self.records.mkdir(parents=True, exist_ok=True)
        for directory in (self.run, self.records):
            directory.chmod(0o700)
        agent = "disk-agent" if "hung" in parameters else "http-agent"
        record = WatchRecord(instance, agent, pid, start=start or self.start_time(pid), parameters=parameters)
        self.host.files.write(f"{self.records}/{instance}", record.encode())
        if notify:
            assert self.request(f"watch {instance}") == "ok\n"

    def unregister(self, instance: str) -> None:
        self.host.files.remove(f"{self.records}/{instance}")
        assert self.request(f"forget {instance}") == "ok\n"

    def request(self, request: str) -> str:
        """Send a control request and return the response, or "" on error."""
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(30)
                connection.connect(str(self.socket))
                connection.sendall(request.encode() + b"\n")
                answer = b""
                while chunk := connection.recv(65536):
                    answer += chunk
                return answer.decode()
        except OSError:
            return ""

    def status(self) -> dict:  # type: ignore[type-arg]
        document = json.loads(self.request("status"))
        assert isinstance(document, dict)
        return document

    def state(self, instance: str) -> str:
        return next((each["state"] for each in self.status()["watched"] if each["instance"] == instance), "unwatched")

    def reported(self) -> list[str]:
        """Return the arguments of each call to crm_resource."""
        return [line.partition(" ")[2] for line in self.reported_file.read_text().splitlines()]

    def cib_queries(self) -> int:
        """Return how many times the CIB was queried."""
        return len(self.queries_file.read_text().splitlines())

    def logged(self, text: str) -> list[str]:
        return [line for line in self.log.read_text().splitlines() if text in line]

    def close(self) -> None:
        for child in self.children:
            if child.poll() is None:
                child.send_signal(signal.SIGCONT)
                child.kill()
            child.wait()
