"""Check the SQL nodes of NDB Cluster."""

from __future__ import annotations

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed

SOCKET = "/run/mysqld/mysqld.sock"
# After reconnecting to the data nodes, an SQL node rejects writes until schema synchronization completes.
_WRITE_CHECK = "DELETE FROM quorate.receipts WHERE id = 'nobody has this.'; SHOW STATUS LIKE 'Ndb_number_of%data_nodes'"


def health_problems(cluster: ClusterUnderTest) -> tuple[str, ...]:
    """Describe the SQL nodes that reject writes or miss a data node, which Pacemaker still shows as started."""
    return tuple(
        f"ndb-sql on {node} {problem}" for node in cluster.nodes if (problem := _sql_node_problem(cluster, node))
    )


def _sql_node_problem(cluster: ClusterUnderTest, node: str) -> str:
    try:
        output = cluster.exec(node, ["mariadb", "--batch", "--skip-column-names"], stdin=_WRITE_CHECK, timeout=10).out
    except Failed as failure:
        return f"rejects writes ({str(failure).splitlines()[-1]})"
    total, ready = output.split()[1::2]
    return "" if ready == total else f"has {ready} of {total} data nodes"
