"""Which network settings of RabbitMQ the agent refuses. A real shell evaluates ``rabbitmq-env.conf``."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from quorate.agents import registry
from quorate.agents.rabbitmq.server.layout import CONFIG_DIR, require_supported
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.host import RealHost
from tests.support.fake_host import FakeHost

IPV4 = "192.0.2.1"
IPV6 = "fd00::1"
HOST_NAMES = "uname() { echo n1; }; hostname() { echo n1.cloud.test; }\n"
INET6 = "'-proto_dist inet6_tcp'"
LOOPBACK = "listeners.tcp.1 = 127.0.0.1:5672\n"
Refusal = Callable[..., str]


@pytest.fixture
def host() -> FakeHost:
    return FakeHost()


@pytest.fixture
def refusal(host: FakeHost, tmp_path: Path) -> Refusal:
    """A function that returns the exit reason for the text of ``rabbitmq-env.conf`` and the peers' address, or ""."""
    script = tmp_path / "rabbitmq-env.conf"
    host.commands["/bin/sh"] = lambda argv: RealHost().run([*argv[:-1], str(script)], timeout=30, env={"HOME": "/"})

    def check(environment: str = "", address: str = IPV4) -> str:
        script.write_text(f"{HOST_NAMES}{environment}\n")
        try:
            require_supported(host, Params(registry.BY_NAME["rabbitmq"].parameters, {}, lenient=True), address, 5)
        except OcfError as error:
            return error.reason if error.rc == ERR_ARGS else pytest.fail(f"exit code {error.rc}")
        return ""

    return check


@pytest.mark.parametrize(
    ("environment", "address", "named"),
    [
        ("", IPV4, ""),
        ("USE_LONGNAME=true", IPV4, ""),
        ("NODENAME=rabbit@fd00::1", IPV4, "IPv6 address in the node name"),
        ("NODENAME=rabbit@n1\nRABBITMQ_NODENAME=rabbit@n1.cloud.test", IPV4, "set USE_LONGNAME=true"),
        ("NODENAME=rabbit@n1\nUSE_LONGNAME=true", IPV4, "needs a host name with a domain"),
        ("", IPV6, "Peers have IPv6 addresses"),
        (f"SERVER_ADDITIONAL_ERL_ARGS={INET6}", IPV6, "rabbitmqctl cannot reach"),
        (f"SERVER_ADDITIONAL_ERL_ARGS={INET6}\nCTL_ERL_ARGS={INET6}", IPV6, ""),
        ("ERL_FLAGS='-proto_dist inet6_tls'", IPV6, ""),
        ("SERVER_START_ARGS='-args_file /etc/rabbitmq/vm.args'", IPV6, ""),
        ("ERL_EPMD_ADDRESS=198.51.100.1", IPV4, "ERL_EPMD_ADDRESS"),
        ("ERL_EPMD_ADDRESS=198.51.100.1,192.0.2.1", IPV4, ""),
        ("ERL_EPMD_ADDRESS=198.51.100.1", "127.0.0.1", ""),
        ("NODE_IP_ADDRESS=127.0.0.1", IPV4, "No AMQP listener on 192.0.2.1:5672"),
        ("NODE_IP_ADDRESS=127.0.0.1\nERL_EPMD_ADDRESS=127.0.0.1", "", ""),
        ("NODENAME='unterminated", IPV6, ""),
    ],
)
def test_environment(refusal: Refusal, environment: str, address: str, named: str) -> None:
    reason = refusal(environment, address)
    assert named in reason if named else not reason


@pytest.mark.parametrize(
    ("files", "named"),
    [
        ({"rabbitmq.conf": "listeners.tcp.default = 5672"}, ""),
        ({"rabbitmq.conf": "listeners.tcp.default = 5673"}, "No AMQP listener"),
        ({"rabbitmq.conf": "# listeners.tcp = none\nlisteners.tcp.1 = :::5672"}, ""),
        ({"rabbitmq.conf": "listeners.tcp = none\nlisteners.ssl.default = 5671"}, "only TLS listeners"),
        ({"rabbitmq.conf": LOOPBACK}, "No AMQP listener"),
        ({"rabbitmq.conf": f"{LOOPBACK}listeners.ssl.1 = 192.0.2.1:5672"}, ""),
        ({"rabbitmq.conf": "listeners.tcp.1 = 5673\nlisteners.ssl.1 = 192.0.2.1:5672"}, "No AMQP listener"),
        ({"rabbitmq.conf": LOOPBACK, "conf.d/10.conf": "listeners.tcp.1 = 192.0.2.1:5672"}, ""),
        ({"rabbitmq.conf": LOOPBACK, "conf.d/10.conf.bak": "listeners.tcp.1 = 5672"}, "No AMQP listener"),
        ({"rabbitmq.conf": f"{LOOPBACK}include site.conf"}, ""),
        ({"rabbitmq.conf": LOOPBACK, "advanced.config": "[{rabbit, [{tcp_listeners, [5672]}]}]."}, ""),
        ({"rabbitmq.conf": LOOPBACK, "advanced.config": "% {tcp_listeners, [5672]}\n[]."}, "No AMQP listener"),
        ({"rabbitmq.conf": "distribution.listener.interface = 192.0.2.1"}, ""),
        ({"rabbitmq.conf": "distribution.listener.interface = 127.0.0.1"}, "distribution.listener.interface"),
    ],
)
def test_configuration_files(host: FakeHost, refusal: Refusal, files: dict[str, str], named: str) -> None:
    for name, text in files.items():
        host.files.put(f"{CONFIG_DIR}/{name}", text)
    reason = refusal()
    assert named in reason if named else not reason


@pytest.mark.parametrize("setting", ["CONFIG_FILE=/srv/mq", "CONFIG_FILE=/srv/mq.conf", "CONFIG_FILES='/srv/*.conf'"])
def test_relocated_files_are_read(host: FakeHost, refusal: Refusal, setting: str) -> None:
    host.files.put("/srv/mq.conf", LOOPBACK)
    assert "No AMQP listener" in refusal(setting)


def test_files_that_cannot_be_read_are_left_to_rabbitmq(
    host: FakeHost, refusal: Refusal, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.files.put(f"{CONFIG_DIR}/rabbitmq.conf", LOOPBACK)
    assert refusal("CONFIG_FILES='/srv/site-*.conf'") == ""
    monkeypatch.setattr(host.files, "listdir", Mock(side_effect=PermissionError))
    assert refusal() == ""
