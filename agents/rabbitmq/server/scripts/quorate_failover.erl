%% Let the clients of a dead broker get their classic queues back. This module is loaded only on RabbitMQ 3.
%%
%% When a broker dies, the others promote the mirrors of its queues, and each of them deletes its unmirrored, transient
%% queues by name. Its clients reconnect meanwhile, and declare those queues again. That goes wrong in two ways.
%%
%% The clients starve the failover. A channel that declares a dead queue asks all brokers about it every 30 ms: see
%% retry_wait in https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_amqqueue.erl. Hundreds
%% of such channels leave no time for the transactions that they are waiting for. A channel interceptor makes them sleep
%% until the queue has a new leader, or is gone. The processes that run transactions also get a high priority, because a
%% transaction would otherwise wait for all busy processes of all brokers once for each of its locks.
%%
%% A consumer is orphaned. It declares its queue after one broker has deleted it, and before the next does. That deletes
%% the new queue's record and bindings, but not its process. So the client stays subscribed and receives nothing: this
%% is the service that "hangs after a failover until it is restarted". See
%% https://github.com/rabbitmq/rabbitmq-server/issues/9798. A process completes such a deletion. The channels then
%% cancel the consumers, as for any deleted queue, and the clients declare it again.
-module(quorate_failover).
% RabbitMQ's registry demands this attribute. `make check` compiles without RabbitMQ, which defines the behaviour.
-ifndef(WITHOUT_RABBITMQ).
-behaviour(rabbit_channel_interceptor).
-endif.
-export([start/0, description/0, applies_to/0, init/1, intercept/3]).

start() -> register(?MODULE, spawn(fun() -> repeat(ok) end)).

% A pause stops Mnesia and the registry, which ends the subscription and the registration. An error is logged once.
repeat(Previous) ->
  Outcome = try run_if_booted() catch _:Reason -> {error, Reason} end,
  lists:member(Outcome, [ok, Previous])
    orelse logger:warning("Quorate: cannot activate ~s, and will try again: ~0p", [?MODULE, Outcome]),
  timer:sleep(1000),
  repeat(Outcome).

run_if_booted() ->
  Booted = lists:member(catch rabbit_boot_state:get(), [core_started, ready]),
  Mnesia = whereis(mnesia_subscr),
  case Booted andalso is_pid(Mnesia) andalso ets:info(rabbit_queue, size) =/= undefined of
    true ->
      mnesia:subscribe({table, rabbit_queue, detailed}),
      unlink(Mnesia),
      run(Mnesia);
    false -> ok
  end.

run(Mnesia) ->
  % RabbitMQ opens no channel if two interceptors apply to the same method.
  Taken = lists:append([Other:applies_to() || {_, Other} <- rabbit_registry:lookup_all(channel_interceptor)]),
  lists:member('queue.declare', Taken)
    orelse rabbit_registry:register(channel_interceptor, <<"quorate_failover">>, quorate_failover),
  Workers = [Worker || {_, Worker, _, _} <- supervisor:which_children(worker_pool_sup)],
  [spawn(fun() -> catch sys:replace_state(Each, fun(State) -> process_flag(priority, high), State end, infinity) end)
    || Each <- [mnesia_tm, mnesia_locker | Workers]],
  watch(monitor(process, Mnesia)).

description() -> [].
applies_to() -> ['queue.declare'].
init(Channel) -> catch rabbit_channel:get_vhost(Channel).
% RabbitMQ passes every method to every interceptor, whatever applies_to returns.
intercept(Method, Content, _) when element(1, Method) =/= 'queue.declare' -> {Method, Content};
intercept(Method, Content, VHost) ->
  Name = rabbit_misc:r(VHost, queue, element(3, Method)),
  catch quorate_repairs:declared(Name),
  Outcome = (catch await_failover(Name)),
  % A client that has given up would not bind the queue. Its next connection could then consume from it in vain.
  case Outcome =/= timeout andalso has_client(0) of
    true -> {Method, Content};
    false -> rabbit_misc:amqp_error(not_found, "the failover of the queue has not ended in time", [], 'queue.declare')
  end.

has_client(Delay) -> receive {'EXIT', _, shutdown} = Exit -> self() ! Exit, false after Delay -> true end.

await_failover(Name) ->
  % A failed match means that there is nothing to wait for. The leader of a quorum queue is not a pid.
  [Pid] = leader(Name),
  false = lists:member(node(Pid), [node() | nodes()])
    andalso rpc:call(node(Pid), erlang, is_process_alive, [Pid]) =:= true,
  % RabbitMQ itself gives up after the same 60 s.
  await_change(Name, Pid, 240).

await_change(Name, Pid, Tries) ->
  case leader(Name) of
    [Pid] when Tries =:= 0 -> timeout;
    [Pid] -> has_client(250) andalso await_change(Name, Pid, Tries - 1);
    % The node monitor of a broker answers only after it has finished deleting queues.
    [] -> gen_server:multi_call([node() | nodes()], rabbit_node_monitor, partitions, 10000);
    _ -> ok
  end.

leader(Name) -> [amqqueue:get_pid(Each) || Each <- ets:lookup(rabbit_queue, Name), amqqueue:get_state(Each) =:= live].

watch(Mnesia) ->
  receive
    {'DOWN', Mnesia, _, _, _} -> ok;
    {mnesia_table_event, {delete, _, _, [Queue], _}} ->
      catch node(amqqueue:get_pid(Queue)) =:= node() andalso not amqqueue:is_durable(Queue)
        andalso spawn(fun() -> catch end_if_orphaned(Queue) end),
      watch(Mnesia);
    _ -> watch(Mnesia)
  end.

end_if_orphaned(Queue) ->
  {Name, Pid} = {amqqueue:get_name(Queue), amqqueue:get_pid(Queue)},
  % Mnesia reports a deletion just before it applies the deletion.
  timer:sleep(500),
  % A queue that is deleted in the ordinary way removes its record while it exits, so it never answers.
  {ok, Messages, Consumers} = gen_server2:call(Pid, stat, infinity),
  false = lists:member(Pid, leader(Name)),
  % The process must be killed, and not restarted. On any other exit, it would change the next queue of its name.
  {dictionary, Dictionary} = process_info(Pid, dictionary),
  [Supervisor | _] = proplists:get_value('$ancestors', Dictionary),
  Down = monitor(process, Pid),
  erlang:suspend_process(Supervisor),
  % The next queue of this name would crash on the directory of its index. If it exists already, it may be using that.
  ets:member(rabbit_queue, Name) orelse (catch rabbit_variable_queue:delete_crashed(Queue)),
  exit(Pid, kill),
  receive {'DOWN', Down, _, _, _} -> exit(Supervisor, kill) end,
  logger:warning("Quorate: cancelled ~b consumer(s) of ~ts, which RabbitMQ had deleted with ~b message(s)",
    [Consumers, rabbit_misc:rs(Name), Messages]).
