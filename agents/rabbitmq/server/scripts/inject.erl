%% Load the agent's code into the broker's VM before RabbitMQ boots. Directory has the source files. Preload and SyncLog
%% are the functions of preload.erl and sync_log.erl. A failure does not stop the boot, because it would stop all
%% brokers alike. It is logged, and kept for check_injection.erl.
%%
%% This and those two files are passed inside single quotes, so they must not contain any.
-module(inject).
-export([run/3]).

run(Directory, Preload, SyncLog) ->
  % The short-lived child VMs of the broker must not run this too.
  os:unsetenv("ERL_AFLAGS"),
  Load = fun
    (preload) -> Preload();
    (sync_log) -> SyncLog();
    (Module) ->
      File = filename:join(Directory, Module),
      case compile:noenv_file(File, [binary, return_errors]) of
        {ok, Module, Code} ->
          {module, Module} = code:load_binary(Module, File, Code),
          Module:start();
        {error, [{_, [FirstError | _]} | _], _} -> error(FirstError)
      end
  end,
  Attempt = fun(Part) ->
    try Load(Part), [] catch _:Reason -> [io_lib:format("~s: ~0P", [Part, Reason, 12])] end
  end,
  % Where RabbitMQ has no mirroring, OpenStack uses no classic queues, and needs no workaround for them.
  HasMirroring = code:which(rabbit_mirror_queue_master) =/= non_existing,
  ForMirrors = [quorate_repairs, quorate_mirrors, quorate_failover, quorate_minority_guard, quorate_routes],
  Parts = [preload, sync_log | [Module || HasMirroring, Module <- ForMirrors]],
  Errors = lists:join("; ", lists:flatmap(Attempt, Parts)),
  persistent_term:put(quorate_load_errors, Errors),
  % The log file is not open yet.
  LogAfterBoot = fun Retry() ->
    case catch rabbit:is_running() of
      true -> logger:error("Quorate: cannot load Erlang code from ~ts: ~ts", [Directory, Errors]);
      _ -> timer:sleep(1000), Retry()
    end
  end,
  Errors =:= [] orelse spawn(LogAfterBoot).
