%% Flush Mnesia's transaction log to disk within a tenth of a second of each change.
%%
%% RabbitMQ flushes the log only on the broker that has made the change. After a power loss on all nodes, Mnesia can
%% load the tables of another broker. A new queue is then missing, together with its confirmed messages.
%%
%% This is passed inside single quotes, so it must not contain any.
-module(sync_log).
-export([run/0]).

run() ->
  Flush = fun() ->
    % disk_log:sync/1 would block the log, and with it the transactions of all brokers, for as long as this disk stalls.
    % A read only makes the log write its buffer to the file.
    disk_log:chunk(latest_log, start, 1),
    {ok, File} = file:open(filename:join(mnesia:system_info(directory), "LATEST.LOG"), [read, raw]),
    try file:datasync(File) after file:close(File) end
  end,
  Loop = fun Again(Flushed) ->
    timer:sleep(100),
    % Mnesia does not run before the boot, in a paused broker, or with Khepri.
    Again(try
      yes = mnesia:system_info(is_running),
      Writes = mnesia:system_info(transaction_log_writes),
      ok = if Writes =:= Flushed -> ok; true -> Flush() end,
      Writes
    catch _:_ -> none
    end)
  end,
  spawn(fun() -> Loop(none) end).
