%% Flush Mnesia's transaction log to disk within a tenth of a second of each change.
%%
%% RabbitMQ flushes the log only on the broker that has made the change. After a power loss on all nodes, Mnesia can
%% load the tables of another broker. A new queue is then missing, together with its confirmed messages.
%%
%% This is passed inside single quotes, so it must not contain any.
-module(sync_log).
-export([run/0]).

run() ->
  Loop = fun Again(Flushed) ->
    timer:sleep(100),
    % Mnesia does not run before the boot, in a paused broker, or with Khepri.
    Again(try
      yes = mnesia:system_info(is_running),
      Writes = mnesia:system_info(transaction_log_writes),
      % mnesia:sync_log/0 would block the process that handles lost peers.
      ok = if Writes =:= Flushed -> ok; true -> disk_log:sync(latest_log) end,
      Writes
    catch _:_ -> none
    end)
  end,
  spawn(fun() -> Loop(none) end).
