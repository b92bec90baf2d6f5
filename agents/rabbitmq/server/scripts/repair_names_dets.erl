%% Make names.dets on the local broker refer to the logs that its quorum queues use, and remove the entries of queues
%% that were deleted in the meantime. Return the number of changes.
-module(repair_names_dets).
-export([run/0]).

run() ->
  {ok, Members} = ra_system:lookup_name(quorum_queues, directory),
  {ok, Names} = ra_system:lookup_name(quorum_queues, directory_rev),
  Known = fun(Log) -> ets:member(Members, Log) end,
  Wrong = [{Name, Log} || {Log, Process, _, Name, _} <- ets:tab2list(Members),
    is_pid(Process), is_process_alive(Process), dets:lookup(Names, Name) =/= [{Name, Log}]],
  ok = dets:insert(Names, Wrong),
  Gone = [Entry || {_, Log} = Entry <- ra_directory:list_registered(quorum_queues),
    not Known(Log), not filelib:is_dir(ra_env:server_data_dir(quorum_queues, Log))],
  [dets:delete_object(Names, Entry) || Entry <- Gone],
  ok = dets:sync(Names),
  length(Wrong) + length(Gone).
