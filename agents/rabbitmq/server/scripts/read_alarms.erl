%% Return the brokers that have an alarm. An alarm is left out if the local broker lacks the same resource too.
%% No other broker is asked, because each broker has a copy of the list of alarms.
-module(read_alarms).
-export([run/0]).

run() ->
  {Used, Watermark} = vm_memory_monitor:get_memory_use(bytes),
  Free = rabbit_disk_monitor:get_disk_free(),
  IsShort = fun
    (memory) -> is_number(Watermark) andalso 2 * Used > Watermark;
    (_) -> is_number(Free) andalso Free < 2 * rabbit_disk_monitor:get_disk_free_limit()
  end,
  Nodes = [atom_to_list(Node) || {{resource_limit, Resource, Node}, _} <- rabbit_alarm:get_alarms(), not IsShort(Resource)],
  lists:flatten(["answer=", lists:join(",", Nodes), ";"]).
