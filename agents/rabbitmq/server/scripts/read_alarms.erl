%% Return this broker's own alarms, each with the measured bytes and the limit. It asks no other broker.
-module(read_alarms).
-export([run/0]).

run() ->
  Alarms = rabbit_alarm:get_alarms(),
  IsRaised = fun(Resource) -> lists:keymember({resource_limit, Resource, node()}, 1, Alarms) end,
  Text = fun(Bytes) when is_number(Bytes) -> integer_to_list(trunc(Bytes)); (_) -> "0" end,
  {Used, Watermark} = vm_memory_monitor:get_memory_use(bytes),
  [{memory, IsRaised(memory), Text(Used), Text(Watermark)},
   {disk, IsRaised(disk), Text(rabbit_disk_monitor:get_disk_free()), Text(rabbit_disk_monitor:get_disk_free_limit())}].
