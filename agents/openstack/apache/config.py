"""Read from Apache's configuration where each WSGI application is served. Apache has no option that prints this.

See https://httpd.apache.org/docs/2.4/configuring.html and https://modwsgi.readthedocs.io/en/master/configuration.html.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from posixpath import dirname, join, normpath

from quorate.lib.system.addresses import split_port

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Protocol

    class Files(Protocol):
        """The file operations that reading Apache's configuration needs.

        The drill supplies copies of the host's files.
        """

        def read(self, path: str) -> bytes: ...
        def listdir(self, path: str) -> list[str]: ...
        def exists(self, path: str) -> bool: ...


WORD = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")
VARIABLE = re.compile(r"\$\{(\w+)\}")
# The document roots that hold only a distribution's placeholder page.
DEFAULT_DOCUMENT_ROOTS = ("", "/var/www", "/var/www/html")


class VirtualHost:
    """A ``<VirtualHost>`` section, or the main server. *addresses* are (address, port), where "" and 0 mean any."""

    def __init__(self, addresses: list[tuple[str, int]]) -> None:
        self.addresses = addresses
        self.names: list[str] = []
        self.tls = False
        self.document_root = ""
        # WSGIProcessGroup by enclosing section: ("directory" or "location", path), or ("", "") outside one.
        self.process_groups: dict[tuple[str, str], str] = {}


class Mount:
    """A ``WSGIScriptAlias``. *prefix* is its URL path without a trailing slash."""

    def __init__(self, prefix: str, script: str, process_group: str, virtual_host: VirtualHost) -> None:
        self.prefix = prefix
        self.script = script
        self.process_group = process_group
        self.virtual_host = virtual_host


class Config:
    """The configuration in file *path* and its includes. Unreadable files and invalid lines are skipped.

    *variables* is Apache's environment.

    Attributes:
        listens: The (address, port) of each ``Listen``. The address is "" for all addresses.
        daemons: The options of each ``WSGIDaemonProcess``, by group name.
        modules: The loaded modules, such as "wsgi".
        routes: The URL path or pattern of each ``ProxyPass``, ``ProxyPassMatch`` and ``WSGIScriptAliasMatch``.
        drop_in_directories: Directories from which the main server includes ``*.conf``.
    """

    def __init__(self, files: Files, path: str, variables: dict[str, str]) -> None:
        self.main = VirtualHost([("", 0)])
        self.virtual_hosts: list[VirtualHost] = []
        self.mounts: list[Mount] = []
        self.routes: list[str] = []
        self.listens: list[tuple[str, int]] = []
        self.daemons: dict[str, dict[str, str]] = {}
        self.modules = {"core", "so", "http", "log_config", "logio", "unixd", "version", "watchdog"}
        self.drop_in_directories: list[str] = []
        self._files = files
        self._variables = dict(variables)
        self._defined: set[str] = set()
        self._root = dirname(path)
        self._current = self.main
        self._section = ("", "")
        self._read(path, ())

    def mounts_of(self, patterns: Sequence[str]) -> list[Mount]:
        """Return the mounts whose script matches one of the shell *patterns*."""
        return [mount for mount in self.mounts if any(fnmatchcase(mount.script, pattern) for pattern in patterns)]

    def other_sites(self) -> list[str]:
        """Name what Apache serves besides :attr:`mounts`: the routes, and the virtual hosts with their own files."""
        with_mounts = [mount.virtual_host for mount in self.mounts]
        roots = [site.document_root for site in (self.main, *self.virtual_hosts) if site not in with_mounts]
        return self.routes + [root for root in roots if root not in DEFAULT_DOCUMENT_ROOTS]

    def sockets(self, mount: Mount) -> list[tuple[str, int, bool]]:
        """Return each (address or "", port, whether TLS is on) at which *mount* is served."""
        return [
            (address or listen_address, listen_port, self.uses_tls(listen_port))
            for address, port in mount.virtual_host.addresses
            for listen_address, listen_port in self.listens
            if port in (0, listen_port)
        ]

    def uses_tls(self, port: int) -> bool:
        """Return whether ``SSLEngine`` is on for *port*."""
        return self.main.tls or any(
            v.tls for v in self.virtual_hosts for _, bound_port in v.addresses if bound_port == port
        )

    def process_group(self, mount: Mount) -> str:
        """Return the daemon process group of *mount*, or "" if it is embedded in Apache's workers."""
        groups = {**self.main.process_groups, **mount.virtual_host.process_groups}
        subjects = {"": "/", "directory": f"{mount.script}/", "location": f"{mount.prefix}/"}
        # Apache applies the last matching section in its merge order, which is the sort order of these (kind, path)
        # keys.
        matching = [(kind, path) for kind, path in groups if subjects[kind].startswith(f"{path}/")]
        group = mount.process_group or groups.get(max(matching, default=("", "")), "")
        return group if group in self.daemons else ""

    def _read(self, path: str, parents: tuple[str, ...]) -> None:
        if path in parents:
            return
        try:
            text = self._files.read(path).decode("utf-8", "replace")
        except OSError:
            for name in self._list(path):
                self._read(join(path, name), (*parents, path))
            return
        for name, arguments in self._active_lines(text):
            if name == "</virtualhost":
                self._current = self.main
            elif name in ("</directory", "</location"):
                self._section = ("", "")
            elif name in ("include", "includeoptional") and arguments:
                self._include(normpath(join(self._root, arguments[0])), (*parents, path))
            elif arguments:
                self._server_directive(name, arguments)
                self._site_directive(name, arguments)

    def _active_lines(self, text: str) -> Iterator[tuple[str, list[str]]]:
        """Yield the lower-case name and the arguments of each line whose enclosing conditions hold."""
        conditions: list[bool] = []
        for raw_line in re.sub(r"\\\r?\n", "", text).splitlines():
            line = VARIABLE.sub(lambda match: self._variables.get(match[1], match[0]), raw_line.strip())
            if not line or line.startswith("#"):
                continue
            name, *arguments = (w.strip("\"'") for w in WORD.findall(line.rstrip(">") if line[0] == "<" else line))
            name = name.lower()
            if name in ("<ifmodule", "<ifdefine", "<iffile", "<macro"):
                conditions.append(self._holds(name, "".join(arguments)))
            elif name in ("</ifmodule", "</ifdefine", "</iffile", "</macro"):
                del conditions[-1:]
            elif all(conditions):
                yield name, arguments

    def _holds(self, section: str, condition: str) -> bool:
        subject = condition.lstrip("!")
        if section == "<ifmodule":
            present = re.sub(r"^mod_|_module$|\.c$", "", subject) in self.modules
        elif section == "<iffile":
            present = self._files.exists(join(self._root, subject))
        else:
            present = subject in self._defined
        return present != condition.startswith("!")

    def _include(self, pattern: str, parents: tuple[str, ...]) -> None:
        if pattern.endswith("/*.conf") and self._current is self.main:
            self.drop_in_directories.append(dirname(pattern))
        paths = ["/"]
        for part in pattern.split("/"):
            if set(part) & set("*?["):
                paths = [join(path, name) for path in paths for name in self._list(path) if fnmatchcase(name, part)]
            else:
                paths = [join(path, part) for path in paths]
        for path in paths:
            self._read(path, parents)

    def _list(self, directory: str) -> list[str]:
        try:
            return sorted(name for name in self._files.listdir(directory) if not name.startswith("."))
        except OSError:
            return []

    def _server_directive(self, name: str, arguments: list[str]) -> None:
        value = arguments[0]
        if name == "serverroot":
            self._root = value
        elif name == "define":
            self._defined.add(value)
            self._variables[value] = arguments[-1]
        elif name == "loadmodule":
            self.modules.add(value.removesuffix("_module"))
        elif name == "listen":
            self.listens.append(_socket_address(value if ":" in value else f":{value}"))

    def _site_directive(self, name: str, arguments: list[str]) -> None:
        value = arguments[0]
        options = {key: text.strip("\"'") for key, _, text in (word.partition("=") for word in arguments[1:])}
        if name == "<virtualhost":
            self._current = VirtualHost([_socket_address(word) for word in arguments])
            self.virtual_hosts.append(self._current)
        elif name in ("servername", "serveralias"):
            self._current.names += [split_port(word.rpartition("/")[2])[0] for word in arguments if "*" not in word]
        elif name == "documentroot":
            self._current.document_root = normpath(value)
        elif name in ("proxypass", "proxypassmatch", "wsgiscriptaliasmatch"):
            self.routes.append(value)
        elif name == "sslengine":
            self._current.tls = value.lower() == "on"
        elif name == "wsgiprocessgroup":
            self._current.process_groups[self._section] = value
        elif name in ("<directory", "<location"):
            self._section = (name[1:], value.rstrip("/"))
        elif name == "wsgidaemonprocess":
            self.daemons[value] = options
        elif name == "wsgiscriptalias" and len(arguments) > 1:
            group = options.get("process-group", "")
            self.mounts.append(Mount(value.rstrip("/"), normpath(arguments[1]), group, self._current))


def _socket_address(text: str) -> tuple[str, int]:
    address, port = split_port(text)
    return "" if address in ("*", "_default_", "0.0.0.0", "::") else address, int(port) if port.isdecimal() else 0
