"""Ask a machine what it has, and turn its answer into typed and validated facts.

Invariant: every path and every name of a package in the facts comes from the question, and never from the answer.
"""

from __future__ import annotations

import hashlib
import ipaddress
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from quorate.admin.installer import contents
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.revision import NodeRecord
from quorate.admin.workstation.nodeconfig.haproxy import read_listeners
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.sizing import ASSUMED_SIZE, MachineSize
from quorate.cib.topology.model import Listener
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Failed
from quorate.lib.untrusted import printable

NODE_RECORD = "/var/lib/quorate-site.json"
_TIMEOUT = 300.0
_COUNT = r"[1-9]\d{0,8}"
_NAME = r"[\w:][\w.:-]{0,254}"
_DIGEST = "[0-9a-f]{64}"
_VERSION = r"[\w.:~+-]{0,100}"


@dataclass(frozen=True)
class CorosyncNode:
    """An entry of Corosync's nodelist. *id* is 0 if there is none. The *addresses* of its links may be host names."""

    id: int
    addresses: tuple[str, ...]


@dataclass(frozen=True)
class CorosyncConf:
    """The *nodes* of a corosync.conf by name, and the options of its section *totem*, only for comparisons."""

    nodes: Mapping[str, CorosyncNode] = field(default_factory=dict)
    totem: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> CorosyncConf:
        """Read the *text* of the file. Raises ValueError for an invalid name, id or address."""
        nodes = {}
        for block in re.findall(r"\bnode\s*\{([^{}]*)\}", text):
            options = dict(re.findall(r"\b(\w+):\s*(\S+)", block))
            links = (value for name, value in sorted(options.items()) if re.fullmatch(r"ring\d_addr", name))
            if addresses := tuple(_matching(link, _NAME, "an address in corosync.conf") for link in links):
                name = _matching(options.get("name", addresses[0]), _NAME, "a name in corosync.conf")
                number = _matching(options.get("nodeid", "0"), r"\d{1,10}", "a nodeid in corosync.conf")
                nodes[name] = CorosyncNode(int(number), addresses)
        totem = re.search(r"\btotem\s*\{((?:[^{}]|\{[^{}]*\})*)\}", text)
        return cls(nodes, dict(re.findall(r"\b(\w+):\s*(\S+)", totem[1] if totem else "")))

    @property
    def is_cluster(self) -> bool:
        """Whether the file describes a real cluster. Debian's default file has only one node, on a loopback address."""
        return any(not node.addresses[0].startswith("127.") for node in self.nodes.values())


@dataclass(frozen=True)
class Questions:
    """What to look for on a machine, besides what every survey reports.

    *options* are the paths of oslo.config files, from which the type of the queues and the lifetime of tokens are read.
    """

    files: Sequence[ConfigFile] = ()
    packages: Collection[str] = ()
    programs: Collection[str] = ()
    interfaces: Collection[str] = ()
    options: Collection[str] = ()

    def as_arguments(self) -> list[str]:
        """Return the arguments for survey.sh."""
        arguments = [f"package={name}" for name in self.packages]
        arguments += [f"program={name}" for name in self.programs]
        arguments += [f"interface={name}" for name in self.interfaces]
        arguments += [f"options={path}" for path in self.options]
        for file in self.files:
            arguments.append(f"keys={file.owner}:{file.key_store}" if is_repository(file) else f"file={file.path}")
        return list(dict.fromkeys(arguments))


@dataclass(frozen=True)
class Facts:
    """What one machine has.

    Attributes:
        system: The distribution and its release, such as ``debian 12``.
        subnets: The IPv4 networks on its links, such as ``192.0.2.0/24``. Empty if it has no ``ip`` command yet.
        interfaces: The network interfaces in the question that exist.
        pending: The machine's :mod:`.markers`.
        record: The machine's site and revision. A node whose files were installed by hand has none.
        is_busy: Whether apt or a schema migration of an earlier run is still running.
        corosync_key: The SHA-256 of Corosync's key, or "".
        tls_everywhere: Whether its broker or its database's accounts have the settings of ``tls: all``.
        galera_tls: The value of ``tls`` that Galera's rendered options correspond to, or "" without that file.
        broker_version: The version of the installed package rabbitmq-server, or "".
        agents, agents_version: The :func:`agents_digest` and the version of the installed agents, or "".
        data: Printable text, only for messages, that shows that a database, a broker or a cluster has been in use.
        has_proxy: Whether HAProxy's configuration has a listener.
        listeners: The listeners of HAProxy that Quorate has rendered for a service.
        size: The machine's processors and memory, within the limits of its cgroup.
        installed: The packages and programs in the question that are present.
        options: The :func:`simple_options` of each wanted file that root owns, by path.
        files: The :func:`fingerprint` of each wanted file that exists, by path.
        keys: The keys by index of each of Keystone's repositories, by the name of its directory.
    """

    system: str = ""
    hostname: str = ""
    size: MachineSize = ASSUMED_SIZE
    addresses: frozenset[str] = frozenset()
    subnets: frozenset[str] = frozenset()
    interfaces: frozenset[str] = frozenset()
    pending: frozenset[str] = frozenset()
    record: NodeRecord | None = None
    is_busy: bool = False
    runs_pacemaker: bool = False
    corosync: CorosyncConf = field(default_factory=CorosyncConf)
    corosync_key: str = ""
    tls_everywhere: bool = False
    galera_tls: str = ""
    broker_version: str = ""
    agents: str = ""
    agents_version: str = ""
    data: str = ""
    has_proxy: bool = False
    listeners: tuple[Listener, ...] = ()
    installed: frozenset[str] = frozenset()
    options: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    keys: Mapping[str, Mapping[str, bytes]] = field(default_factory=dict, repr=False)


