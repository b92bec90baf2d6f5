%% Return whether this broker has a mirror of a queue that has no synchronised mirror, so that only the leader has all
%% messages. It reads only the local copy of the table, because a queue or a peer may hang.
-module(check_mirrors).
-export([run/1]).

run(ProbePrefix) ->
  case application:get_key(rabbit, vsn) of
    {ok, "3." ++ _} ->
      Queues = ets:tab2list(rabbit_queue),
      %% Library functions make the first selection, because this code is interpreted and slow.
      BySynchronised = lists:zip(lists:map(fun amqqueue:get_sync_slave_pids/1, Queues), Queues),
      Behind = [Name || Queue <- proplists:get_all_values([], BySynchronised),
        [_ | _] = Mirrors <- [amqqueue:get_slave_pids(Queue)],
        Mirror <- Mirrors, node(Mirror) =:= node(),
        {resource, _, queue, Name} <- [amqqueue:get_name(Queue)],
        not lists:prefix(ProbePrefix, binary_to_list(Name))],
      case Behind of
        [] -> mirrors_current;
        _ -> mirrors_behind
      end;
    {ok, _} -> mirrors_current
  end.
