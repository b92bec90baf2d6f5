%% Suspend all queues for two minutes as soon as this broker has lost its peers.
-module(hang_queues_when_alone).
-export([run/0]).

run() ->
  spawn(fun Await() ->
    case nodes() of
      [] ->
        [catch erlang:suspend_process(amqqueue:get_pid(Queue)) || Queue <- rabbit_amqqueue:list()],
        timer:sleep(120000);
      _ -> timer:sleep(10), Await()
    end
  end).
