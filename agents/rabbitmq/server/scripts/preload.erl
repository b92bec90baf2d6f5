%% Preload RabbitMQ's Erlang modules, which cuts loading time by two thirds and boot time by one third.
%%
%% At boot, RabbitMQ inspects about 700 modules for upgrade steps and feature flags. Loading them on demand searches
%% about 90 directories and pauses all schedulers for each module. Loading them in one batch avoids that. A module that is
%% left out is still loaded on demand.
-module(preload).
-export([run/0]).

run() ->
  Walk = fun
    Walk([], Seen) -> Seen;
    Walk([App | More], Seen) ->
      File = code:where_is_file(atom_to_list(App) ++ ".app"),
      case lists:keymember(App, 1, Seen) orelse File =:= non_existing of
        true -> Walk(More, Seen);
        false ->
          {ok, [{application, App, Spec}]} = file:consult(File),
          Needs = proplists:get_value(applications, Spec, []),
          Walk(Needs ++ More, [{App, filename:dirname(File), proplists:get_value(modules, Spec, [])} | Seen])
      end
  end,
  Found = Walk([rabbit], []),
  code:add_pathsa([Folder || {_, Folder, _} <- Found]),
  code:ensure_modules_loaded(lists:append([Modules || {_, _, Modules} <- Found])).
