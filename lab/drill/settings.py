"""Read the effective settings of the OpenStack services, Horizon and HAProxy from one node's files. No I/O."""

from __future__ import annotations

import ast
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

from quorate.agents.openstack import oslo_config
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lib.errors import Failed

Server = tuple[str, int]

_OTHER_PROJECTS = (
    *("aodh", "barbican", "blazar", "cloudkitty", "cyborg", "designate", "gnocchi", "ironic", "ironic-inspector"),
    *("magnum", "manila", "masakari", "mistral", "octavia", "swift", "trove", "vitrage", "watcher", "zaqar", "zun"),
)
"""The OpenStack projects that a cluster may run outside Pacemaker, and that no agent declares."""
PROJECTS = sorted({*_OTHER_PROJECTS, *(agent.project for agent in SERVICE_AGENTS if agent.project)})
"""The directories in /etc that have oslo.config files."""
_OSLO_FILE = re.compile(rf"/etc/({'|'.join(PROJECTS)})/.*\.(conf|ini)")
_HORIZON = "/etc/openstack-dashboard/local_settings"
_ASSIGNMENTS = (ast.Assign, ast.AnnAssign, ast.AugAssign)
_SECRET = re.compile(r"(password|passphrase|secret|key|token)s?$", re.IGNORECASE)
_ADDRESS = re.compile(r"(host|hostname|server|address|addr|\bip|_ip|url|uri|node|endpoint)(e?s|_list)?$", re.IGNORECASE)
# These options say what a service is called, and not where it connects. Horizon uses OPENSTACK_HOST only through other
# settings.
_OWN_NAME = re.compile(r"\[DEFAULT\] (host|cluster)|.* backend_host|ALLOWED_HOSTS|CSRF_TRUSTED_ORIGINS|OPENSTACK_HOST")
_LOCATION = re.compile(
    r"(?P<scheme>[\w+.-]*://|(?:tcp|ssl|udp|inet6?):)?"
    r"(?:\[(?P<bracketed>[\da-f:.]+)\]|(?P<host>\w[\w.-]*|[\da-f]*:[\da-f]*:[\da-f:]*))(?P<port>:\d*)?(?:/.*)?",
    re.ASCII,
)


@dataclass(frozen=True)
class ServiceSetting:
    """An option such as ``[database] connection``, and the *path* that sets it last. Its *value* may be secret."""

    project: str
    path: str
    name: str
    value: str = field(repr=False)

    def hosts(self) -> dict[str, bool]:
        """Map each word of the value that could be a host to whether the word is certainly a host, as in a URL.

        Logins are left out.

        Only a word that is certainly a host may be sent to a DNS server.
        """
        if _SECRET.search(self.name) or _OWN_NAME.fullmatch(self.name):
            return {}
        words = re.split(r"""[\s,;?&="']+""", " ".join(map(_without_logins, self.value.lower().split())))
        return {
            match["bracketed"] or match["host"].rstrip("."): bool(
                match["scheme"] or match["port"] or (_ADDRESS.search(self.name) and "?" not in self.value)
            )
            for match in map(_LOCATION.fullmatch, words)
            if match
        }


def _without_logins(url: str) -> str:
    """Turn ``SCHEME://LOGIN@A,LOGIN@B/PATH`` into ``://A,://B/PATH``. A password may have commas and slashes."""
    if "@" not in url:
        return url
    if "://" not in url:
        return ""
    _, *middle, last = url.split("@")
    return ",".join(f"://{server}" for server in [*(part.partition(",")[0] for part in middle if "," in part), last])


def options(text: str) -> dict[str, str]:
    """Return the expanded options of an oslo.config file by ``[SECTION] NAME``."""
    expanded = oslo_config.expand(oslo_config.parse(text))
    return {f"[{section}] {name}": value for (section, name), value in expanded.items()}


def effective(files: Mapping[str, str], configs: Collection[str] = ()) -> list[ServiceSetting]:
    """Return the settings in *files*, which are texts by path. Settings in ``FILE.d`` override settings in ``FILE``.

    *configs* are oslo.config files outside the usual directories. Raises Failed if a file of Horizon is not Python.
    """
    written: dict[str, oslo_config.Options] = {}
    origins = {}
    for path in sorted(files):
        main = re.sub(r"\.d/[^/]*\.conf$", "", path)
        if _OSLO_FILE.fullmatch(main) or main in configs:
            own = oslo_config.parse(files[path])
            written.setdefault(main, {}).update(own)
            origins.update({(main, *key): path for key in own})
    settings = []
    for main, merged in written.items():
        project = main.removeprefix("/etc/").partition("/")[0]
        for (section, name), value in oslo_config.expand(merged).items():
            settings.append(ServiceSetting(project, origins[main, section, name], f"[{section}] {name}", value))
    return [*settings, *_horizon(files)]


