"""Ask Pacemaker whether this node still needs the agents."""

from __future__ import annotations

from quorate.lib.cluster import crm_mon
from quorate.lib.errors import Failed
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.host import RealHost

_TIMEOUT = 30.0
# Exit codes: CRM_EX_DISCONNECT, and the program is not installed.
_NO_CLUSTER = (102, 127)


def active_resources() -> list[str]:
    """Return the ids of the ``ocf:quorate`` resources that are active on this node. Empty if Pacemaker is stopped.

    Raises:
        Failed: Pacemaker is running but does not answer.
    """
    host = RealHost()
    status = host.run(crm_mon.COMMAND, timeout=_TIMEOUT, env=ENVIRONMENT)
    if status.rc in _NO_CLUSTER:
        return []
    name = host.run(["crm_node", "--name"], timeout=_TIMEOUT, env=ENVIRONMENT)
    if status.rc or name.rc:
        raise Failed("Pacemaker does not report which resources run on this node: retry, or stop Pacemaker first")
    instances = crm_mon.parse(status.out).instances
    return sorted(
        instance.resource
        for instance in instances
        if ":quorate:" in instance.agent and instance.node == name.out.strip()
    )
