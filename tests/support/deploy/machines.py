"""Simulated machines behind a ``Remote``, for running whole commands offline.

They interpret the commands that they get, and share no logic with the code under test. A service reads its files only
when it starts or reloads, needs some seconds to become ready, and does not start if a setting contains ``broken``.
What the scripts really do is tested in test_scripts.py, test_installer.py and the lab.
"""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import subprocess
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import cache

import msgspec
from lxml import etree
from lxml.builder import E

import quorate
from quorate.admin.node.status.observation import Backend, Check, Observation
from quorate.admin.workstation.deploy.ndb import setup as ndb_setup
from quorate.admin.workstation.deploy.nodes import survey
from quorate.cib.plan.reloading import builtin_reloadable_parameters
from quorate.cib.scheduler.runner import steady_state
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.system.host import Result

COROSYNC = "/etc/corosync/corosync.conf"
READS = {
    "galera": "/etc/mysql/",
    "rabbitmq": "/etc/rabbitmq/",
    "keystone": "/etc/keystone/keystone.conf.d/",
    "haproxy": "/etc/haproxy/",
}
OLDER_VERSION = "0.4.0-rc1"
START_TIME = 30
agents_digest = cache(survey.agents_digest)
Files = dict[str, tuple[bytes, str]]
"""The content, and the owner, group and mode, by path."""


@dataclass
class Process:
    settings: bytes
    ready_at: float


@dataclass
class Machine:
    system: str = "debian 12"
    files: Files = field(default_factory=dict)
    backups: dict[str, Files] = field(default_factory=dict)
    packages: set[str] = field(default_factory=set)
    interfaces: tuple[str, ...] = ("eth0", "eth1")
    agents: str = ""
    version: str = ""
    markers: set[str] = field(default_factory=set)
    record: str = ""
    data: str = ""
    has_sql_database: bool = False
    is_busy: bool = False
    lock: str = ""
    corosync: bytes = b""
    """The configuration of the running Corosync."""
    pacemaker: bool = False
    standby: bool = False
    processes: dict[str, Process] = field(default_factory=dict)
    failed: set[str] = field(default_factory=set)
    exit_reason: str = "a setting is broken"
    drained: set[str] = field(default_factory=set)

    def read(self, prefix: str) -> bytes:
        return b"".join(content for path, (content, _) in sorted(self.files.items()) if path.startswith(prefix))

    def galera_tls(self) -> bytes:
        options = self.read("/etc/mysql/mariadb.conf.d/")
        modes = {b"socket.ssl_key": b"all", b"encrypt = 3": b"sst", b"wsrep_provider": b"none"}
        return next((mode for option, mode in modes.items() if option in options), b"")

    def keys(self, name: str) -> dict[str, bytes]:
        return {path.rpartition("/")[2]: file[0] for path, file in self.files.items() if f"/{name}/" in path}


@dataclass
class State:
    """Everything that outlasts a command. It can be copied."""

    machines: dict[str, Machine]
    cib: str = ""
    accounts: dict[str, str] = field(default_factory=dict)
    catalog: dict[str, str] = field(default_factory=dict)
    now: float = field(default=0.0, compare=False)


def _tool(*argv: str) -> str:
    environment = {"PATH": f"{os.defpath}:/usr/sbin"}
    return subprocess.run(argv, capture_output=True, text=True, env=environment, check=True).stdout


@cache
def _patched(cib: str, patch: str) -> str:
    command = 'crm_diff --original <(echo "$0") --patch <(echo "$1")'
    root = etree.fromstring(_tool("bash", "-c", command, cib, patch), etree.XMLParser(remove_blank_text=True))
    # Equal configurations then have equal text, which the caches need.
    root.set("epoch", etree.fromstring(cib).get("epoch"))
    return etree.tostring(root, encoding="unicode")


