"""Run actions of the DNS aliases earlier than Pacemaker would. The agent alone decides what to change."""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from xml.etree.ElementTree import Element

from quorate.agents.sentinel.observe.configuration import configured_aliases
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.cib import unmanaged_reason

AGENT = "/usr/lib/ocf/resource.d/quorate/dns-alias"
# Seconds after which an action is killed.
TIMEOUT = 20.0


def start_action(cluster: Cluster, alias: str, action: str, parameters: Mapping[str, str], delay: float = 0.0) -> None:
    """Run *action* of the resource *alias* in the background after *delay* seconds. The agent logs its own errors."""
    variables = [f"OCF_RESKEY_{name}={value}" for name, value in parameters.items()]
    argv = ["env", *variables, f"OCF_RESOURCE_INSTANCE={alias}", AGENT, action]
    timer = threading.Timer(delay, cluster.run, (argv, TIMEOUT))
    timer.daemon = True
    timer.start()


def monitor_now(cluster: Cluster, configured: Mapping[str, Mapping[str, str]], port: int) -> None:
    """Run the monitor of each of the *configured* aliases whose service listens on *port*, after a withdrawal."""
    for alias, parameters in configured.items():
        if port and parameters.get("service_port") == str(port):
            # Without an interval, the monitor ignores the health lease.
            start_action(cluster, alias, "monitor", parameters)


def notify_of_loss(cluster: Cluster, cib: Element, nodes: Collection[str], delay: float) -> None:
    """Tell each managed alias after *delay* seconds that *nodes* have left, as Pacemaker does after fencing them."""
    notification = {
        "CRM_meta_on_node": cluster.known_node,
        "CRM_meta_notify_type": "post",
        "CRM_meta_notify_operation": "stop",
        "CRM_meta_notify_stop_uname": " ".join(sorted(nodes)),
    }
    for alias, parameters in configured_aliases(cib).items():
        if not unmanaged_reason(cib, alias, cluster.known_node):
            start_action(cluster, alias, "notify", parameters | notification, delay=delay)
