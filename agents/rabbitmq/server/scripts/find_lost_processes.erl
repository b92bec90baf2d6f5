%% Return the broker's own processes that have crashed so often that RabbitMQ no longer restarts them. Each of those has
%% a supervisor of its own, whose exit leaves the broker running.
-module(find_lost_processes).
-export([run/0]).

run() ->
  Lost = [atom_to_list(Id) || {Id, undefined, _, [rabbit_restartable_sup]} <- supervisor:which_children(rabbit_sup)],
  lists:flatten(["answer=", lists:join(",", Lost), ";"]).
