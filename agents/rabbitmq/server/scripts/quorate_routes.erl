%% Refuse a message whose durable queue is down, instead of dropping it. This module is loaded only on RabbitMQ 3.
%%
%% RabbitMQ routes with tables that it keeps only in memory. After all brokers have stopped or paused, a classic queue
%% and its bindings enter those tables only when the broker of its leader has booted. Until then, the other brokers find
%% no route to that queue, and confirm its messages as unroutable. See recover in
%% https://github.com/rabbitmq/rabbitmq-server/blob/v3.10.8/deps/rabbit/src/rabbit_vhost.erl.
%%
%% If a message has no route although a durable queue is bound for it, a channel interceptor closes the channel with the
%% error that a declaration of that queue would get. A message that still reaches another queue passes, because
%% oslo.messaging does not send it again. So does a mandatory message, which RabbitMQ returns to its publisher.
%%
%% Only a queue's own binding with exactly the routing key counts. OpenStack has no others, and finding the patterns
%% that match would read all bindings of the exchange for each message.
-module(quorate_routes).
% RabbitMQ's registry demands this attribute. `make check` compiles without RabbitMQ, which defines the behaviour.
-ifndef(WITHOUT_RABBITMQ).
-behaviour(rabbit_channel_interceptor).
-endif.
-export([start/0, description/0, applies_to/0, init/1, intercept/3]).

% Milliseconds before a second look. A transaction that adds or removes a binding changes its tables one by one.
-define(PAUSE, 100).

start() -> quorate_minority_guard:spawn_registrar(?MODULE).

description() -> [].
% RabbitMQ passes every method anyway, and opens no channel if a plugin's interceptor lists the same method.
applies_to() -> [].
init(Channel) -> catch rabbit_channel:get_vhost(Channel).

intercept({'basic.publish', _, Name, Key, _Mandatory = false, _} = Method, Content, VHost) ->
  Exchange = rabbit_misc:r(VHost, exchange, Name),
  % A channel that is closing discards the client's remaining messages.
  case get(?MODULE) =:= closing orelse (catch down_queues(Exchange, Key) =/= [] andalso look_again(Exchange, Key)) of
    [Queue | _] ->
      put(?MODULE, closing),
      rabbit_misc:amqp_error(not_found, "durable ~s is down or inaccessible", [rabbit_misc:rs(Queue)], 'basic.publish');
    _ -> {Method, Content}
  end;
intercept(Method, Content, _) -> {Method, Content}.

look_again(Exchange, Key) -> timer:sleep(?PAUSE), down_queues(Exchange, Key).

down_queues(Exchange, Key) ->
  Bound = bound(Exchange, Key),
  case Bound =:= [] orelse lists:any(fun(Queue) -> ets:member(rabbit_queue, Queue) end, routed(Exchange, Key)) of
    true -> [];
    false -> [Name || Name <- Bound, Queue <- ets:lookup(rabbit_durable_queue, Name),
      amqqueue:get_exclusive_owner(Queue) =:= none]
  end.

bound({resource, VHost, exchange, <<>>}, Key) -> [rabbit_misc:r(VHost, queue, Key)];
% The table has the bindings of all durable queues, ordered by exchange and key.
bound(Exchange, Key) ->
  ets:select(rabbit_semi_durable_route, [{{route, {binding, Exchange, Key, '$1', '_'}, '_'}, [], ['$1']}]).

routed({resource, _, exchange, <<>>} = Default, Key) -> bound(Default, Key);
routed(Name, Key) ->
  % A failed match leaves the message to RabbitMQ. Other types of exchange do not promise a route for an equal key.
  {ok, Exchange} = rabbit_exchange:lookup(Name),
  true = lists:member(element(3, Exchange), [direct, topic, fanout]),
  Empty = rabbit_basic:message(Name, Key, [], <<>>),
  rabbit_exchange:route(Exchange, rabbit_basic:delivery(false, false, Empty, undefined)).
