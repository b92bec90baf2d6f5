%% After the loss of a broker, repair first the mirrored queues that the clients wait for. Only for RabbitMQ 3.
%%
%% Each replica has a process of the module gm, and these form a ring. Removing a lost replica from its ring takes about
%% five Mnesia transactions, one after another. RabbitMQ begins that for all queues at once, so no queue works until
%% nearly all do. See the handler for DOWN in
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/gm.erl. Meanwhile, each consumer of a queue
%% without a leader polls it every 30 ms, and all hypervisors consume from the queue "compute".
%%
%% Here, an idle ring waits for its turn. First come the queues that have lost their leader, and among them those that
%% were declared most often. Those that have lost only a mirror follow slowly. A ring stops waiting when its leader gets
%% a message, or when the queue is declared on a broker whose replica waits.
%%
%% Invariants:
%%   1. A waiting process sends nothing to its ring, and drops no event. To the other replicas, it is only slow.
%%   2. A queue waits only if all its mirrors are synchronised, and the lost one needs no replacement. Until the repair,
%%      the lost mirror counts as synchronised, which would allow the promotion of a mirror that lacks messages.
-module(quorate_repairs).
-export([start/0, declared/1, due/2, loss/2]).

% How many repairs may have their turn together. Each begins with RabbitMQ's pause of 100 ms.
-define(TURNS, #{lost_leader => 64, lost_mirror => 4}).
% Milliseconds after which a repair that has not ended gives up its turn.
-define(TURN_TIMEOUT, 1000).

start() -> register(?MODULE, spawn_opt(fun() -> give_turns(gb_sets:new(), 0) end, [{priority, high}])).

%% Tell the local replica that a client declares its queue. A mirror has no other way to know the queue's consumers.
declared(Name) ->
  [Gm ! declared || Queue <- ets:lookup(rabbit_queue, Name), {Gm, _} <- amqqueue:get_gm_pids(Queue),
    node(Gm) =:= node()].

%% Return the events that the calling process of gm must handle now, in their order. Event is its latest one.
%% Classify takes a lost process, and returns a key of TURNS, or false if the repair may not wait.
due({info, declared}, _) ->
  put(quorate_declarations, declarations() + 1),
  release();
due(Event, Classify) ->
  case {release(), Event} of
    {[], {info, {'DOWN', _, process, Lost, noconnection}}} ->
      case {whereis(?MODULE), catch Classify(Lost)} of
        {Turns, Loss} when is_pid(Turns), is_map_key(Loss, ?TURNS) ->
          % If that process ends, its DOWN ends the wait. gm ignores a DOWN that is not from a neighbour.
          monitor(process, Turns),
          Turns ! {wait, {Loss, -declarations(), self()}},
          hold([Event]);
        _ -> [Event]
      end;
    {[], _} -> [Event];
    % The loss itself causes these three, and no client waits for them.
    {Held, {cast, {broadcast, {sender_death, _}, _}}} -> hold(Held ++ [Event]);
    {Held, {cast, {broadcast, {ensure_monitoring, _}, _}}} -> hold(Held ++ [Event]);
    {Held, {cast, {broadcast, hibernate_heartbeat, _}}} -> hold(Held ++ [Event]);
    % Another survivor has changed the ring. If it has recorded this loss, gm then saves a transaction for the DOWN.
    {Held, {cast, {'$gm', _, check_neighbours}}} -> [Event | Held];
    {Held, _} -> Held ++ [Event]
  end.

hold(Events) -> put(quorate_held_events, Events), [].

release() -> case erase(quorate_held_events) of undefined -> []; Events -> Events end.

declarations() -> case get(quorate_declarations) of undefined -> 0; Count -> Count end.

%% Classify the loss of a replica of the idle queue Name, as due/2 needs it.
loss(Name, Lost) ->
  [Queue] = ets:lookup(rabbit_queue, Name),
  Unsynchronised = amqqueue:get_slave_pids(Queue) -- amqqueue:get_sync_slave_pids(Queue),
  MayWait = Unsynchronised =:= [] andalso rabbit_policy:get(<<"ha-mode">>, Queue) =:= <<"all">>,
  case node(amqqueue:get_pid(Queue)) =:= node(Lost) of
    true -> MayWait andalso lost_leader;
    false -> MayWait andalso lost_mirror
  end.

% Waiting is sorted, and the atom lost_leader comes before lost_mirror.
give_turns(Waiting, Running) ->
  MayBegin = not gb_sets:is_empty(Waiting) andalso Running < maps:get(element(1, gb_sets:smallest(Waiting)), ?TURNS),
  receive
    {wait, Repair} -> give_turns(gb_sets:add(Repair, Waiting), Running);
    {'DOWN', _, _, _, _} -> give_turns(Waiting, Running - 1)
  after if MayBegin -> 0; true -> infinity end ->
    {{_, _, Gm}, Later} = gb_sets:take_smallest(Waiting),
    % Like any other request, this one is answered after the held events.
    spawn_monitor(fun() -> catch gen_server2:call(Gm, info, ?TURN_TIMEOUT) end),
    give_turns(Later, Running + 1)
  end.
