%% Crash the message store of the default virtual host until its supervisor gives up.
-module(crash_message_store).
-export([run/0]).

run() ->
  Crash = fun() -> case rabbit_vhost_sup_sup:get_vhost_sup(<<"/">>) of
      {ok, Sup} -> [exit(P, io_failure) || {msg_store_persistent, P, _, _} <- supervisor:which_children(Sup)];
      _ -> ok end end,
  spawn(fun() -> [begin catch Crash(), timer:sleep(700) end || _ <- lists:seq(1, 8)] end).
