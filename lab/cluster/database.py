"""Query each node's database server for its version and cluster state."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.lab.services import service
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

CLIENT = ("mariadb", "--batch", "--skip-column-names")
GALERA_STATUS = """\
SELECT VARIABLE_NAME, VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME IN
 ('WSREP_CLUSTER_STATUS', 'WSREP_CLUSTER_SIZE', 'WSREP_CLUSTER_STATE_UUID', 'WSREP_LOCAL_STATE_COMMENT', 'WSREP_READY');
"""
# Lists both Galera and NDB variables. A server returns only those it has.
_STATUS_QUERY = """\
SELECT 'version', VERSION();
SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state_comment', 'wsrep_cluster_status', 'wsrep_cluster_size',
 'Ndb_cluster_node_id', 'Ndb_number_of_ready_data_nodes', 'Ndb_number_of_data_nodes');
"""


def parse_rows(output: str) -> dict[str, str]:
    """Parse two-column, tab-separated output of :data:`CLIENT` into a mapping."""
    return dict(line.split("\t", 1) for line in output.splitlines() if "\t" in line)


def describe_servers(lab: Lab) -> dict[str, str]:
    """Map each running node to a one-line description of its database server, or to the error of the query."""
    if not {service("galera").clone, service("ndb-sql").clone} & set(lab.clones()):
        return {}
    descriptions = {}
    for node in lab.running():
        try:
            descriptions[node] = describe_server(lab.exec(node, CLIENT, stdin=_STATUS_QUERY, timeout=10).out)
        except Failed as failure:
            descriptions[node] = f"does not answer: {str(failure).splitlines()[0]}"
    return descriptions


def describe_server(output: str) -> str:
    """Summarize the *output* of the status query in one line."""
    status = parse_rows(output)
    version = status.get("version", "?")
    if "Ndb_cluster_node_id" in status:
        ready, total = status.get("Ndb_number_of_ready_data_nodes"), status.get("Ndb_number_of_data_nodes")
        return f"{version}, SQL node {status['Ndb_cluster_node_id']}, {ready} of {total} data nodes ready"
    if "wsrep_cluster_status" in status:
        component = f"{status['wsrep_cluster_status']} component of {status.get('wsrep_cluster_size')}"
        return f"{version}, {status.get('wsrep_local_state_comment')} in a {component}"
    return f"{version}, not clustered"
