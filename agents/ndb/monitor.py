"""The depth-10 check of a data node: a rolling restart after a configuration change.

A data node reads its configuration only when it starts, so the agent records a digest of it then. Once the current
digest differs and all data nodes are started, the first outdated node in ``peers`` fails its monitor, and Pacemaker
restarts it. This repeats until every node is up to date.
"""

from __future__ import annotations

import hashlib

from quorate.agents.ndb import config
from quorate.agents.ndb.client import STARTED, ManagementClient
from quorate.agents.ndb.state import DataNodeStore
from quorate.lib.ocf import Log
from quorate.lib.ocf.params import Params
from quorate.lib.system.deadline import Deadline


def current_config_digest(client: ManagementClient, params: Params, deadline: Deadline) -> str:
    """Return a digest of the cluster configuration, ``binary`` and ``options``. Raises HealthCheckError."""
    # Always use the first data node's section, so that digests can be compared between nodes.
    lines = client.show_config(config.FIRST_DATA_ID, deadline)
    lines += [text for name in ("binary", "options") if (text := params.given.get(name))]
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:16]


def check_restart_due(
    client: ManagementClient, store: DataNodeStore, params: Params, log: Log, deadline: Deadline
) -> bool:
    """Return whether this node is next in a rolling restart. Raises HealthCheckError or OcfError.

    If no digest was recorded at the start, record and publish the current one.
    """
    current = current_config_digest(client, params, deadline)
    statuses = client.data_node_statuses(deadline)
    recorded = store.config_digest()
    if not recorded:
        store.save_config_digest(current)
        store.publish_running()
    if recorded in ("", current):
        return False
    names = config.names_by_id(config.FIRST_DATA_ID, store.peers())
    if any(statuses[node_id].status != STARTED for node_id in names if node_id in statuses):
        log.info("monitor: configuration changed; the rolling restart waits until all data nodes are started")
        return False
    up_to_date = store.nodes_running_with(current)
    me = store.node()
    next_node = next((node for node in names.values() if node not in up_to_date), me)
    if next_node != me:
        log.info(f"monitor: configuration changed; {next_node} is next in the rolling restart")
    return next_node == me
