"""Move the clients of a database server to another one before a planned stop.

A stopping server fails the statements in progress: MariaDB Galera with error 1047 for about two seconds, and MySQL with
error 1053. OpenStack does not retry most of them, so a Nova server can stay in BUILD. The stop therefore
blocks the port, and closes each connection between two transactions. A closed connection fails a pool's ping, so the
pool reconnects, and the load balancer picks another server.
"""

from __future__ import annotations

from quorate.lib.ocf.daemon import Daemon
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.port_block import PortBlock

# In seconds. InnoDB refreshes information_schema.innodb_trx only if it has not been read for 0.1 s.
TRANSACTION_CACHE_TIME = 0.1
LONGEST_IDLE_TIME = 1.0


def client_port_block(agent: Daemon) -> PortBlock:
    """Return the block of the parameter ``port``. It includes loopback, which this node's load balancer uses."""
    context = agent.context
    port = agent.params.number("port")
    return PortBlock(agent.host, agent.log, context.instance, port, "", lifetime=context.timeout, loopback=True)


def required_idle_time(deadline: Deadline) -> float:
    """Return the seconds for which a connection must have been idle before it is closed.

    A short pause may be the one between a pool's ping and the request. So the required idle time starts at
    LONGEST_IDLE_TIME, and shrinks towards the *deadline*, after which busy clients would get errors anyway.
    """
    return LONGEST_IDLE_TIME * deadline.remaining() / deadline.length
