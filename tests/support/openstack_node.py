"""A fake node with an OpenStack API, for testing the agents."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService
from tests.support.calling import run_action
from tests.support.fake_host import HTTP_OK, FakeHost, FakeSocket

DATABASE = ("127.0.0.1", 3306)
CONF = (
    "[database]\nconnection = mysql+pymysql://u:sesame@127.0.0.1/main\n"
    "[api_database]\nconnection = mysql+pymysql://u:sesame@127.0.0.1/api\n"
)


class Machine:
    """A node with one of the APIs installed."""

    def __init__(self, agent: type[ApiService], host: FakeHost | None = None) -> None:
        self.agent = agent
        self.host = host or FakeHost()
        default = {p.name: p.default or "" for p in agent.parameters}
        self.port = ("127.0.0.1", int(default["port"]))
        self.config = default["config"]
        self.host.files.put("/usr/bin/uwsgi_python3", mode=0o755)
        self.host.files.put(default["ini"])
        self.host.files.put(self.config, CONF, 0o640)
        self.host.on_spawn = lambda process: self.host.serve(self.port, HTTP_OK)

    def act(self, action: str, depth: int = 0, **given: str):  # type: ignore[no-untyped-def]
        return run_action(self.agent, self.host, action, given, depth=depth, timeout=30)


def mysql_handshake(host: FakeHost) -> FakeSocket:
    sock = FakeSocket(host.clock, [b"J\0\0\0\x0a10.11"], closes=True)
    sock.sendall(b"")
    return sock
