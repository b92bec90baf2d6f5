"""Disconnect the clients as soon as the broker is in a minority, so that it confirms none of their messages.

When the peers time out, a mirrored queue drops its mirrors and confirms what they never received. RabbitMQ withholds
these confirms under ``pause_minority``, but not on a channel that has yet to send its first one, such as that of a
client which reconnected during the partition. See ``pause_partition_guard`` in
https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_node_monitor.erl.

The guard is no guarantee, because it races with those confirms, which follow the timeout by about 10 ms. The broker
would close the same connections moments later, when it pauses.
"""

from __future__ import annotations

# A failed match is ignored. Under Khepri, Mnesia lists no peers.
_GUARD = """\
spawn_opt(fun() ->
  net_kernel:monitor_nodes(true),
  (fun Watch() ->
    receive
      {nodedown, _} -> catch begin
        {ok, pause_minority} = application:get_env(rabbit, cluster_partition_handling),
        Members = mnesia:system_info(db_nodes),
        true = 2 * length(Members -- [node() | nodes()]) >= length(Members),
        [exit(Connection, kill) || Connection <- rabbit_networking:local_connections()]
      end;
      _ -> ok
    end,
    Watch()
  end)()
end, [{priority, high}])
"""


def flags() -> str:
    """Return the flags for ERL_AFLAGS that start the guard in the broker's VM."""
    return f"-eval '{' '.join(_GUARD.split())}'"
