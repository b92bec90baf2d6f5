"""A broker behind a fake socket. It reads and writes frames with pika's codec, which checks Quorate's own."""

from __future__ import annotations

from typing import Any

from pika import frame, spec

from tests.support.fake_host import FakeHost, FakeSocket


class FakeAmqpBroker:
    """Listens on 127.0.0.1:5672 of *host*.

    Attributes:
        received: The methods, message properties and bodies from all connections.
        instead: The reply to send in place of the usual one, by the type of the client's method.
    """

    def __init__(self, host: FakeHost) -> None:
        self.received: list[Any] = []
        self.instead: dict[type, list[Any]] = {}
        self.connections: list[_Connection] = []
        self.version = "3.10.8"
        self._host = host
        host.sockets["127.0.0.1", 5672] = self._accept

    def all(self, kind: type) -> list[Any]:
        return [each for each in self.received if isinstance(each, kind)]

    def _accept(self) -> _Connection:
        self.connections.append(_Connection(self._host, self))
        return self.connections[-1]


REPLIES = {
    spec.Connection.StartOk: [spec.Connection.Tune(2047, 131072, 60)],
    spec.Connection.Open: [spec.Connection.OpenOk()],
    spec.Connection.Close: [spec.Connection.CloseOk()],
    spec.Channel.Open: [spec.Channel.OpenOk()],
    spec.Confirm.Select: [spec.Confirm.SelectOk()],
    spec.Queue.Declare: [spec.Queue.DeclareOk("q", 0, 0)],
    spec.Basic.Publish: [spec.Basic.Ack(1)],
    spec.Basic.Get: [
        spec.Basic.GetOk(1, False, "", "q", 0),
        frame.Header(1, 1, spec.BasicProperties()),
        frame.Body(1, b"."),
    ],
}


class _Connection(FakeSocket):
    def __init__(self, host: FakeHost, broker: FakeAmqpBroker) -> None:
        super().__init__(host.clock, [])
        self._broker = broker
        self.closed = False

    def reply(self, *items: Any) -> None:
        """Send methods or frames to the client."""
        for item in items:
            self._pending += (item if isinstance(item, frame.Frame) else frame.Method(1, item)).marshal()

    def sendall(self, data: bytes, /) -> None:
        while data:
            size, item = frame.decode_frame(data)
            assert item is not None, "incomplete frame"
            encoded, data = data[:size], data[size:]
            assert item.marshal() == encoded, f"pika encodes {item} differently"
            if isinstance(item, frame.ProtocolHeader):
                self.reply(spec.Connection.Start(0, 9, {"version": self._broker.version}, "PLAIN", "en_US"))
            elif isinstance(item, frame.Method):
                assert item.channel_number == int(not item.method.NAME.startswith("Connection."))
                self._broker.received.append(item.method)
                self.reply(*(REPLIES | self._broker.instead).get(type(item.method), []))
            else:
                self._broker.received.append(item.properties if isinstance(item, frame.Header) else item.fragment)

    def recv(self, size: int, /) -> bytes:
        # TCP may split a frame anywhere.
        return super().recv(min(size, 11))

    def close(self) -> None:
        self.closed = True
