"""Check SQL schemas for compatibility with MySQL Cluster (NDB), and convert them with minimal changes.

No SQL is parsed here. ``server`` loads a file into a temporary server, ``inspection`` builds a ``schema`` from a
server's information_schema, ``check`` applies the ``rules``, and ``convert`` applies the ``fixes``. ``live`` writes
the result as ALTER statements, and ``loading`` as a script for an empty database.

Agents never import this package, and only ``plugin`` is installed on cluster nodes.
"""
