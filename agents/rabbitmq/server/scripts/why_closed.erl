%% Return why the broker accepts no clients: stopped (by stop_app), paused, or its maintenance status.
%% Every kind of partition handling stops and restarts the application from the process rabbit_outside_app_process. See
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_node_monitor.erl.
-module(why_closed).
-export([run/0]).

run() ->
  case {whereis(rabbit_outside_app_process), rabbit_boot_state:get()} of
    {undefined, stopped} -> stopped;
    {undefined, ready} -> rabbit_maintenance:status_local_read(node());
    _ -> paused
  end.
