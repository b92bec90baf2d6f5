"""The agents for MySQL NDB Cluster: ``mgmd`` (management node), ``data`` (data node) and ``sql`` (SQL node)."""
