"""Preload RabbitMQ's Erlang modules, which cuts loading time by two thirds and boot time by one third.

At boot, RabbitMQ inspects about 700 modules for upgrade steps and feature flags. Loading them on demand searches about
90 directories and pauses all schedulers for each module. Loading them in one batch avoids that.
"""

from __future__ import annotations

# Errors are ignored, as missing modules are still loaded on demand. ERL_AFLAGS is unset so that the broker's
# short-lived child VMs do not preload too.
_PRELOAD = """\
catch begin
  os:unsetenv("ERL_AFLAGS"),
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
  code:ensure_modules_loaded(lists:append([Modules || {_, _, Modules} <- Found]))
end
"""


def flags() -> str:
    """Return the value for ERL_AFLAGS."""
    return f"-eval '{' '.join(_PRELOAD.split())}'"
