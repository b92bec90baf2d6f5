"""The database of a lab as each node's own server tells it: its version, and its place in the cluster."""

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
_QUESTION = """\
SELECT 'version', VERSION();
SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_local_state_comment', 'wsrep_cluster_status', 'wsrep_cluster_size',
 'Ndb_cluster_node_id', 'Ndb_number_of_ready_data_nodes', 'Ndb_number_of_data_nodes');
"""


def parse_rows(output: str) -> dict[str, str]:
    """Parse two-column, tab-separated output of :data:`CLIENT` into a mapping."""
    return dict(line.split("\t", 1) for line in output.splitlines() if "\t" in line)


def places(lab: Lab) -> dict[str, str]:
    """Of each node with power, in words: which server it runs, and what that is in its cluster; why not, if silent."""
    if not {service("galera").clone, service("ndb-sql").clone} & set(lab.clones()):
        return {}
    found = {}
    for node in lab.running():
        try:
            found[node] = place(lab.exec(node, CLIENT, stdin=_QUESTION, timeout=10).out)
        except Failed as failure:
            found[node] = f"does not answer: {str(failure).splitlines()[0]}"
    return found


def place(said: str) -> str:
    """The rows that a server has *said*, in words."""
    status = parse_rows(said)
    words = status.get("version", "?")
    if "Ndb_cluster_node_id" in status:
        ready, all_of_them = status.get("Ndb_number_of_ready_data_nodes"), status.get("Ndb_number_of_data_nodes")
        return f"{words}, SQL node {status['Ndb_cluster_node_id']}, {ready} of {all_of_them} data nodes ready"
    if "wsrep_cluster_status" in status:
        component = f"{status['wsrep_cluster_status']} component of {status.get('wsrep_cluster_size')}"
        return f"{words}, {status.get('wsrep_local_state_comment')} in a {component}"
    return f"{words}, in no cluster"
