"""The command line and the endpoint of an API under Debian's uWSGI, and the layouts that are refused."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from quorate.agents.openstack.placement import Placement
from quorate.agents.openstack.uwsgi import Uwsgi
from quorate.lib.ocf.params import Params
from quorate.lib.rc import ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, OcfError, Rc
from quorate.lib.system.host import Result
from tests.support.calling import context
from tests.support.fake_host import FakeHost

BINARY = "/usr/bin/uwsgi_python3"
SCRIPT = "/etc/init.d/placement-api"
INI = "/etc/placement/placement-api-uwsgi.ini"
SSL = "/etc/placement/ssl"
IDENTITY = f"{SSL}/public/a.crt,{SSL}/private/a.pem"
HTTP = f"--http-socket :8778 --ini {INI}"
HTTPS = f"--https-socket :8778,{IDENTITY} --ini {INI}"
EXEC_START = "ExecStart={{ path={0} ; argv[]={0} systemd-start ; ignore_errors=no ; pid=0 ; code=(null) }}\n"


def host_with(arguments: str | None = HTTP, ini: str = "") -> FakeHost:
    """Return a host whose init script prints *arguments*. With None, there is no such script."""
    host = FakeHost()
    host.files.users.add("placement")
    host.files.put(BINARY, mode=0o755)
    host.files.put(INI, f"[uwsgi]\nmaster = true\n{ini}\n")
    if arguments is not None:
        host.files.put(SCRIPT, mode=0o755)
        host.commands[SCRIPT] = Result(0, f"{BINARY} {arguments}\n", "")
    return host


def uwsgi(host: FakeHost, given: dict[str, str] | None = None) -> Uwsgi:
    return Placement(context(host, "validate-all"), Params(Placement.parameters, given or {})).create_server(Uwsgi)


@pytest.mark.parametrize(
    ("packaged", "ini", "given", "arguments", "endpoint"),
    [
        (HTTP, "", {}, HTTP, ("0.0.0.0", 8778, False)),
        (HTTPS, "", {"tls": "true"}, HTTPS, ("0.0.0.0", 8778, True)),
        (HTTPS, "", {"bind": "fd00::1", "port": "9"}, HTTPS.replace(":8778", "[fd00::1]:9"), ("fd00::1", 9, True)),
        (HTTP, "http-socket = 127.0.0.1:80", {}, HTTP, ("0.0.0.0", 8778, False)),
        (HTTP, f"shared-socket = [::]:8778\nhttps = =0,{IDENTITY}", {}, f"--ini {INI}", ("::", 8778, True)),
        (f"--ini {INI}", "http11-socket = 192.0.2.1:80", {}, f"--ini {INI}", ("192.0.2.1", 80, False)),
        (HTTP, "", {"ini": "/site.ini"}, HTTP.replace(INI, "/site.ini"), ("0.0.0.0", 8778, False)),
    ],
)
def test_the_packaged_command_is_changed_only_as_asked(
    packaged: str, ini: str, given: dict[str, str], arguments: str, endpoint: tuple[str, int, bool]
) -> None:
    host = host_with(packaged, ini)
    host.files.put("/site.ini")
    server = uwsgi(host, given)
    server.validate()
    found = server.endpoint()
    assert " ".join(server.command().argv) == f"{BINARY} {arguments} --die-on-term"
    assert (found.bind, found.port, found.tls) == endpoint
    assert server.replaces_unit_command() == (arguments != packaged)
    assert host.ran_as == {SCRIPT: "placement"}


def test_without_an_init_script_an_installed_certificate_is_used() -> None:
    host = host_with(None)
    for path in IDENTITY.split(","):
        host.files.put(path)
    assert uwsgi(host).command().argv[1:3] == ["--https-socket", f"0.0.0.0:8778,{IDENTITY}"]


@pytest.mark.parametrize(
    ("packaged", "given", "rc", "named"),
    [
        (HTTP, {"binary": "/opt/uwsgi"}, ERR_INSTALLED, "/opt/uwsgi"),
        (HTTP, {"user": "absent"}, ERR_INSTALLED, "no user absent"),
        (HTTP, {"ini": "/absent.ini"}, ERR_ARGS, "/absent.ini"),
        ("--pyargv 'unterminated", {}, ERR_GENERIC, "show-args"),
        (f"--socket :8778 --ini {INI}", {}, ERR_ARGS, "behind a proxy"),
        (f"--http-socket /run/placement.sock --ini {INI}", {}, ERR_ARGS, "behind a proxy"),
        (HTTP, {"tls": "true"}, ERR_ARGS, "TLS is required"),
    ],
)
def test_unsupported_layouts(packaged: str, given: dict[str, str], rc: Rc, named: str) -> None:
    with pytest.raises(OcfError, match=named) as raised:
        uwsgi(host_with(packaged), given).validate()
    assert raised.value.rc == rc


@pytest.mark.parametrize("listable", [True, False])
def test_an_unused_key_is_a_warning_without_tls_false(monkeypatch: pytest.MonkeyPatch, listable: bool) -> None:
    host = host_with(None)
    host.files.put(f"{SSL}/private/a.key")
    if not listable:
        monkeypatch.setattr(host.files, "listdir", Mock(side_effect=PermissionError))
    for given, warnings in (({"tls": "false"}, 0), ({}, 1)):
        server = uwsgi(host, given)
        server.validate()
        assert len(server.context.advice) == warnings


@pytest.mark.parametrize(
    ("shown", "is_packaged"),
    [
        (Result(0, f"{EXEC_START.format(SCRIPT)}Environment=\n", ""), True),
        (Result(0, f"{EXEC_START.format('/opt/placement')}Environment=\n", ""), False),
        (Result(0, f"{EXEC_START.format(SCRIPT)}Environment=UWSGI_PORT=9\n", ""), False),
        (Result(0, f"{EXEC_START.format(SCRIPT)}EnvironmentFiles=/etc/site (ignore_errors=no)\n", ""), False),
        (Result(1, "", "Failed to connect to bus: Connection refused\n"), False),
    ],
)
def test_the_init_script_says_nothing_about_a_customised_unit(shown: Result, is_packaged: bool) -> None:
    host = host_with(HTTPS)
    host.files.directories.add("/run/systemd/system")
    host.commands["systemctl"] = shown
    server = uwsgi(host, {"port": "9"})
    server.validate()
    assert server.endpoint().tls == is_packaged
    assert server.replaces_unit_command() == is_packaged


@pytest.mark.parametrize("arguments", [f"--ini {INI}", f"--ini={INI}", INI, "--http-socket 192.0.2.1:8778"])
def test_the_address_in_an_operators_unit_is_known_before_the_start(arguments: str) -> None:
    host = host_with(None, "http-socket = 192.0.2.1:8778")
    host.files.directories.add("/run/systemd/system")
    host.commands["systemctl"] = Result(0, EXEC_START.format("/opt/uwsgi").replace("systemd-start", arguments), "")
    server = uwsgi(host)
    assert server.endpoint().bind == "192.0.2.1"
    assert not server.replaces_unit_command()
