"""The one-line description of a database server."""

from __future__ import annotations

import pytest

from quorate.lab.cluster.database import describe_server


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (
            "version\t10.11.6-MariaDB\nwsrep_cluster_size\t3\nwsrep_cluster_status\tPrimary\n"
            "wsrep_local_state_comment\tSynced\n",
            "10.11.6-MariaDB, Synced in a Primary component of 3",
        ),
        (
            "version\t9.7.4-cluster\nNdb_cluster_node_id\t21\nNdb_number_of_data_nodes\t3\n"
            "Ndb_number_of_ready_data_nodes\t2\n",
            "9.7.4-cluster, SQL node 21, 2 of 3 data nodes ready",
        ),
        ("version\t8.0.1\n", "8.0.1, not clustered"),
    ],
)
def test_server_description_has_version_and_cluster_state(output: str, expected: str) -> None:
    assert describe_server(output) == expected
