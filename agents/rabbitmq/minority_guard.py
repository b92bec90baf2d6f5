"""Keep a broker in the minority from confirming messages that the majority will never see.

When the peers time out, a mirrored queue drops its mirrors and confirms what they never received. Under
``pause_minority``, a channel withholds these confirms if the connected nodes have changed since it last checked. But it
first checks at its first confirm, and then takes "no peers" for "no change". So a client that has just reconnected gets
false confirms. See ``pause_partition_guard`` in
https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_node_monitor.erl.

In a partial partition, two brokers lose each other but both reach a third. Both pause, which takes seconds. Meanwhile
each removes the other from the queues, and a mirror can take over from a leader that still confirms. Mirroring allows
only 100 ms for leaving a partial partition: see the ``DOWN`` handler in ``gm.erl``, in the same directory.

A broker that stops in the minority can hang with Mnesia still running. If the network returns then, its peers resume
from its tables, which list it as the live leader of its queues. They add empty mirrors, and promote one when it dies.

Two Erlang processes in the broker's VM prevent all three. A channel that opens and publishes in the few milliseconds
before the listeners close is not covered. Neither process starts on RabbitMQ 4, which has no mirrored queues.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.ctl import Control

# For channels that open before the peers are lost: a channel interceptor makes that first check when the channel opens.
# It changes no message. It is compiled after the boot so as not to delay it, and registered again after each pause.
_CHECK_NEW_CHANNELS = """\
fun() ->
  AwaitBoot = fun Await() -> (catch rabbit:is_running()) =:= true orelse begin timer:sleep(200), Await() end end,
  AwaitBoot(),
  {ok, Module, Code} = compile:forms([element(2, erl_parse:parse_form(element(2, erl_scan:string(Form)))) || Form <- [
    "-module(quorate_minority_guard).",
    "-behaviour(rabbit_channel_interceptor).",
    "-export([description/0, applies_to/0, init/1, intercept/3]).",
    "description() -> [].",
    "applies_to() -> [].",
    "init(_) -> catch rabbit_node_monitor:pause_partition_guard().",
    "intercept(Method, Content, _) -> {Method, Content}."
  ]], []),
  code:load_binary(Module, "", Code),
  (fun Register() ->
    Registry = monitor(process, rabbit_registry),
    catch rabbit_registry:register(channel_interceptor, atom_to_binary(Module), Module),
    receive {_, Registry, _, _, _} -> AwaitBoot(), Register() end
  end)()
end
"""

# For later channels: close the AMQP listeners and connections at once. The pause can take over a second to do so.
# AwaitPeers ends with the pause, which stops Mnesia. If the peers return earlier, a broker that has begun to stop exits
# before they can load its tables. One that has not will not pause either, so it reopens its listeners.
# The first broker to notice a partial partition exits. For the others, that is a crash, so they do not pause.
# The peer must be connected already, because a new connection could reach a broker that has just restarted or resumed.
# A failed match is ignored: a paused or booting broker has nothing to protect, and under Khepri, Mnesia lists no peers.
_WATCH_PEERS = """\
fun() ->
  register(quorate_minority_guard, self()),
  net_kernel:monitor_nodes(true),
  (fun Watch() ->
    receive
      {nodedown, Lost} -> catch begin
        {ok, pause_minority} = application:get_env(rabbit, cluster_partition_handling),
        true = lists:member(rabbit_boot_state:get(), [ready, stopping]),
        Tables = whereis(mnesia_controller),
        Open = [Ref || {Ref, _} <- ranch_server:get_listener_sups(), (catch ranch:get_status(Ref)) =:= running,
          (catch lists:member(rabbit_connection_sup, ranch_server:get_listener_start_args(Ref))) =:= true],
        Members = mnesia:system_info(db_nodes),
        Exit = fun(Cause) ->
          erlang:display({Cause ++ ": exiting to protect the mirrored queues", {lost, Lost}}),
          erlang:halt(1, [{flush, false}])
        end,
        [spawn_opt(fun() ->
          catch lists:member(Lost, rpc:call(Peer, erlang, nodes, []))
            andalso rpc:call(Peer, rpc, call, [Lost, rabbit, is_running, []])
            andalso Exit("Partial partition")
        end, [{priority, high}]) || Open =/= [], lists:member(Lost, Members),
          Peer <- nodes(), lists:member(Peer, Members)],
        InMinority = fun() -> 2 * length(Members -- [node() | nodes()]) >= length(Members) end,
        true = InMinority(),
        [catch ranch:suspend_listener(Ref) || Ref <- Open],
        catch [catch exit(rabbit_connection_sup:reader(Connection), kill)
          || Ref <- Open, Connection <- ranch:procs(Ref, connections)],
        AwaitPeers = fun AwaitPeers(Delay) ->
          timer:sleep(Delay),
          Stopping = rabbit_boot_state:get() =/= ready orelse is_pid(whereis(rabbit_outside_app_process)),
          case {InMinority(), Stopping, is_process_alive(Tables)} of
            {_, _, false} -> ok;
            {true, _, _} -> AwaitPeers(100);
            {false, true, _} -> Exit("The peers have returned before this broker could stop");
            {false, false, _} -> [catch ranch:resume_listener(Ref) || Ref <- Open]
          end
        end,
        spawn_opt(fun() -> catch AwaitPeers(1000) end, [{priority, high}])
      end;
      _ -> ok
    end,
    Watch()
  end)()
end
"""

_GUARD = f"""\
code:which(rabbit_mirror_queue_master) =/= non_existing andalso
  {{spawn({_CHECK_NEW_CHANNELS}), spawn_opt({_WATCH_PEERS}, [{{priority, high}}])}}
"""
# The guard is needed only where RabbitMQ has mirrored queues and pauses a minority.
_IS_MISSING = """\
code:which(rabbit_mirror_queue_master) =/= non_existing
  andalso application:get_env(rabbit, cluster_partition_handling) =:= {ok, pause_minority}
  andalso not (is_pid(whereis(quorate_minority_guard))
    andalso lists:keymember(quorate_minority_guard, 1, rabbit_registry:lookup_all(channel_interceptor))).
"""


def is_missing(control: Control) -> bool:
    """Return whether the running broker needs the guard, and lacks either of its parts. Raises ControlError."""
    return control.text("eval", " ".join(_IS_MISSING.split())).strip() == "true"


def flags() -> str:
    """Return the flags for ERL_AFLAGS that start the guard in the broker's VM."""
    return f"-eval '{' '.join(_GUARD.split())}'"