@cache
def _with_history(cib: str) -> str:
    """Add the operation history from which the real scheduler decides between a reload and a restart."""
    root = etree.fromstring(cib)
    if root.find(".//primitive") is None or "quorate-deploy-hold" in cib:
        return cib
    root.replace(root.find("status"), etree.fromstring(steady_state(cib).after.encode()).find("status"))
    root.attrib.update({"have-quorum": "1", "dc-uuid": "1"})
    for primitive in root.iterfind(".//primitive[@provider='quorate']"):
        reloadable = builtin_reloadable_parameters(f"ocf:quorate:{primitive.get('type')}")
        for start in root.xpath("status//lrm_resource[@id=$id]/*[@operation='start']", id=primitive.get("id")):
            pairs = _pairs(primitive, start.xpath("string(ancestor::node_state/@uname)"))
            fixed = {name: value for name, value in pairs if name not in reloadable}
            digest = hashlib.md5(b" %s\n" % etree.tostring(etree.Element("parameters", fixed))).hexdigest()
            start.set("op-force-restart", f" {' '.join(fixed)} port datadir options log data_memory ")
            start.set("op-restart-digest", digest)
    return etree.tostring(root, encoding="unicode")


def _pairs(primitive: etree._Element, node: str) -> list[tuple[str, str]]:
    pairs = primitive.xpath("instance_attributes[not(rule/expression[@value!=$node])]/nvpair", node=node)
    return sorted((pair.get("name"), pair.get("value")) for pair in pairs)


@cache
def transition(old: str, new: str) -> list[tuple[str, str, str]]:
    """Return the real scheduler's (primitive, action, node) in order, when the CIB *new* replaces *old*."""
    root = etree.fromstring(_with_history(old))
    root.replace(root.find("configuration"), etree.fromstring(new).find("configuration"))
    text = etree.tostring(root, encoding="unicode")
    output = _tool("bash", "-c", 'crm_simulate --simulate --xml-pipe <<<"$0"', text)
    return re.findall(r"Resource action: +([\w.-]+)\S*\s+(\w+) on (\w+)", output)


def scheduled_stops(old: str, new: str) -> set[tuple[str, str]]:
    """Return the (primitive, node) pairs that the :func:`transition` stops."""
    return {(primitive, node) for primitive, action, node in transition(old, new) if action == "stop"}


@cache
def _parsed(cib: str) -> etree._Element:
    return etree.fromstring(cib or "<cib/>")


@cache
def _values(cib: str, xpath: str) -> tuple[str, ...]:
    return tuple(_parsed(cib).xpath(xpath))


@cache
def _logins(settings: bytes) -> frozenset[tuple[str, str]]:
    return frozenset(re.findall(r"pymysql://(\w+):(\w+)@", settings.decode()))


@cache
def _parameters(cib: str, node: str = "") -> dict[str, str]:
    """Return the values of each cloned primitive's parameters on *node*, as one text."""
    primitives = _parsed(cib).iterfind(".//clone/primitive")
    return {primitive.get("id"): " ".join(dict(_pairs(primitive, node)).values()) for primitive in primitives}


@cache
def active_addresses(cib: str) -> dict[str, str]:
    """Return the address of each IPaddr2 resource that no constraint bans from all nodes."""
    everywhere = "rule[@score='-INFINITY']/expression[@attribute='#uname'][@operation='defined']"
    banned = _parsed(cib).xpath(f"configuration/constraints/*[{everywhere}]/@rsc")
    return {
        primitive.get("id"): dict(_pairs(primitive, ""))["ip"]
        for primitive in _parsed(cib).iterfind(".//primitive[@type='IPaddr2']")
        if primitive.get("id") not in banned
    }


