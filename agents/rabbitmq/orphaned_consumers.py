"""Tell consumers that their queue was deleted during a failover, so that they declare it again.

When a broker dies, each of the others deletes its unmirrored, transient queues by name. A client that reconnects may
declare its queue after one broker has deleted it, and before the next does. That deletes the new queue's record and
bindings, but leaves its process running. So the client stays subscribed and receives nothing: this is the service that
"hangs after a failover until it is restarted". See https://github.com/rabbitmq/rabbitmq-server/issues/9798.

An Erlang process in the broker's VM completes such a deletion. The channels then cancel the consumers, as they do for
any deleted queue. Khepri has no Mnesia table to subscribe to, and the process stays idle.
"""

from __future__ import annotations

# A queue that is deleted in the ordinary way removes its record while it exits, so it never answers the call.
# Mnesia reports a deletion just before it applies it, hence the delay. A failed match means that all is well.
# The process must be killed, and not restarted: on any other exit, it would change the next queue of the same name.
_END_IF_ORPHANED = """\
fun(Queue) ->
  {Pid, Name} = {amqqueue:get_pid(Queue), amqqueue:get_name(Queue)},
  timer:sleep(500),
  {ok, Messages, Consumers} = gen_server2:call(Pid, stat, infinity),
  [] = [Now || Now <- mnesia:dirty_read(rabbit_queue, Name), amqqueue:get_pid(Now) =:= Pid],
  {dictionary, Dictionary} = process_info(Pid, dictionary),
  [Supervisor | _] = proplists:get_value(list_to_atom("$ancestors"), Dictionary),
  Down = monitor(process, Pid),
  erlang:suspend_process(Supervisor),
  exit(Pid, kill),
  receive {_, Down, _, _, _} -> exit(Supervisor, kill) end,
  logger:warning("Quorate: cancelled ~b consumer(s) of ~ts, which RabbitMQ had deleted with ~b message(s)",
    [Consumers, rabbit_misc:rs(Name), Messages])
end
"""

# This loop sees every change of every queue. Interpreted, it would do a third of the broker's work in a failover.
_LOOP = """\
watch(Mnesia, End) ->
  receive
    {_, Mnesia, process, _, _} -> ok;
    {mnesia_table_event, {delete, _, _, [Queue], _}} ->
      catch node(amqqueue:get_pid(Queue)) =:= node() andalso not amqqueue:is_durable(Queue)
        andalso spawn(fun() -> catch End(Queue) end),
      watch(Mnesia, End);
    _ -> watch(Mnesia, End)
  end.
"""

# A pause stops Mnesia, which ends the subscription. Events wait in the mailbox while the loop is being compiled.
_WATCH = f"""\
spawn(fun() ->
  register(quorate_orphaned_consumers, self()),
  Subscribe = fun() ->
    true = lists:member(rabbit_boot_state:get(), [core_started, ready]),
    Mnesia = whereis(mnesia_subscr),
    {{ok, _}} = mnesia:subscribe({{table, rabbit_queue, detailed}}),
    unlink(Mnesia),
    {{ok, Module, Code}} = compile:forms([element(2, erl_parse:parse_form(element(2, erl_scan:string(Form))))
      || Form <- ["-module(quorate_orphaned_consumers).", "-export([watch/2]).", "{_LOOP}"]], []),
    code:load_binary(Module, "", Code),
    Module:watch(monitor(process, Mnesia), {_END_IF_ORPHANED})
  end,
  (fun Repeat() -> catch Subscribe(), timer:sleep(1000), Repeat() end)()
end)
"""


def flags() -> str:
    """Return the flags for ERL_AFLAGS that start the process in the broker's VM."""
    return f"-eval '{' '.join(_WATCH.split())}'"
