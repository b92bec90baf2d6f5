"""The one node through which a tool reads and changes what the whole cluster shares, such as the CIB."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.lib.cluster.remote import Remote, Unreachable
from quorate.lib.errors import Unavailable
from quorate.lib.system.host import Result

PROBE_TIMEOUT = 30.0


@dataclass(frozen=True)
class Gateway:
    """One fixed *node* of *remote*. If a command's result is lost, the command is not repeated on another node."""

    remote: Remote
    node: str

    def run(self, argv: Sequence[str], *, timeout: float = 60.0, stdin: str = "") -> Result:
        """Run *argv* as root. Raises Unreachable, in which case the command may have taken effect."""
        return self.remote.run(self.node, argv, timeout=timeout, stdin=stdin.encode() or None)


def first_answering(remote: Remote, probe: Sequence[str]) -> Gateway:
    """Return the first node of *remote* on which *probe* succeeds. That command must change nothing.

    If *remote* has only one node, that node is returned without a probe. Raises Unavailable, with each node's cause, if
    none answers.
    """
    if len(remote.nodes) == 1:
        return Gateway(remote, remote.nodes[0])
    causes = []
    for node in remote.nodes:
        try:
            result = remote.run(node, probe, timeout=PROBE_TIMEOUT)
        except Unreachable as error:
            causes.append(str(error))
            continue
        if not result.rc:
            return Gateway(remote, node)
        causes.append(f"{node}: {probe[0]}: {result.last_line()}")
    raise Unavailable(f"no node answers: {'; '.join(causes)}")