class Reply(msgspec.Struct, forbid_unknown_fields=True):
    """The output of survey.sh. In JSON, bytes are in base64."""

    system: bytes
    hostname: bytes
    processors: bytes
    memory: bytes
    addresses: bytes
    subnets: bytes
    markers: bytes
    record: bytes
    is_busy: bool
    runs_pacemaker: bool
    corosync: bytes
    corosync_key: bytes
    tls_everywhere: bool
    galera_tls: bytes
    broker_version: bytes
    agents: bytes
    agents_version: bytes
    data: bytes
    has_proxy: bool
    listeners: bytes
    answers: list[bytes]


def fingerprint(file: ConfigFile) -> str:
    """Return the SHA-256, owner, group and mode of *file*, separated by spaces."""
    return f"{hashlib.sha256(file.content).hexdigest()} {file.owner} {file.group} {file.mode:o}"


def agents_digest() -> str:
    """Return the SHA-256 of the list of checksums of this version's code for the nodes."""
    code = sorted(contents.code().items())
    listing = "".join(f"{hashlib.sha256(content).hexdigest()}  ./{path}\n" for path, (content, _) in code)
    return hashlib.sha256(listing.encode()).hexdigest()


def is_repository(file: ConfigFile) -> bool:
    """Return whether *file* is a key in one of Keystone's repositories."""
    return file.key_store not in ("", file.path)


def simple_options(content: bytes) -> dict[str, str]:
    """Return the options of an oslo.config file that are a number or a boolean, in lower case and without sections."""
    pattern = r"^(\w+) *= *(\d{1,10}|true|false) *$"
    return dict(re.findall(pattern, _text(content).lower(), re.MULTILINE | re.ASCII))


def survey(remote: Remote, node: str, questions: Questions) -> Facts:
    """Return the facts of *node*. Changes nothing. Raises Failed if it does not answer, or if the answer is invalid."""
    arguments = questions.as_arguments()
    reply = shell.decode(node, shell.run(remote, node, "survey", *arguments, timeout=_TIMEOUT), Reply)
    try:
        return _facts(reply, dict(zip(arguments, reply.answers, strict=True)))
    except ValueError as error:
        raise Failed(f"{node} has sent an invalid answer: {str(error)[:300]}") from None


def _facts(reply: Reply, answers: Mapping[str, bytes]) -> Facts:
    def answered(prefix: str) -> dict[str, bytes]:
        return {key.removeprefix(prefix): value for key, value in answers.items() if key.startswith(prefix) and value}

    return Facts(
        system=_matching(_text(reply.system), r"[\w. -]{0,60}", "the system in /etc/os-release"),
        hostname=_matching(_text(reply.hostname), _NAME, "its host name"),
        size=MachineSize(
            int(_matching(_text(reply.processors), _COUNT, "the number of its processors")),
            int(_matching(_text(reply.memory), _COUNT, "its memory in MiB")),
        ),
        addresses=frozenset(str(ipaddress.ip_address(word)) for word in _text(reply.addresses).split()),
        subnets=frozenset(str(ipaddress.IPv4Network(word)) for word in _text(reply.subnets).split()),
        interfaces=frozenset(answered("interface=")),
        pending=frozenset(filter(markers.is_valid, _text(reply.markers).split("\0"))),
        record=_record(reply.record),
        is_busy=reply.is_busy,
        runs_pacemaker=reply.runs_pacemaker,
        corosync=CorosyncConf.parse(_text(reply.corosync)),
        corosync_key=_matching(_text(reply.corosync_key), f"|{_DIGEST}", "the digest of Corosync's key"),
        tls_everywhere=reply.tls_everywhere,
        galera_tls=_matching(_text(reply.galera_tls), "|none|sst|all", "Galera's use of TLS"),
        broker_version=_matching(_text(reply.broker_version), _VERSION, "RabbitMQ's version"),
        agents=_matching(_text(reply.agents), f"|{_DIGEST}", "the digest of the agents"),
        agents_version=_matching(_text(reply.agents_version), _VERSION, "the version of the agents"),
        data=printable(_text(reply.data).partition("\n")[0][:200]),
        has_proxy=reply.has_proxy,
        listeners=tuple(read_listeners(_text(reply.listeners))),
        installed=frozenset(answered("package=") | answered("program=")),
        options={path: simple_options(content) for path, content in answered("options=").items()},
        files={path: printable(_text(answer)[:200]) for path, answer in answered("file=").items()},
        keys={path.rpartition("/")[2]: _keys(answer) for path, answer in answered("keys=").items()},
    )


def _text(data: bytes) -> str:
    return data.decode("utf-8", "replace").strip()


def _matching(text: str, pattern: str, meaning: str) -> str:
    if re.fullmatch(pattern, text, re.ASCII) is None:
        raise ValueError(f"{meaning} is {text[:80]!r}")
    return text


def _record(data: bytes) -> NodeRecord | None:
    try:
        return msgspec.json.decode(data, type=NodeRecord) if data else None
    except (msgspec.DecodeError, RecursionError):
        raise ValueError(f"{NODE_RECORD} is damaged. Delete it, or copy it from another node") from None


def _keys(data: bytes) -> dict[str, bytes]:
    """Return the keys of a repository by index. Like Keystone, ignore the files that are not named by a number."""
    fields = data.split(b"\0")
    return {
        index.decode(): key.strip()
        for index, key in zip(fields[::2], fields[1::2], strict=False)
        if re.fullmatch(rb"0|[1-9]\d{0,8}", index) and re.fullmatch(rb"[\w+/-]{43}=\s*", key)
    }
