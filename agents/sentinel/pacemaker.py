"""Decide from the CIB whether a failure may be reported, and report it with ``crm_resource --fail``."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from xml.etree.ElementTree import Element

from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.cib import fencing_enabled, primitive_and_parents, unmanaged_reason
from quorate.lib.system.host import RealHost, Result

# The timeouts in seconds for reading the CIB, for reporting a failure, for getting this node's name, and for nft.
QUERY_TIMEOUT = 5.0
REPORT_TIMEOUT = 10.0
NAME_TIMEOUT = 5.0
NFT_TIMEOUT = 3.0
COMMAND_NOT_FOUND = 127

PENDING_STATUS = "-1"
CANCELLED_STATUS = "1"
PENDING_RC = ("-1", "193")
SUCCESS_RC = ("0", "8", "190", "191")
# After these operations the resource is inactive on the node.
STOP_OPERATIONS = ("stop", "migrate_to")
# These operations do not show whether the resource is active.
IGNORED_OPERATIONS = ("notify", "meta-data", "delete", "cancel")


@dataclass(frozen=True)
class Veto:
    """The reason not to report a failure, or empty if there is none. *retry* is true if the reason may be temporary."""

    reason: str = ""
    retry: bool = False


class Cluster:
    """Access to the local cluster through Pacemaker's command-line tools, which are searched for in *path*."""

    def __init__(self, path: str = ENVIRONMENT["PATH"]) -> None:
        # Run the tools without the agent's OCF variables, which would make attrd_updater query only one node.
        self._env = {**ENVIRONMENT, "PATH": path}
        self._host = RealHost()
        self._node = ""

    @property
    def known_node(self) -> str:
        """The cached name of this node, or "" until :meth:`node` has succeeded."""
        return self._node

    def run(self, argv: list[str], timeout: float, *, stdin: str = "") -> Result:
        """Run *argv* in a clean environment for at most *timeout* seconds."""
        return self._host.run(argv, timeout=timeout, env=self._env, stdin=stdin.encode())

    def output(self, argv: list[str], timeout: float) -> str:
        """Like :meth:`run`, but return the standard output. Raises OSError with the command's error if it fails."""
        result = self.run(argv, timeout)
        if result.rc:
            raise OSError(result.last_line())
        return result.out

    def load_rules(self, commands: str) -> None:
        """Run the *commands* of nft. They may have secrets, so they are not on its command line. Raises OSError."""
        result = self.run(["nft", "-f", "-"], NFT_TIMEOUT, stdin=commands)
        if result.rc == COMMAND_NOT_FOUND:
            raise OSError("nft is missing: install nftables")
        if result.rc:
            # The further lines quote the rule.
            raise OSError(f"nft has exited with {result.rc}: " + result.err.partition("\n")[0])

    def node(self) -> str:
        """Return this node's name, cached after the first success. Raises OSError if ``crm_node`` fails."""
        self._node = self._node or self.output(["crm_node", "--name"], NAME_TIMEOUT).strip()
        if not self._node:
            raise OSError("crm_node has printed no name")
        return self._node

    def query(self) -> str:
        """Return the local copy of the CIB as XML. Raises OSError if ``cibadmin`` fails."""
        return self.output(["cibadmin", "--query", "--local"], QUERY_TIMEOUT)

    def report_failure(self, resource: str) -> Result:
        """Run ``crm_resource --fail`` for *resource* on this node."""
        return self.run(["crm_resource", "--fail", "-r", resource, "-N", self.node()], REPORT_TIMEOUT)


def report_veto(cib: Element, resource: str, node: str) -> Veto:
    """Return why a failure of *resource* on *node* must not be reported, or a Veto without a reason if it may be.

    A report requires that the resource is managed and active there, with no pending operation and no failure that is
    already awaiting recovery.
    """
    configuration = cib.find("configuration")
    lineage = primitive_and_parents(configuration, resource) if configuration is not None else []
    if configuration is None or not lineage:
        return Veto(f"{resource} is not in the cluster's configuration")
    state = next(
        (node_state for node_state in cib.iterfind("status/node_state") if node_state.get("uname") == node), None
    )
    nodes = [entry for entry in configuration.iterfind("nodes/node") if entry.get("uname") == node]
    if not nodes or state is None:
        return Veto(f"node {node} is not in the cluster")
    if reason := unmanaged_reason(cib, resource, node):
        return Veto(reason, retry=True)
    return _history_veto(state, resource, node)


def unclean_nodes(cib: Element, nodes: Collection[int]) -> list[str]:
    """Return the names of the departed *nodes* (Corosync ids) that did not shut down cleanly and so get fenced.

    A node that leaves cleanly in maintenance mode may keep its services running. With fencing disabled the result is
    empty, because a lost node may return at any moment.
    """
    if not fencing_enabled(cib):
        return []
    names = node_names(cib, nodes)
    return [
        name
        for state in cib.iterfind("status/node_state")
        if (name := state.get("uname")) in names and name and not _shut_down_cleanly(state)
    ]


def node_names(cib: Element, nodes: Collection[int]) -> set[str]:
    """Return the names of the nodes with these Corosync ids."""
    known = cib.iterfind("configuration/nodes/node")
    return {node.get("uname") or "" for node in known if _number(node, "id") in nodes}


def _shut_down_cleanly(state: Element) -> bool:
    """Detect a clean shutdown. A fenced node also has expected="down", but its resource history is erased."""
    return state.get("expected") == "down" and state.find("lrm") is not None


def _history_veto(state: Element, resource: str, node: str) -> Veto:
    """Veto a report unless the operation history shows the resource as active, idle and not already failed."""
    active = False
    for history in state.iterfind("lrm/lrm_resources/lrm_resource"):
        name, colon, number = (history.get("id") or "").partition(":")
        if name != resource or (colon and not number.isdecimal()):
            continue
        completed = []
        for operation in history.iterfind("lrm_rsc_op"):
            action = operation.get("operation")
            if operation.get("op-status") == PENDING_STATUS or operation.get("rc-code") in PENDING_RC:
                # A recurring monitor is pending until its first result, which is no reason to delay a report.
                if action == "monitor" and _is_recurring(operation):
                    continue
                return Veto(f"a {action} of {resource} is pending on {node}", retry=True)
            if action not in IGNORED_OPERATIONS and operation.get("op-status") != CANCELLED_STATUS:
                completed.append(operation)
        if any(_is_unresolved_failure(operation, completed) for operation in completed):
            return Veto(f"a failure of {resource} on {node} is already recorded")
        if completed and max(completed, key=_order).get("operation") not in STOP_OPERATIONS:
            active = True
    return Veto() if active else Veto(f"{resource} is not active on {node} according to the CIB")


def _is_unresolved_failure(failure: Element, completed: list[Element]) -> bool:
    """Return whether the operation failed and was followed by neither a one-off operation nor its own success.

    Pacemaker records a failed recurring monitor next to its last success, with the same call id.
    """
    if failure.get("rc-code") in SUCCESS_RC:
        return False
    for other in completed:
        if other is failure or _order(other) <= _order(failure):
            continue
        same = all(other.get(name) == failure.get(name) for name in ("operation", "interval"))
        if not _is_recurring(other) or (same and other.get("rc-code") in SUCCESS_RC):
            return False
    return True


def _is_recurring(operation: Element) -> bool:
    return operation.get("interval", "0") != "0"


def _order(operation: Element) -> tuple[int, int]:
    return _number(operation, "call-id"), _number(operation, "last-rc-change")


def _number(operation: Element, name: str) -> int:
    text = operation.get(name, "")
    return int(text) if text.isdecimal() else -1
