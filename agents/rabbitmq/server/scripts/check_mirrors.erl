%% Return whether this broker has a mirror of a queue that has no synchronised mirror, so that only the leader has all
%% messages. It reads only the local copy of the table, because a queue or a peer may hang.
-module(check_mirrors).
-export([run/1]).

run(ProbePrefix) ->
  IsBehind = fun(Queue) ->
    {resource, _, queue, Name} = amqqueue:get_name(Queue),
    Mirrors = amqqueue:get_slave_pids(Queue),
    amqqueue:get_sync_slave_pids(Queue) =:= [] andalso is_list(Mirrors)
      andalso lists:any(fun(Pid) -> node(Pid) =:= node() end, Mirrors)
      andalso string:prefix(binary_to_list(Name), ProbePrefix) =:= nomatch
  end,
  case application:get_key(rabbit, vsn) of
    {ok, "3." ++ _} ->
      case lists:any(IsBehind, ets:tab2list(rabbit_queue)) of
        true -> mirrors_behind;
        false -> mirrors_current
      end;
    {ok, _} -> mirrors_unsupported
  end.
