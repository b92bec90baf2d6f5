"""Update the DNS aliases earlier than Pacemaker would. If an update fails, the alias's monitor repeats it."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from xml.etree.ElementTree import Element

from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.sentinel.observe.configuration import configured
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.params import Params
from quorate.lib.system.cib import unmanaged_reason

AGENT = "/usr/lib/ocf/resource.d/quorate/dns-alias"
# Seconds after which an action of a DNS alias is killed.
TIMEOUT = 20.0


def start_action(cluster: Cluster, alias: str, action: str, parameters: Mapping[str, str], delay: float = 0.0) -> None:
    """Run *action* of the resource *alias* in the background after *delay* seconds. The agent logs its own errors."""
    variables = [f"OCF_RESKEY_{name}={value}" for name, value in parameters.items()]
    argv = ["env", *variables, f"OCF_RESOURCE_INSTANCE={alias}", AGENT, action]
    timer = threading.Timer(delay, cluster.run, (argv, TIMEOUT))
    timer.daemon = True
    # The node may be unable to start a thread.
    with suppress(RuntimeError):
        timer.start()


def of_service(aliases: Mapping[str, Mapping[str, str]], port: int) -> dict[str, Mapping[str, str]]:
    """Return those of the *aliases* whose service listens on *port*."""
    if not port:
        return {}
    return {alias: given for alias, given in aliases.items() if given.get("service_port") == str(port)}


def remove_peers(
    context: ActionContext, parameters: Mapping[str, str], withdrawn: Callable[[], Collection[str]]
) -> None:
    """Remove the DNS records of the *withdrawn* nodes.

    This runs the agent's code in the sentinel's process, because a new process would take CPU time from the clients
    during a failover.
    """
    DnsAlias(context, Params(DnsAlias.parameters, dict(parameters), lenient=True)).remove_records_of(withdrawn)


def notify_of_loss(cluster: Cluster, cib: Element, nodes: Collection[str], delay: float) -> None:
    """Tell each managed alias after *delay* seconds that *nodes* have left, as Pacemaker does after fencing them."""
    notification = {
        "CRM_meta_on_node": cluster.known_node,
        "CRM_meta_notify_type": "post",
        "CRM_meta_notify_operation": "stop",
        "CRM_meta_notify_stop_uname": " ".join(sorted(nodes)),
    }
    for alias, parameters in configured(cib, "dns-alias").items():
        if not unmanaged_reason(cib, alias, cluster.known_node):
            start_action(cluster, alias, "notify", parameters | notification, delay=delay)
