%% Return the errors that inject.erl has recorded, and whether the broker lacks either part of the minority guard.
%% The guard is needed only where RabbitMQ has mirrored queues and pauses a minority.
-module(check_injection).
-export([run/0]).

run() ->
  LacksGuard = code:which(rabbit_mirror_queue_master) =/= non_existing
    andalso application:get_env(rabbit, cluster_partition_handling) =:= {ok, pause_minority}
    andalso not (is_pid(whereis(quorate_minority_guard))
      andalso lists:keymember(quorate_minority_guard, 1, rabbit_registry:lookup_all(channel_interceptor))),
  #{errors => unicode:characters_to_binary(persistent_term:get(quorate_load_errors, [])), lacks_guard => LacksGuard}.
