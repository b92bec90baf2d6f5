"""The command and query that read a node's Galera status."""

from __future__ import annotations

CLIENT = ("mariadb", "--batch", "--skip-column-names")
GALERA_STATUS = """\
SELECT VARIABLE_NAME, VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME IN
 ('WSREP_CLUSTER_STATUS', 'WSREP_CLUSTER_SIZE', 'WSREP_CLUSTER_STATE_UUID', 'WSREP_LOCAL_STATE_COMMENT', 'WSREP_READY');
"""


def parse_rows(output: str) -> dict[str, str]:
    """Parse two-column, tab-separated output of :data:`CLIENT` into a mapping."""
    return dict(line.split("\t", 1) for line in output.splitlines() if "\t" in line)
