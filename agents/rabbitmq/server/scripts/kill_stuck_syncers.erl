%% End the mirror synchronisations that wait for a mirror, on all brokers at once, and return their number.
%% Live mirrors answer within milliseconds. Several rounds are needed, because a queue blocks again for each pending
%% synchronisation request.
-module(kill_stuck_syncers).
-export([run/0]).

run() ->
  Waiting = fun() ->
    [Process || Process <- processes(),
      {current_function, {rabbit_mirror_queue_sync, Name, _}} <- [process_info(Process, current_function)],
      string:find(atom_to_list(Name), "await_slaves") =/= nomatch]
  end,
  Free = fun Free(Freed, Rounds) ->
    Seen = Waiting(),
    Seen =:= [] orelse timer:sleep(1000),
    case [Process || Process <- Waiting(), lists:member(Process, Seen)] of
      Stuck when Stuck =:= []; Rounds =:= 0 -> Freed;
      Stuck ->
        [exit(Process, kill) || Process <- Stuck],
        timer:sleep(500),
        Free(Freed + length(Stuck), Rounds - 1)
    end
  end,
  {Counts, _} = rpc:multicall([node() | nodes()], erlang, apply, [Free, [0, 5]], 10000),
  lists:sum([Count || Count <- Counts, is_integer(Count)]).
