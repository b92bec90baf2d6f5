%% Refuse a message that a durable queue would miss. This module is loaded only on RabbitMQ 3.
%%
%% RabbitMQ routes with tables that it keeps only in memory. After all brokers have stopped or paused, a classic queue
%% and its bindings enter those tables only when the broker of its leader has booted. Until then, the other brokers find
%% no route to that queue, and confirm its messages as unroutable. See recover in
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_vhost.erl.
%%
%% A channel interceptor compares each message's route with the bindings of the durable queues. If a queue is missing,
%% the channel waits for it, and then closes with the error that a declaration of that queue would get.
%%
%% Only a binding with exactly the message's routing key counts. OpenStack has no others, and finding the patterns that
%% match would read all bindings of the exchange for each message.
-module(quorate_routes).
% RabbitMQ's registry demands this attribute. `make check` compiles without RabbitMQ, which defines the behaviour.
-ifndef(WITHOUT_RABBITMQ).
-behaviour(rabbit_channel_interceptor).
-endif.
-export([start/0, description/0, applies_to/0, init/1, intercept/3]).

% Five seconds outlast a transaction that changes a binding, and the withdrawal of a broker that has lost a table.
-define(TRIES, 50).
-define(PAUSE, 100).

start() -> quorate_minority_guard:spawn_registrar(?MODULE).

description() -> [].
% RabbitMQ passes every method anyway, and opens no channel if a plugin's interceptor lists the same method.
applies_to() -> [].
init(Channel) -> catch rabbit_channel:get_vhost(Channel).

intercept({'basic.publish', _, Exchange, Key, _, _} = Method, Content, VHost) ->
  % A channel that is closing discards the client's remaining messages.
  case get(?MODULE) =:= closing orelse (catch await_queues(rabbit_misc:r(VHost, exchange, Exchange), Key, ?TRIES)) of
    [Queue | _] ->
      put(?MODULE, closing),
      rabbit_misc:amqp_error(not_found, "durable ~s is down or inaccessible", [rabbit_misc:rs(Queue)], 'basic.publish');
    _ -> {Method, Content}
  end;
intercept(Method, Content, _) -> {Method, Content}.

await_queues(Exchange, Key, Tries) ->
  case lists:filter(fun outlives_its_broker/1, unreachable(Exchange, Key)) of
    [_ | _] when Tries > 0 -> timer:sleep(?PAUSE), await_queues(Exchange, Key, Tries - 1);
    Queues -> Queues
  end.

unreachable({resource, VHost, exchange, <<>>}, Key) ->
  [Queue || Queue <- [rabbit_misc:r(VHost, queue, Key)], not ets:member(rabbit_queue, Queue)];
unreachable(Name, Key) ->
  % The table is ordered by exchange and key. Its name means that the exchange may be transient.
  case ets:select(rabbit_semi_durable_route, [{{route, {binding, Name, Key, '$1', '_'}, '_'}, [], ['$1']}]) of
    [] -> [];
    Bound ->
      % A failed match leaves the message to RabbitMQ. Other types of exchange do not promise a route for an equal key.
      {ok, Exchange} = rabbit_exchange:lookup(Name),
      true = lists:member(element(3, Exchange), [direct, topic, fanout]),
      Probe = rabbit_basic:delivery(false, false, rabbit_basic:message(Name, Key, [], <<>>), undefined),
      lists:usort(Bound) -- [Queue || Queue <- rabbit_exchange:route(Exchange, Probe), ets:member(rabbit_queue, Queue)]
  end.

outlives_its_broker(Name) ->
  [none] =:= [amqqueue:get_exclusive_owner(Queue) || Queue <- ets:lookup(rabbit_durable_queue, Name)].
