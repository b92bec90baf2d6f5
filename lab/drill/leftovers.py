"""Prepare a real cluster for each scenario, and remove what a run has created. Nothing else is ever repaired."""

from __future__ import annotations

import re
from contextlib import AbstractContextManager
from functools import partial

from quorate.admin.node.rabbitmq.ctl import text
from quorate.admin.workstation.deploy.nodes.lock import Lock
from quorate.admin.workstation.deploy.services.accounts import change_accounts, sql
from quorate.admin.workstation.progress import Progress
from quorate.lab.audits.runner import audit
from quorate.lab.checkers.base import VALID
from quorate.lab.cluster import health, iptables
from quorate.lab.drill import undo
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.healing import healed_by
from quorate.lab.workloads.nova_api import NovaApiWorkload
from quorate.lab.workloads.rpc import PROCESS_NAME
from quorate.lib.errors import Failed, with_notes

_UNDO_FAULTS = f"""set -e; set -- {undo.DIRECTORY}/*; ({undo.FIRE}); rm -rf {undo.DIRECTORY}
{iptables.REMOVE}"""
# The RPC servers of a killed run would declare their queues again. This signal makes them delete the queues and exit.
_END_RPC_SERVERS = f"""pkill -USR1 -x {PROCESS_NAME} || exit 0
timeout 30 sh -c 'while pgrep -x {PROCESS_NAME}; do sleep 0.5; done' >/dev/null || pkill -KILL -x {PROCESS_NAME}"""


def require_healthy(cluster: RealCluster, timeout: float) -> None:
    """Raise Failed unless *cluster* can lose a node now. Each of the three checks waits up to *timeout* seconds.

    Pacemaker's view is not enough: a ``systemd:`` resource also counts as running in a partition.
    """
    health.wait_serving(cluster, timeout)
    findings = audit(cluster, timeout=timeout)
    if problems := [f"{finding.name}: {finding.detail}" for finding in findings if finding.value != VALID]:
        raise Failed(cluster.masked(f"{cluster} is not healthy: {'; '.join(problems)}"))
    cluster.wait_for(cluster.replica_problems, timeout)


class DrillRestorer:
    """The Restorer for a real cluster. It waits until the cluster is healthy, and ends the run after a timeout."""

    def __init__(self, cluster: RealCluster, progress: Progress) -> None:
        self._cluster = cluster
        self._progress = progress
        self._lock = Lock(cluster)

    def locked(self) -> AbstractContextManager[None]:
        """Keep other drills, ``deploy``, ``rotate`` and ``restart`` away from the cluster. Raises Failed.

        A node that is off must not prevent the cleanup. The other commands lock every node, so a lock on one node is
        enough to stop them.
        """
        return self._lock.held(needs_all=False)

    def restore(self, cib_before: str = "", *, audited: bool = False) -> str:
        cluster = self._cluster
        self._lock.require()
        if cluster.switches.failure:
            raise Failed(f"no further fault is injected, because {cluster.switches.failure}")
        # Always check a real cluster, because *audited* is also true for scenarios that have no audit.
        self.settle()
        if "rabbitmq" in cluster.services:
            # A queue from an earlier scenario could expire during this fault.
            self._delete_queues()
            # Some agents reset a broker to recover it, which loses its users.
            if not self._has_broker_user():
                user, password = cluster.amqp_login()
                cluster.exec(cluster.node_with("rabbitmq"), ["rabbitmqctl", "add_user", user], stdin=f"{password}\n")
                own = f"^{cluster.prefix}"
                vhost = cluster.broker_client.vhost
                cluster.ctl().text("set_permissions", "--vhost", vhost, user, own, rf"{own}|^amq\.default$", own)
        return ""

    def settle(self) -> None:
        with self._progress.step("checking that the cluster is healthy"):
            try:
                require_healthy(self._cluster, health.RECOVERY_TIMEOUT)
            except Failed as failure:
                raise Failed(f"no further fault is injected, because {failure}") from None
        for node in self._cluster.nodes:
            self._cluster.switches.forget(node)

    def clean(self) -> None:
        """Undo all faults, and delete every object whose name has the drill's prefix. Raises Failed at the end."""
        cluster = self._cluster
        steps = [partial(cluster.exec, node, ["sh", "-c", _UNDO_FAULTS], timeout=180) for node in cluster.nodes]
        steps += [partial(cluster.exec, node, ["sh", "-c", _END_RPC_SERVERS], timeout=60) for node in cluster.nodes]
        try:
            with (
                self._progress.step(f"removing timers, and objects named {cluster.prefix}*"),
                healed_by(*steps, self._clean_database, self._clean_broker, self._clean_cloud),
            ):
                pass
        except Failed as failure:
            raise Failed(f"{with_notes(failure)}. Run `quorate chaos clean` when the cluster is healthy") from None

    def _clean_database(self) -> None:
        cluster = self._cluster
        ours = re.compile(rf"^{cluster.prefix}\w+$", re.MULTILINE | re.ASCII).findall
        sql_nodes: list[str] = []
        if cluster.on_ndb:
            # NDB shares databases between its SQL nodes, but not users.
            sql_nodes.extend(cluster.nodes)
        elif "galera" in cluster.services:
            sql_nodes.append(cluster.node_with("galera"))
        for node in sql_nodes:
            names = ours(sql(cluster, node, "SHOW DATABASES; SELECT user FROM mysql.user;"))
            if drops := [f"DROP DATABASE IF EXISTS {name}; DROP USER IF EXISTS '{name}'@'%';" for name in set(names)]:
                change_accounts(cluster, node, "\n".join(drops))

    def _clean_broker(self) -> None:
        if "rabbitmq" in self._cluster.services:
            self._delete_queues()
            if self._has_broker_user():
                self._cluster.ctl().text("delete_user", self._cluster.amqp_login()[0])

    def _delete_queues(self) -> None:
        ctl = self._cluster.ctl()
        vhost = self._cluster.broker_client.vhost
        for name in (text(row, "name") for row in ctl.rows("list_queues", "--vhost", vhost, "name")):
            if name.startswith(self._cluster.prefix):
                ctl.text("delete_queue", "--vhost", vhost, name)

    def _has_broker_user(self) -> bool:
        return self._cluster.amqp_login()[0] in {text(row, "user") for row in self._cluster.ctl().rows("list_users")}

    def _clean_cloud(self) -> None:
        if self._cluster.foreign_cloud:
            raise Failed(self._cluster.foreign_cloud.rstrip("."))
        if self._cluster.url("nova-api"):
            # The preparation begins by deleting the key pairs of earlier runs.
            NovaApiWorkload().prepare(self._cluster)
