%% Return the quorum queues that wrongly list the local broker as their leader. It checks twice, to exclude queues that
%% have only just elected another leader. Corrected is returned unchanged, so that a repair needs no second command.
-module(find_stale_leaders).
-export([run/1]).

run(Corrected) ->
  Stale = fun() ->
    [#{vhost => VHost, name => Queue} || Record <- rabbit_amqqueue:list_local_leaders(),
      {Member, _} <- [amqqueue:get_pid(Record)],
      {resource, VHost, queue, Queue} <- [amqqueue:get_name(Record)],
      (catch ets:lookup_element(ra_state, Member, 2)) =/= leader]
  end,
  Before = Stale(),
  Before =:= [] orelse timer:sleep(2000),
  #{corrected => Corrected, stale_leaders => [Each || Before =/= [], Each <- Stale(), lists:member(Each, Before)]}.
