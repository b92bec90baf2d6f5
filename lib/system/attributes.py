"""Node attributes and cluster membership, through Pacemaker's command-line tools.

Attributes are private (``attrd_updater --private``): all nodes can read them, they disappear when their node leaves,
and changing them does not trigger a transition.
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Protocol

    # The parts of host.Result and host.Host that are needed here. That module imports this one.
    class Result(Protocol):
        rc: int
        out: str
        err: str

        def last_line(self) -> str: ...

    class Host(Protocol):
        def run(self, argv: list[str], *, timeout: float, env: dict[str, str]) -> Result: ...


COMMAND_TIMEOUT = 10.0
# Do not pass on the agent's environment. If OCF_RESKEY_CRM_meta_on_node is set, attrd_updater queries only that node,
# even with --all (observed with Pacemaker 2.1.5).
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}


class ClusterAttributes:
    """Implements ``host.Attributes`` for a live cluster. Methods raise OcfError(ERR_GENERIC) if a command fails."""

    __slots__ = ("_host", "_node")

    def __init__(self, host: Host) -> None:
        self._host = host
        self._node = ""

    def set(self, name: str, value: str) -> None:
        self._attrd("-n", name, "-U", value, "--private", "-d", "0")

    def clear(self, name: str) -> None:
        # Pass --private for a deletion too, because the first request for a name decides whether the attribute is
        # private.
        self._attrd("-n", name, "-D", "--private")

    def all(self, name: str) -> dict[str, str]:
        result = self._run(["attrd_updater", "-n", name, "-Q", "-A"])
        # The query fails with exit status 105 until some node has set the attribute.
        if result.rc != 0 and "does not exist" in result.err + result.out:
            return {}
        self._check(result)
        return parse_query(result.out)

    def members(self) -> frozenset[str]:
        result = self._run(["crm_node", "--partition"])
        self._check(result)
        return frozenset(result.out.split())

    def unmanaged_reason(self, resource: str, node: str) -> str:
        from xml.etree import ElementTree

        from quorate.lib.system.cib import unmanaged_reason

        result = self._run(["cibadmin", "--query", "--local"])
        self._check(result)
        try:
            return unmanaged_reason(ElementTree.fromstring(result.out), resource, node)
        except ElementTree.ParseError as error:
            raise OcfError(ERR_GENERIC, f"cannot parse the CIB: {error}") from None

    def quorate(self) -> bool:
        result = self._run(["crm_node", "--quorum"])
        self._check(result)
        return result.out.strip() == "1"

    def node(self) -> str:
        if not self._node:
            result = self._run(["crm_node", "--name"])
            self._check(result)
            self._node = result.out.strip()
        return self._node

    def _attrd(self, *arguments: str) -> None:
        self._check(self._run(["attrd_updater", *arguments]))

    def _run(self, argv: list[str]) -> Result:
        return self._host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)

    @staticmethod
    def _check(result: Result) -> None:
        if result.rc != 0:
            raise OcfError(ERR_GENERIC, f"Pacemaker command failed: {result.last_line()}")


def parse_query(text: str) -> dict[str, str]:
    """Parse the ``name="x" host="n1" value="v"`` lines of ``attrd_updater -Q -A`` to ``{node: value}``."""
    values = {}
    for line in text.splitlines():
        fields = dict(part.split("=", 1) for part in line.split('" ') if "=" in part)
        host = fields.get("host", "").strip('"')
        value = fields.get("value", "").strip('"')
        if host and value:
            values[host] = value
    return values
