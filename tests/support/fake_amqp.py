"""A broker behind a fake socket."""

from __future__ import annotations

from typing import Any

from pika import frame, spec

from tests.support.fake_host import FakeHost, FakeSocket


class FakeAmqpBroker:
    """Listens on 127.0.0.1:5672 of *host*.

    Attributes:
        received: The methods, message properties and bodies from all connections.
        instead: The reply to send in place of the usual one, by the type of the client's method.
        exchanges: The exchanges that exist. A message for any other closes the channel.
        unroutable: The exchanges that return each message.
        writes: How often the clients have written to their sockets.
        read_delay: The seconds that each few bytes of a reply take.
    """

    def __init__(self, host: FakeHost) -> None:
        self.received: list[Any] = []
        self.instead: dict[type, list[Any]] = {}
        self.connections: list[_Connection] = []
        self.exchanges = {"", "amq.topic"}
        self.unroutable: set[str] = set()
        self.writes = 0
        self.read_delay = 0.0
        self.version = "3.10.8"
        self._host = host
        host.sockets["127.0.0.1", 5672] = self._accept

    def all(self, kind: type) -> list[Any]:
        return [each for each in self.received if isinstance(each, kind)]

    def lose_bindings(self) -> None:
        """Stop routing through the existing exchanges. Binding them again does not help, but new ones work."""
        self.unroutable = self.exchanges - {""}

    def answer(self, method: Any) -> list[Any]:
        if type(method) in self.instead:
            return self.instead[type(method)]
        is_declaration = isinstance(method, spec.Exchange.Declare)
        if is_declaration and not method.passive:
            self.exchanges.add(method.exchange)
        elif isinstance(method, spec.Exchange.Delete):
            self.exchanges.discard(method.exchange)
        elif isinstance(method, spec.Queue.Delete):
            self.exchanges -= {f"{method.queue}.topic", f"{method.queue}.fanout"}
        elif is_declaration or isinstance(method, spec.Basic.Publish):
            if method.exchange not in self.exchanges:
                return [spec.Channel.Close(404, f"no exchange '{method.exchange}'", *divmod(method.INDEX, 1 << 16))]
            if not is_declaration and method.exchange in self.unroutable:
                return RETURNED if method.mandatory else REPLIES[spec.Basic.Publish]
        return REPLIES.get(type(method), [])

    def _accept(self) -> _Connection:
        self.connections.append(_Connection(self._host, self))
        return self.connections[-1]


REPLIES: dict[type, list[Any]] = {
    spec.Connection.StartOk: [spec.Connection.Tune(2047, 131072, 60)],
    spec.Connection.Open: [spec.Connection.OpenOk()],
    spec.Connection.Close: [spec.Connection.CloseOk()],
    spec.Channel.Open: [spec.Channel.OpenOk()],
    spec.Channel.Close: [spec.Channel.CloseOk()],
    spec.Queue.Declare: [spec.Queue.DeclareOk("q", 0, 0)],
    spec.Basic.Publish: [spec.Basic.Ack(1)],
    spec.Basic.Get: [
        spec.Basic.GetOk(1, False, "", "q", 0),
        frame.Header(1, 1, spec.BasicProperties()),
        frame.Body(1, b"."),
    ],
    spec.Exchange.Bind: [spec.Exchange.BindOk()],
}
RETURNED = [
    spec.Basic.Return(312, "NO_ROUTE", "x", "q"),
    frame.Header(1, 1, spec.BasicProperties()),
    frame.Body(1, b"."),
    spec.Basic.Ack(1),
]


class _Connection(FakeSocket):
    def __init__(self, host: FakeHost, broker: FakeAmqpBroker) -> None:
        super().__init__(host.clock, [])
        self._broker = broker
        self._queue = ""
        self._is_channel_closed = False
        self.closed = False

    def reply(self, *items: Any) -> None:
        """Send methods or frames to the client."""
        for item in items:
            self._is_channel_closed |= isinstance(item, spec.Channel.Close)
            self._pending += self._frame(item).marshal()

    def _frame(self, item: Any) -> Any:
        if isinstance(item, frame.Frame):
            return item
        if isinstance(item, spec.Queue.DeclareOk):
            item = spec.Queue.DeclareOk(self._queue, 0, 0)
        return frame.Method(0 if item.NAME.startswith("Connection.") else 1, item)

    def sendall(self, data: bytes, /) -> None:
        self._broker.writes += 1
        while data:
            size, item = frame.decode_frame(data)
            assert item is not None, "incomplete frame"
            data = data[size:]
            if isinstance(item, frame.ProtocolHeader):
                capabilities = {"publisher_confirms": True, "basic.nack": True}
                properties = {"version": self._broker.version, "capabilities": capabilities}
                self.reply(spec.Connection.Start(server_properties=properties))
            elif isinstance(item, frame.Method):
                if isinstance(item.method, spec.Queue.Declare):
                    self._queue = item.method.queue
                self._broker.received.append(item.method)
                if item.channel_number == 0 or not self._is_channel_closed:
                    self.reply(*self._broker.answer(item.method))
            else:
                self._broker.received.append(item.properties if isinstance(item, frame.Header) else item.fragment)

    def recv(self, size: int, /) -> bytes:
        self._clock.sleep(self._broker.read_delay)
        # TCP may split a frame anywhere.
        return super().recv(min(size, 11))

    def close(self) -> None:
        self.closed = True