def _horizon(files: Mapping[str, str]) -> list[ServiceSetting]:
    """Read Horizon's settings without executing its files.

    A value consists of the strings and the earlier settings in its expression.
    """
    settings: dict[str, ServiceSetting] = {}
    fragments = sorted(path for path in files if path.startswith(f"{_HORIZON}.d/") and path.endswith(".py"))
    for path in (f"{_HORIZON}.py", *fragments):
        try:
            module = ast.parse(files.get(path, ""))
        except (SyntaxError, ValueError, RecursionError):
            raise Failed(f"{path} is not valid Python, so Horizon's settings cannot be checked") from None
        assignments = (node for node in ast.walk(module) if isinstance(node, _ASSIGNMENTS))
        for assignment in sorted(assignments, key=lambda node: node.lineno):
            if assignment.value is None:
                continue
            target = assignment.targets[0] if isinstance(assignment, ast.Assign) else assignment.target
            name = ast.unparse(target)
            strings = _strings(assignment.value, settings)
            if isinstance(assignment, ast.AugAssign):
                strings |= _strings(target, settings)
            value = " ".join(strings)
            settings = {key: setting for key, setting in settings.items() if not key.startswith(f"{name}[")}
            settings[name] = ServiceSetting("dashboard", path, name, value)
    return [setting for name, setting in settings.items() if name[0].isupper()]


def _strings(expression: ast.expr, earlier: Mapping[str, ServiceSetting]) -> set[str]:
    strings = set()
    for node in ast.walk(expression):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            strings.update(node.value.split())
        elif isinstance(node, ast.Name) and node.id in earlier:
            strings.update(earlier[node.id].value.split())
    return strings


@dataclass
class Proxy:
    """A section of HAProxy's configuration: its *binds*, its enabled *servers*, and the *backends* that it uses."""

    path: str
    name: str
    binds: list[Server] = field(default_factory=list)
    servers: list[Server] = field(default_factory=list)
    backends: list[str] = field(default_factory=list)


def proxies(files: Mapping[str, str]) -> list[Proxy]:
    """Return the sections of HAProxy that get clients. Unix sockets are left out."""
    paths = sorted(path for path in files if re.fullmatch(r"/etc/haproxy/(haproxy|[^/]*\.d/[^/]*)\.cfg", path))
    sections = [section for path in paths for section in _sections(path, files[path])]
    used = {name for section in sections for name in section.backends}
    return [section for section in sections if section.binds or section.name in used]


def _sections(path: str, text: str) -> list[Proxy]:
    sections: list[Proxy] = []
    section = Proxy(path, "")
    for line in text.splitlines():
        match line.partition("#")[0].split():
            case ["listen" | "frontend" | "backend", name, *_]:
                sections.append(section := Proxy(path, name))
            case ["global" | "defaults" | "peers" | "ring" | "log-forward", *_]:
                section = Proxy(path, "")
            case ["bind", addresses, *_]:
                section.binds += _sockets(addresses)
            case ["server", _, address, *flags] if "disabled" not in flags:
                section.servers += _sockets(address)
            case ["use_backend" | "default_backend", name, *_]:
                section.backends.append(name)
    return sections


def _sockets(addresses: str) -> Iterator[Server]:
    for address in addresses.lower().split(","):
        if match := re.fullmatch(r"(?:ipv[46]@)?\[?([\w.:*-]*?)\]?(?::(\d{1,5}))?", address):
            yield match[1], int(match[2] or 0)


def servers_behind(sections: Collection[Proxy], listener: Server) -> list[Server]:
    """Return the servers to which HAProxy forwards a connection to *listener*.

    The result is empty if HAProxy does not listen there.
    """
    host, port = listener
    binds = {(address, port) for address in ("127.0.0.1" if host == "localhost" else host, "", "*", "0.0.0.0", "::")}
    names = {name for front in sections if binds.intersection(front.binds) for name in (front.name, *front.backends)}
    return list(dict.fromkeys(server for section in sections if section.name in names for server in section.servers))
