"""Check SQL schemas for compatibility with MySQL Cluster (NDB), and convert them with minimal changes.

``source`` splits a file into statements, ``reading`` builds a ``schema`` from them, ``check`` applies the ``rules``,
and ``convert`` applies the ``fixes``. ``loading`` renders the result as a dump, and ``live`` as ALTER statements.

Agents never import this package, and only ``plugin`` is installed on cluster nodes.
"""
