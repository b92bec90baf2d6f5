%% Keep a broker in the minority from confirming messages that the majority will never see.
%%
%% When the peers time out, a mirrored queue drops its mirrors and confirms what they never received. Under
%% pause_minority, a channel withholds these confirms if the connected nodes have changed since it last checked. But it
%% first checks at its first confirm, and then takes "no peers" for "no change". So a client that has just reconnected
%% gets false confirms. See pause_partition_guard in
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_node_monitor.erl.
%%
%% In a partial partition, two brokers lose each other but both reach a third. Both pause, which takes seconds.
%% Meanwhile each removes the other from the queues, and a mirror can take over from a leader that still confirms.
%% Mirroring allows only 100 ms for leaving a partial partition: see the DOWN handler in gm.erl, in the same directory.
%%
%% A broker that stops in the minority can hang with Mnesia still running. If the network returns then, its peers resume
%% from its tables, which list it as the live leader of its queues. They add empty mirrors, and promote one when it
%% dies.
%%
%% A broker that wakes after its peers have timed it out reconnects before it counts them, so it never pauses. It then
%% leads its own copy of each queue, and its processes still reach those of the majority's queues.
%%
%% Two Erlang processes in the broker's VM prevent all four. A channel that opens and publishes in the few milliseconds
%% before the listeners close is not covered. Neither process starts on RabbitMQ 4, which has no mirrored queues.
-module(quorate_minority_guard).
% RabbitMQ's registry demands this attribute. `make check` compiles without RabbitMQ, which defines the behaviour.
-ifndef(WITHOUT_RABBITMQ).
-behaviour(rabbit_channel_interceptor).
-endif.
-export([start/0, spawn_registrar/1, description/0, applies_to/0, init/1, intercept/3]).

start() ->
  spawn_registrar(?MODULE),
  register(?MODULE, spawn_urgent(fun() -> net_kernel:monitor_nodes(true), watch_peers() end)).

spawn_urgent(Function) -> spawn_opt(Function, [{priority, high}]).

%% For channels that open before the peers are lost: a channel interceptor makes that first check when the channel
%% opens. It changes no message.

description() -> [].
applies_to() -> [].
init(_) -> catch rabbit_node_monitor:pause_partition_guard().
intercept(Method, Content, _) -> {Method, Content}.

%% Register the channel interceptor Module early in the boot, before the listeners open, and again after each pause.
spawn_registrar(Module) -> spawn_urgent(fun() -> keep_registered(Module) end).

keep_registered(Module) ->
  Registry = monitor(process, await_registry()),
  try
    rabbit_registry:register(channel_interceptor, atom_to_binary(Module), Module)
  catch
    _:Reason -> logger:error("Quorate: cannot register ~s: ~0p", [Module, Reason])
  end,
  receive {'DOWN', Registry, _, _, _} -> keep_registered(Module) end.

await_registry() ->
  case whereis(rabbit_registry) of
    undefined -> timer:sleep(50), await_registry();
    Registry -> Registry
  end.

%% For later channels: close the AMQP listeners and connections at once. The pause can take over a second to do so.

watch_peers() ->
  receive
    {nodedown, Lost} -> catch protect_queues(Lost);
    {nodeup, Peer} -> spawn_urgent(fun() -> catch exit_if_left_behind(Peer) end);
    _ -> ok
  end,
  watch_peers().

% A failed match is ignored: a paused or booting broker has nothing to protect, and under Khepri, Mnesia lists no peers.
protect_queues(Lost) ->
  {ok, pause_minority} = application:get_env(rabbit, cluster_partition_handling),
  true = lists:member(rabbit_boot_state:get(), [ready, stopping]),
  Tables = whereis(mnesia_controller),
  Open = open_listeners(),
  Members = mnesia:system_info(db_nodes),
  % The peer must be connected already, because a new connection could reach a broker that has just restarted or resumed.
  [spawn_urgent(fun() -> catch exit_if_partial_partition(Lost, Peer) end)
    || Open =/= [], lists:member(Lost, Members), Peer <- nodes(), lists:member(Peer, Members)],
  true = in_minority(Members),
  [catch ranch:suspend_listener(Ref) || Ref <- Open],
  catch [catch exit(rabbit_connection_sup:reader(Connection), kill)
    || Ref <- Open, Connection <- ranch:procs(Ref, connections)],
  spawn_urgent(fun() -> timer:sleep(1000), catch await_peers(Lost, Members, Tables, Open) end).

open_listeners() ->
  [Ref || {Ref, _} <- ranch_server:get_listener_sups(), (catch ranch:get_status(Ref)) =:= running,
    (catch lists:member(rabbit_connection_sup, ranch_server:get_listener_start_args(Ref))) =:= true].

in_minority(Members) -> 2 * length(Members -- [node() | nodes()]) >= length(Members).

% The first broker to notice a partial partition exits. For the others, that is a crash, so they do not pause.
exit_if_partial_partition(Lost, Peer) ->
  lists:member(Lost, rpc:call(Peer, erlang, nodes, []))
    andalso rpc:call(Peer, rpc, call, [Lost, rabbit, is_running, []])
    andalso exit_broker("Partial partition", Lost).

% While a broker boots, Mnesia lists only the members that it has reached so far. So both must have booted. One peer's
% word is not enough, because after a partial partition the two ends would each say this of the other.
exit_if_left_behind(Peer) ->
  {ok, pause_minority} = application:get_env(rabbit, cluster_partition_handling),
  ready = rabbit_boot_state:get(),
  Members = mnesia:system_info(db_nodes),
  true = lists:member(Peer, Members) andalso rpc:call(Peer, rabbit, is_running, []),
  Others = rpc:call(Peer, mnesia, system_info, [running_db_nodes]) -- [node()],
  {Views, _} = rpc:multicall(Others, mnesia, system_info, [running_db_nodes]),
  2 * length([View || View <- Views, is_list(View), not lists:member(node(), View)]) > length(Members)
    andalso rabbit_boot_state:get() =:= ready andalso exit_broker("The majority has gone on without this broker", Peer).

% This ends with the pause, which stops Mnesia. If the peers return earlier, a broker that has begun to stop exits
% before they can load its tables. One that has not will not pause either, so it reopens its listeners.
await_peers(Lost, Members, Tables, Open) ->
  Stopping = rabbit_boot_state:get() =/= ready orelse is_pid(whereis(rabbit_outside_app_process)),
  case {in_minority(Members), Stopping, is_process_alive(Tables)} of
    {_, _, false} -> ok;
    {true, _, _} -> timer:sleep(100), await_peers(Lost, Members, Tables, Open);
    {false, true, _} -> exit_broker("The peers have returned before this broker could stop", Lost);
    {false, false, _} -> [catch ranch:resume_listener(Ref) || Ref <- Open]
  end.

exit_broker(Cause, Lost) ->
  erlang:display({Cause ++ ": exiting to protect the mirrored queues", {lost, Lost}}),
  erlang:halt(1, [{flush, false}]).
