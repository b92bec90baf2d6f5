"""Finding a service's endpoint in configuration files, and following its redirects."""

from __future__ import annotations

import pytest

from quorate.agents.openstack import db_check, horizon_settings, oslo_config
from quorate.agents.openstack.apache.config import Config
from quorate.agents.openstack.dashboard import Dashboard
from quorate.lib.rc import DEGRADED, ERR_ARGS, SUCCESS
from quorate.lib.system.listeners import ListeningSocket
from tests.support.calling import run_action
from tests.support.fake_host import HORIZON_SITE, HTTP_OK, FakeHost, FakeSocket

ADDRESS = ("127.0.0.1", 80)


@pytest.fixture
def host() -> FakeHost:
    """A host on which the dashboard is running."""
    host = FakeHost()
    host.files.put("/usr/sbin/apache2", mode=0o755)
    host.files.put("/etc/apache2/apache2.conf", HORIZON_SITE)
    host.on_spawn = lambda process: host.serve(ADDRESS, HTTP_OK)
    assert run_action(Dashboard, host, "start") == (SUCCESS, "")
    return host


def test_a_routine_monitor_needs_no_configuration_and_no_command(host: FakeHost) -> None:
    host.files.put("/etc/apache2/apache2.conf", HORIZON_SITE.replace("80", "81"))
    host.ran.clear()
    assert run_action(Dashboard, host, "monitor") == (SUCCESS, "")
    assert host.ran == []


def test_the_monitor_follows_a_reload_to_another_port(host: FakeHost) -> None:
    descriptor = f"/proc/{min(host.processes)}/fd/3"
    host.files.put(descriptor)
    host.files.links[descriptor] = "socket:[7]"
    host.listening[81] = [ListeningSocket("0.0.0.0", 0, 7)]
    host.files.put("/etc/apache2/apache2.conf", HORIZON_SITE.replace("80", "81"))
    host.sockets["127.0.0.1", 81] = host.sockets.pop(ADDRESS)
    assert run_action(Dashboard, host, "monitor") == (SUCCESS, "")


@pytest.mark.parametrize(
    ("location", "second", "rc"),
    [
        (b"https://cloud.test/login", b"200 OK\r\n\r\ncsrfmiddlewaretoken", SUCCESS),
        (b"../login", b"200 OK\r\n\r\ncsrfmiddlewaretoken", SUCCESS),
        (b"https://cloud.test/login", b"500 Error\r\n\r\n", DEGRADED),
        (b"/maintenance.html", b"200 OK\r\n\r\nBack soon", DEGRADED),
        (b"/a?token=sesame", b"302 Found\r\nLocation: /b?token=sesame\r\n\r\n", DEGRADED),
        (b"http://[/", b"200 OK\r\n\r\n", DEGRADED),
    ],
)
def test_redirects_must_reach_the_local_application(host: FakeHost, location: bytes, second: bytes, rc: int) -> None:
    answers = iter([b"302 Found\r\nlocation: " + location + b"\r\n\r\n", second] * 10)
    if location == b"http://[/":
        answers = iter([next(answers)] * 2)
    host.sockets[ADDRESS] = lambda: FakeSocket(host.clock, [b"HTTP/1.1 " + next(answers)], closes=True)
    host.connections.clear()
    code, reason = run_action(Dashboard, host, "monitor")
    assert code == rc
    assert "token" not in reason
    assert "internal error" not in reason
    assert set(host.connections) - {"/run/quorate/sentinel.sock"} == {ADDRESS}
    assert (b"X-Forwarded-Proto" in host.opened[-1].sent) == location.startswith(b"https")


@pytest.mark.parametrize(
    ("name", "value"), [("host_header", "a\r\nX: y"), ("probe_path", "v3"), ("bind", "10.0.0"), ("ca_file", "/none")]
)
def test_invalid_check_parameters_are_named(host: FakeHost, name: str, value: str) -> None:
    rc, reason = run_action(Dashboard, host, "validate-all", {name: value})
    assert rc == ERR_ARGS
    assert name in reason


def test_apache_includes_conditions_and_variables() -> None:
    files = FakeHost().files
    files.put("/a/conf/httpd.conf", 'ServerRoot "/a"\nLoadModule ssl_module x\nInclude conf.d/*.conf\nInclude conf')
    files.put("/a/conf.d/old.conf.bak", "Listen 1")
    files.put(
        "/a/conf.d/site.conf",
        """
        <IfModule !mod_ssl.c>
            Listen 2
        </IfModule>
        listen [fd00::1]:${PORT} https
        <VirtualHost *:${PORT}>
            ServerName https://id.test:5000
            SSLEngine On
            WSGIDaemonProcess one
            WSGIDaemonProcess two
            <Location /identity>
                WSGIProcessGroup two
            </Location>
            WSGIProcessGroup one
            WSGIScriptAlias /identity/ \\
                "/srv/my app"
        </VirtualHost>
        """,
    )
    config = Config(files, "/a/conf/httpd.conf", {"PORT": "5000"})
    (mount,) = config.mounts
    assert mount.prefix == "/identity"
    assert mount.script == "/srv/my app"
    assert mount.virtual_host.names == ["id.test"]
    assert config.listens == [("fd00::1", 5000)]
    assert config.sockets(mount) == [("fd00::1", 5000, True)]
    assert config.process_group(mount) == "two"


@pytest.mark.parametrize(
    ("value", "server_names", "expected"),
    [
        ("['n1', 'localhost']", ["other"], "localhost"),
        ("'*'", ["cloud.test"], "cloud.test"),
        ("('.cloud.test',)", ["www.cloud.test"], "www.cloud.test"),
        ("[*globals().get('X', ()), *['.cloud.test']]", [], "cloud.test"),
        ("[", [], "localhost"),
    ],
)
def test_host_header_is_allowed_by_horizon(value: str, server_names: list[str], expected: str) -> None:
    files = FakeHost().files
    files.put(f"{horizon_settings.DIRECTORY}/local_settings.d/_90.py", f"ALLOWED_HOSTS = {value}")
    assert horizon_settings.choose_host(horizon_settings.allowed_hosts(files), server_names) == expected


def test_an_ipv6_database_url_in_the_configuration_directory_wins() -> None:
    files = FakeHost().files
    files.put("/a.conf", "[database]\nconnection = sqlite:///a")
    files.put("/a.conf.d/60.conf", '[database]\nconnection = "mysql+pymysql://u:p@[fd00::1]:3307/a"')
    (connection,) = db_check.connections(oslo_config.read(files, "/a.conf"), ("database",))
    assert connection.host == "fd00::1"
    assert connection.port == 3307
    assert connection.database == "a"
