"""How a broker gets its code in a third of the time, so that it boots in two thirds.

While it boots, RabbitMQ asks each of the 700 modules of its applications for upgrades and feature flags. Erlang would
look for every one in some 90 directories, and halt all its schedulers for each. Loaded at once, before RabbitMQ begins,
from the directories in which they are, they are the same modules.
"""

from __future__ import annotations

# Erlang. An error of it stops no broker: what is not loaded is looked for as ever. The virtual machines that the broker
# starts for a moment have no use for it.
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
          {ok, [{application, App, Says}]} = file:consult(File),
          Needs = proplists:get_value(applications, Says, []),
          Walk(Needs ++ More, [{App, filename:dirname(File), proplists:get_value(modules, Says, [])} | Seen])
      end
  end,
  Found = Walk([rabbit], []),
  code:add_pathsa([Folder || {_, Folder, _} <- Found]),
  code:ensure_modules_loaded(lists:append([Modules || {_, _, Modules} <- Found]))
end
"""


def flags() -> str:
    """What Erlang's virtual machine takes from the variable ERL_AFLAGS before its command line."""
    return f"-eval '{' '.join(_PRELOAD.split())}'"