class Machines:
    """The Remote and the clock for *state*.

    Attributes:
        events: What has been started or stopped, such as ``stop galera n3``.
        commands: The words and the standard input of every command.
        contacted: Every host that a command was meant for.
        intercept: Gets each node and command first, and can return a result instead.
        after_command: Is called after each command.
    """

    def __init__(self, state: State) -> None:
        self.state = state
        self.nodes: tuple[str, ...] = tuple(state.machines)
        self.events: list[str] = []
        self.commands: list[tuple[list[str], str]] = []
        self.contacted: set[str] = set()
        self.intercept: Callable[[str, Sequence[str]], Result | None] = lambda node, words: None
        self.after_command: Callable[[], None] = lambda: None
        self._mutex = threading.Lock()

    def __getitem__(self, node: str) -> Machine:
        return self.state.machines[node]

    def monotonic(self) -> float:
        return self.state.now

    def sleep(self, seconds: float) -> None:
        # Fewer, longer pauses save CPU time.
        self.state.now += max(seconds, 15)

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        self.contacted.add(node)
        if node not in self.state.machines:
            raise Unreachable(f"{node} is unreachable")
        words = list(argv)
        while words[:2] == ["sh", "-c"] and (words[2].startswith(("#!", "eval")) or words[3:4] == ["to_completion"]):
            words = words[4:] if words[3] in ("to_completion", "sh") else words[3:]
        with self._mutex:
            self.commands.append((words, (stdin or b"").decode()))
            handler = "_" + words[0].rpartition("/")[2].replace("-", "_")
            answer = self.intercept(node, words) or getattr(self, handler)(node, words[1:], (stdin or b"").decode())
            self.schedule()
            self.after_command()
        return answer if isinstance(answer, Result) else Result(0, answer or "", "")

    # -- the cluster --------------------------------------------------------------------------------------------------

    @property
    def members(self) -> list[str]:
        return list(_values(self.state.cib, "configuration/nodes/node/@uname"))

    def is_online(self, node: str) -> bool:
        # With this token, the nodes keep losing each other.
        return node in self.state.machines and self[node].pacemaker and b"token: 31\n" not in self[node].corosync

    def _held_on(self, node: str) -> tuple[str, ...]:
        """Return the resources that deploy's hold keeps off *node*."""
        hold = "configuration/constraints/*[@id='quorate-deploy-hold']"
        applies = _values(self.state.cib, f"{hold}//expression/@value") in ((), (node,))
        return _values(self.state.cib, f"{hold}//resource_ref/@id") if applies else ()

    def schedule(self) -> None:
        """Start and stop the clones, as Pacemaker would."""
        cib = self.state.cib
        parameters = _parameters(self.state.cib)
        banned = _values(cib, "configuration/constraints/*[starts-with(@id, 'quorate-restore')]//resource_ref/@id")
        for node, machine in self.state.machines.items():
            wanted = set(parameters) - machine.failed if self.is_online(node) and not machine.standby else set()
            wanted = {name for name in wanted if f"{name}-clone" not in banned}
            wanted = {name for name in wanted if f"{name}-clone" not in self._held_on(node)}
            for name in machine.processes.keys() - wanted:
                del machine.processes[name]
                self.events.append(f"stop {name} {node}")
            for name in wanted - machine.processes.keys():
                settings = machine.read(READS.get(name, "none"))
                if b"broken" in settings or "broken" in _parameters(self.state.cib, node)[name]:
                    machine.failed.add(name)
                    continue
                machine.processes[name] = Process(settings, self.state.now + START_TIME)
                machine.data = "/var/lib/mysql/grastate.dat"
                self.events.append(f"start {name} {node}")

    def problem(self, node: str, service: str) -> str:
        """Return why clients cannot use an instance, or ""."""
        process = self[node].processes.get(service)
        if process is None or process.ready_at > self.state.now:
            return "It is starting"
        return "" if self.state.accounts.items() >= _logins(process.settings) else "Access denied"

    def serving(self, service: str) -> list[str]:
        drained = {server for machine in self.state.machines.values() for server in machine.drained}
        ready = (node for node in self.state.machines if not self.problem(node, service))
        return [node for node in ready if f"{service}/{node}" not in drained]

    def _crm_mon(self, node: str, arguments: list[str], stdin: str) -> str | Result:
        if not self[node].pacemaker:
            return Result(102, "", "Not connected")
        online = list(filter(self.is_online, self.members))
        quorum = str(2 * len(online) > len(self.members)).lower()
        nodes = E.nodes()
        resources = E.resources()
        failures = E.failures()
        history = E.node_history()
        clones = {
            name: etree.SubElement(resources, "clone", id=f"{name}-clone") for name in _parameters(self.state.cib)
        }
        for member in self.members:
            machine = self.state.machines.get(member, Machine())
            nodes.append(
                E.node(name=member, online=str(member in online).lower(), standby=str(machine.standby).lower())
            )
            for name, clone in clones.items():
                instance = etree.SubElement(
                    clone, "resource", id=name, resource_agent=f"ocf:quorate:{name}", role="Stopped"
                )
                if name in machine.processes:
                    instance.set("role", "Started")
                    etree.SubElement(instance, "node", name=member)
            for name in machine.failed:
                failures.append(E.failure(op_key=f"{name}_start_0", node=member, exitreason=machine.exit_reason))
                counts = {"id": name, "fail-count": "3", "migration-threshold": "3"}
                history.append(E.node(E.resource_history(counts), name=member))
        for name in _parsed(self.state.cib).xpath("configuration/resources/primitive[@type='IPaddr2']/@id"):
            proxies = [member for member in online if "haproxy" in self[member].processes]
            holder = [E.node(name=member) for member in proxies if name not in self._held_on(member)][:1]
            if name not in active_addresses(self.state.cib):
                holder = []
            resources.append(E.resource(*holder, id=name, role="Started" if holder else "Stopped"))
        summary = E.summary(E.current_dc(present="true", name=node, with_quorum=quorum))
        return etree.tostring(E.result(summary, nodes, resources, failures, history), encoding="unicode")

    def _quorate_status(self, node: str, arguments: list[str], stdin: str) -> str:
        checks = {}
        for name, process in self[node].processes.items():
            problem = self.problem(node, name)
            backends = []
            if "/helthcheck" in _parameters(self.state.cib)[name]:
                problem = "probe_path returns 404"
            if b"maxconnrate 1\n" in process.settings:
                backends = [Backend("keystone", "keystone", server, "DOWN") for server in self.members]
            checks[name] = Check(True, True, problem, backends=backends)
        status = self._crm_mon(node, [], "")
        return Observation(node, status if isinstance(status, str) else "", checks).encode()

    def _cibadmin(self, node: str, arguments: list[str], stdin: str) -> str:
        assert self[node].pacemaker
        if "--patch" in arguments:
            self.state.cib = _patched(self.state.cib, stdin)
            return ""
        return _with_history(self.state.cib)

    def set_members(self, names: Sequence[str]) -> None:
        cib = etree.fromstring(self.state.cib or _tool("cibadmin", "--empty"))
        nodes = cib.find("configuration/nodes")
        known = {node.get("uname"): node for node in nodes}
        nodes[:] = [known.get(name, E.node(id=re.sub(r"\D", "", name), uname=name)) for name in sorted(set(names))]
        self.state.cib = etree.tostring(cib, encoding="unicode")

    def _crm_node(self, node: str, arguments: list[str], stdin: str) -> None:
        if "--remove" in arguments:
            self.set_members([member for member in self.members if member != arguments[-1]])

    def _crm_resource(self, node: str, arguments: list[str], stdin: str) -> None:
        if "--refresh" in arguments:
            self[arguments[4]].failed.discard(arguments[2])

    def _quorate_recover(self, node: str, arguments: list[str], stdin: str) -> None:
        if "--node" in arguments:
            self[arguments[-2]].failed.discard(arguments[-1])
            return
        for machine in self.state.machines.values():
            machine.failed.clear()

    def _corosync_cfgtool(self, node: str, arguments: list[str], stdin: str) -> None:
        for machine in self.state.machines.values():
            if machine.corosync:
                machine.corosync = machine.read(COROSYNC)

    def _corosync_quorumtool(self, node: str, arguments: list[str], stdin: str) -> str:
        listed = re.findall(r"name: (\w+)", self[node].corosync.decode())
        return " ".join(name for name, machine in self.state.machines.items() if machine.corosync and name in listed)

    def _systemctl(self, node: str, arguments: list[str], stdin: str) -> None:
        machine = self[node]
        starts = arguments[0] in ("enable", "reboot")
        if "corosync" in arguments:
            machine.corosync = (machine.corosync or machine.read(COROSYNC)) if starts else b""
        if "pacemaker" in arguments or "reboot" in arguments:
            machine.pacemaker = starts
            if starts and node not in self.members:
                self.set_members([*self.members, node])

    # -- a machine ----------------------------------------------------------------------------------------------------

    def _survey(self, node: str, arguments: list[str], stdin: str) -> str:
        machine = self[node]
        key = machine.read("/etc/corosync/authkey")
        reply = survey.Reply(
            system=machine.system.encode(),
            hostname=node.encode(),
            addresses=f"192.0.2.{node[1:]}".encode(),
            subnets=b"192.0.2.0/24",
            markers="\0".join(machine.markers).encode(),
            record=machine.record.encode(),
            is_busy=machine.is_busy,
            runs_pacemaker=machine.pacemaker,
            corosync=machine.read(COROSYNC),
            corosync_key=hashlib.sha256(key).hexdigest().encode() if key else b"",
            tls_everywhere=b"_tls" in machine.read("/etc/rabbitmq/rabbitmq-env.conf"),
            galera_tls=machine.galera_tls(),
            broker_version=b"",
            processors=b"4",
            memory=b"16000",
            agents=machine.agents.encode(),
            agents_version=machine.version.encode(),
            data=machine.data.encode(),
            has_proxy=bool(machine.read("/etc/haproxy/")),
            listeners=machine.read("/etc/haproxy/haproxy.cfg"),
            answers=[self._answer(machine, *question.split("=")) for question in arguments],
        )
        return msgspec.json.encode(reply).decode()

    @staticmethod
    def _answer(machine: Machine, kind: str, subject: str) -> bytes:
        if kind in ("package", "program"):
            return b"1" if (subject if kind == "package" else "fence-agents") in machine.packages else b""
        if kind == "interface":
            return b"1" if subject in machine.interfaces else b""
        if kind == "keys":
            keys = machine.keys(subject.rpartition("/")[2])
            return b"".join(b"%s\0%s\0" % (index.encode(), key) for index, key in keys.items())
        if subject not in machine.files:
            return b""
        content, access = machine.files[subject]
        if kind == "options":
            return content
        return f"{hashlib.sha256(content).hexdigest()} {access}".encode()

    def _sh(self, node: str, arguments: list[str], stdin: str) -> Result | None:
        """Interpret install.sh. The other short scripts only upload the package and list firewall rules."""
        if arguments[0] != "-s":
            return None
        machine = self[node]
        options = {name: value for name, _, value in (word.partition("=") for word in arguments)}
        staged = re.findall(r"^stage (\S+) (\S+ \S+ \d+) <<'END_OF_FILE'\n([^_]*)END_OF_FILE", stdin, re.MULTILINE)
        files = {path: (base64.b64decode(content), access) for path, access, content in staged}
        if "--restore" in options:
            machine.files |= {p: old for p, old in machine.backups.get(options["--restore"], {}).items() if p in files}
            return None
        if refusal := self._refusal(machine, files, stdin, "--replace-passwords" in options):
            return Result(2, "", f"install.sh: {refusal}")
        if "--dry-run" not in options:
            for path in files.keys() & machine.files.keys():
                if files[path] != machine.files[path] and "--backup" in options:
                    machine.backups.setdefault(options["--backup"], {}).setdefault(path, machine.files[path])
            repositories = tuple(path.rpartition("/")[0] for path in files if "-keys/" in path)
            machine.files = {p: file for p, file in machine.files.items() if not p.startswith(repositories)} | files
        return None

    @staticmethod
    def _refusal(machine: Machine, files: Files, script: str, replaces_passwords: bool) -> str:
        if "\ncheck_with corosync" in script and b"token: 3s" in files[COROSYNC][0]:
            return f"corosync rejects the new {COROSYNC}"
        for path in files.keys() & machine.files.keys():
            pattern = rb"(?:password|shared_secret) = (\S+)"
            old, new = (re.findall(pattern, version[path][0]) for version in (machine.files, files))
            if old != new and not replaces_passwords:
                return f"{path} has another password"
        return ""

    def _ndb_survey(self, node: str, arguments: list[str], stdin: str) -> str:
        """The programs are installed already. test_ndb_setup.py covers the archive."""
        is_prepared = self[node].has_sql_database
        service = ndb_setup.ServiceFacts(
            has_program=True, version="8.4.6", has_account=is_prepared, directory="database" if is_prepared else "empty"
        )
        facts = ndb_setup.MachineFacts(
            architecture="amd64",
            has_prefix=True,
            free_kib=2**30,
            archive="",
            client="mariadb",
            missing_libraries=[],
            services=[service] * (len(arguments) // 3),
        )
        return msgspec.json.encode(facts).decode()

    def _runuser(self, node: str, arguments: list[str], stdin: str) -> None:
        self[node].has_sql_database |= "ndb_initialize" in arguments

    def _lock(self, node: str, arguments: list[str], stdin: str) -> str:
        return self[node].lock or arguments[0]

    def _markers(self, node: str, arguments: list[str], stdin: str) -> None:
        action, *names = arguments
        assert not any("/" in name for name in names), names
        self[node].markers = self[node].markers | set(names) if action == "add" else self[node].markers - set(names)

    def _record(self, node: str, arguments: list[str], stdin: str) -> None:
        self[node].record = arguments[0]

    def _packages(self, node: str, arguments: list[str], stdin: str) -> None:
        self[node].packages.update(arguments[3:])
        if arguments[1] == "install" and arguments[2]:
            self[node].agents = agents_digest()
            self[node].version = quorate.__version__

    def _prepare(self, node: str, arguments: list[str], stdin: str) -> None:
        assert not self[node].data, f"the data of {node} was moved away"

    def _haproxy(self, node: str, arguments: list[str], stdin: str) -> str:
        machine = self[node]
        if arguments[0] == "reload" and "haproxy" in machine.processes:
            machine.processes["haproxy"].settings = machine.read(READS["haproxy"])
            self.events.append(f"reload haproxy {node}")
        elif arguments[0] in ("drain", "undrain"):
            machine.drained = machine.drained | set(arguments[1:]) if arguments[1:] else set()
        return "# pxname,svname,status,scur\n" + "".join(f"keystone,{member},UP,0\n" for member in self.members)

    def _address_move(self, node: str, arguments: list[str], stdin: str) -> str:
        """The machines have no connections. test_address_move.py runs the script on real interfaces."""
        return "02:00:00:00:00:01" if arguments[0] == "keep" else ""

    def _mariadb(self, node: str, arguments: list[str], stdin: str) -> str | Result:
        if self.problem(node, "galera") and self.problem(node, "ndb-sql"):
            return Result(1, "", "Can't connect")
        for user, password in re.findall(r"CREATE USER IF NOT EXISTS '(\w+)'@'%' IDENTIFIED BY '(\w+)'", stdin):
            self.state.accounts.setdefault(user, password)
        for user in re.findall(r"DROP USER IF EXISTS '(\w+)'@'%'", stdin):
            self.state.accounts.pop(user, None)
        return ""

    def _rabbitmqctl(self, node: str, arguments: list[str], stdin: str) -> str:
        brokers = [f"rabbit@{name}" for name in self.serving("rabbitmq")]
        return json.dumps({"disk_nodes": brokers, "running_nodes": brokers} if "cluster_status" in arguments else [])

    def _date(self, node: str, arguments: list[str], stdin: str) -> str:
        return "4000000000"

    def _empty_list(self, node: str, arguments: list[str], stdin: str) -> str:
        return "[]"

    def _true(self, node: str, arguments: list[str], stdin: str) -> None:
        pass

    def _false(self, node: str, arguments: list[str], stdin: str) -> Result:
        return Result(1, "", "")

    _adapt = _python3 = _empty_list
    _address_owner = _env = _ndb_prepare = _rabbitmq_queues = _timers = _touch = _true
    _database_is_starting = _test = _false
