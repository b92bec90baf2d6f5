%% Return two facts about this broker. "behind": it has a mirror of a queue that has no synchronised mirror, so that only
%% the leader has all messages. "waiting": one of its publishers has waited for a confirm for 200 ms.
%% This function reads only the local copy of the table of queues, because a queue or a peer may hang.
-module(confirm).
-export([run/1]).

run(ProbePrefix) ->
  Queues = case application:get_key(rabbit, vsn) of
    {ok, "3." ++ _} -> ets:tab2list(rabbit_queue);
    {ok, _} -> []
  end,
  %% Library functions make the first selection, because this code is interpreted and slow.
  BySynchronised = lists:zip(lists:map(fun amqqueue:get_sync_slave_pids/1, Queues), Queues),
  Behind = [Name || Queue <- proplists:get_all_values([], BySynchronised),
    [_ | _] = Mirrors <- [amqqueue:get_slave_pids(Queue)],
    Mirror <- Mirrors, node(Mirror) =:= node(),
    {resource, _, queue, Name} <- [amqqueue:get_name(Queue)],
    not lists:prefix(ProbePrefix, binary_to_list(Name))],
  Unconfirmed = fun(Channels) ->
    [Channel || Channel <- Channels,
      [{_, Count}] <- [catch rabbit_channel:info(Channel, [messages_unconfirmed])], Count > 0]
  end,
  %% A channel can hang too, so a separate process queries the channels.
  {Asker, Monitor} = spawn_monitor(fun() ->
    Publishing = Unconfirmed(rabbit_channel:list_local()),
    [timer:sleep(200) || Publishing =/= []],
    exit({waiting, Unconfirmed(Publishing)})
  end),
  Waiting = receive
    {'DOWN', Monitor, _, _, {waiting, Found}} -> Found
  after 400 ->
    exit(Asker, kill),
    demonitor(Monitor, [flush]),
    []
  end,
  lists:flatten(["answer=", ["behind," || Behind =/= []], ["waiting," || Waiting =/= []], ";"]).
