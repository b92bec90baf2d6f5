"""Tables for MySQL Cluster (NDB): what it will not take of a schema, and the smallest change that it takes.

Nothing here runs on a cluster node: the agents load none of it, and ``make install`` leaves it out. It is the one
part of ``lib`` that needs a third-party package, the SQL parser sqlglot.
"""
