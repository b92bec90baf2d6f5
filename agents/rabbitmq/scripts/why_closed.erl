%% Return why the broker accepts no clients: stopped (by stop_app), paused, or its maintenance status.
%% The process rabbit_outside_app_process exists while partition handling has paused the broker.
-module(why_closed).
-export([run/0]).

run() ->
  case {whereis(rabbit_outside_app_process), rabbit_boot_state:get()} of
    {undefined, stopped} -> stopped;
    {undefined, ready} -> rabbit_maintenance:status_local_read(node());
    _ -> paused
  end.
