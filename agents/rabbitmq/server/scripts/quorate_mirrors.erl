%% Keep thousands of mirrored queues from holding up the clients. This module is loaded only on RabbitMQ 3.
%%
%% An idle replica never rests. Its process of the module gm collects its garbage 250 ms after it has handled a message,
%% but the timer's own message starts the timer again: see force_gc in
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/gm.erl. A new clause handles that message
%% without starting the timer. Any other message still starts it.
%%
%% A returning broker stalls all queues. It starts all its mirrors at once, and each leader then waits for a transaction
%% behind those of all other queues: see on_vhost_up in rabbit_mirror_queue_misc.erl, in the same directory. Instead,
%% only a few mirrors join at a time.
%%
%% The loss of a broker stalls all queues too. So gm lets quorate_repairs.erl decide when it handles that loss.
%%
%% None of this has a setting, so the two modules are compiled again from their debug information. A module without
%% that information stays as it is.
-module(quorate_mirrors).
-export([start/0, add_in_turn/1]).

% The callbacks of gm. RabbitMQ's own get the prefix original_.
-define(CALLBACKS, [
  "handle_call(Request, From, State) -> handle_due({call, Request, From}, State).",
  "handle_cast(Message, State) -> handle_due({cast, Message}, State).",
  "handle_info(force_gc, State) ->
     garbage_collect(),
     {noreply, State#state{force_gc_timer = undefined}, flush_timeout(State)};
   handle_info(Message, State) -> handle_due({info, Message}, State).",
  "handle_due(Event, State = #state{group_name = Queue, members_state = Members, shutting_down = Stopping}) ->
     Classify = fun(Lost) ->
       Members =/= undefined andalso Stopping =:= false andalso not has_pending_messages(State)
         andalso quorate_repairs:loss(Queue, Lost)
     end,
     Handle = fun
       ({call, Request, From}, {noreply, Next, _}) -> original_handle_call(Request, From, Next);
       ({cast, Message}, {noreply, Next, _}) -> original_handle_cast(Message, Next);
       ({info, Message}, {noreply, Next, _}) -> original_handle_info(Message, Next);
       (_, Stop) when element(1, Stop) =:= stop -> Stop
     end,
     lists:foldl(Handle, {noreply, State, flush_timeout(State)}, quorate_repairs:due(Event, Classify))."
]).
-define(JOINS, 8).
% Milliseconds after which one more mirror may join, although none has finished.
-define(JOIN_TIMEOUT, 500).

start() ->
  recompile(rabbit_mirror_queue_misc, fun with_turns/1),
  % Without that module, the new callbacks would crash every replica.
  erlang:function_exported(quorate_repairs, due, 2) andalso recompile(gm, fun with_callbacks/1).

recompile(Module, Change) ->
  File = code:which(Module),
  case is_list(File) andalso beam_lib:chunks(File, [abstract_code]) of
    {ok, {Module, [{abstract_code, {raw_abstract_v1, Forms}}]}} ->
      {ok, Module, Code} = compile:noenv_forms(lists:flatten(lists:map(Change, Forms)), [binary]),
      {module, Module} = code:load_binary(Module, File, Code);
    _ -> ok
  end.

with_callbacks({function, Line, Name, Arity, Clauses})
    when Name =:= handle_call; Name =:= handle_cast; Name =:= handle_info ->
  {function, Line, list_to_atom("original_" ++ atom_to_list(Name)), Arity, Clauses};
with_callbacks({eof, _} = End) -> lists:map(fun parse/1, ?CALLBACKS) ++ [End];
with_callbacks(Form) -> Form.

parse(Source) ->
  {ok, Tokens, _} = erl_scan:string(Source),
  {ok, Form} = erl_parse:parse_form(Tokens),
  Form.

with_turns({function, Line, on_vhost_up, 1, [{clause, Line1, Arguments, Guards, Body}]}) ->
  {function, Line, on_vhost_up, 1, [{clause, Line1, Arguments, Guards, lists:map(fun with_turns/1, Body)}]};
with_turns({lc, Line, {call, _, {atom, _, add_mirror}, _}, [{generate, _, _, Queues}]}) ->
  {call, Line, {remote, Line, {atom, Line, ?MODULE}, {atom, Line, add_in_turn}}, [Queues]};
with_turns(Form) -> Form.

% The caller is a server of RabbitMQ, so another process receives the messages of the monitors.
add_in_turn(Queues) ->
  {_, Done} = spawn_monitor(fun() -> add(Queues, 0) end),
  receive
    {'DOWN', Done, _, _, normal} -> ok;
    {'DOWN', Done, _, _, Reason} -> exit(Reason)
  end.

add([], _) -> ok;
add(Queues, Running) when Running < ?JOINS -> add_next(Queues, Running);
add(Queues, Running) ->
  receive
    {'DOWN', _, _, _, normal} -> add(Queues, Running - 1);
    {'DOWN', _, _, _, Reason} -> exit(Reason)
  after ?JOIN_TIMEOUT -> add_next(Queues, Running)
  end.

% As in RabbitMQ's own loop, a mirror that exits does not fail the boot, but any other error does.
add_next([Queue | Others], Running) ->
  spawn_monitor(fun() -> try rabbit_mirror_queue_misc:add_mirrors(Queue, [node()], sync) catch exit:_ -> ok end end),
  add(Others, Running + 1).
