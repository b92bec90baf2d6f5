"""The agent for MariaDB Galera Cluster. Start reading at ``agent``, then ``state`` and ``election``."""
