"""The OpenStack agents, and how they distinguish a failed service from a failed database."""

from __future__ import annotations

import pytest

from quorate.agents.openstack.dashboard import Dashboard
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.agents.openstack.nova_api import NovaApi
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, ERR_PERM, NOT_RUNNING, SUCCESS
from tests.support.calling import run_action
from tests.support.fake_host import HORIZON_SITE, HTTP_OK, SIGSTOP, FakeHost, FakeProcess
from tests.support.openstack_node import CONF, DATABASE, Machine, mysql_handshake


@pytest.fixture(params=[KeystoneApi, NovaApi], ids=lambda a: a.name)
def machine(request: pytest.FixtureRequest) -> Machine:
    node = Machine(request.param)
    assert node.act("start") == (SUCCESS, "")
    return node


def test_start_monitor_stop(machine: Machine) -> None:
    assert machine.host.spawned[0][:3] == ["/usr/bin/uwsgi_python3", "--http-socket", f"0.0.0.0:{machine.port[1]}"]
    assert machine.act("monitor") == (SUCCESS, "")
    assert machine.act("stop") == (SUCCESS, "")
    assert machine.act("monitor") == (NOT_RUNNING, "")


def test_a_shallow_monitor_does_not_touch_the_database(machine: Machine) -> None:
    machine.host.connections.clear()
    assert machine.act("monitor") == (SUCCESS, "")
    assert machine.host.connections == [machine.port]


@pytest.mark.parametrize("answers", [(), (b"HTTP/1.0 503 Unavailable\r\n\r\n",)], ids=["timeout", "503"])
def test_failed_check_is_degraded_if_the_database_is_down(machine: Machine, answers: tuple[bytes, ...]) -> None:
    machine.host.serve(machine.port, *answers, closes=bool(answers))
    rc, reason = machine.act("monitor")
    assert rc == DEGRADED
    assert "at 127.0.0.1:3306" in reason
    assert "does not accept connections" in reason
    assert "sesame" not in reason


def test_timeout_fails_only_after_the_grace_period(machine: Machine) -> None:
    machine.host.serve(machine.port)
    machine.host.sockets[DATABASE] = lambda: mysql_handshake(machine.host)
    assert machine.act("monitor")[0] == DEGRADED
    machine.host.clock.sleep(300)
    assert machine.act("monitor")[0] == ERR_GENERIC


def test_a_refused_connection_is_failed_whatever_the_database_does(machine: Machine) -> None:
    del machine.host.sockets[machine.port]
    assert machine.act("monitor")[0] == ERR_GENERIC


def test_a_stopped_process_is_failed_whatever_the_database_does(machine: Machine) -> None:
    next(iter(machine.host.processes.values())).signalled(SIGSTOP)
    rc, reason = machine.act("monitor")
    assert rc == ERR_GENERIC
    assert "suspended by SIGSTOP" in reason


@pytest.mark.parametrize("fault", ["mode", "gone"])
def test_a_hung_service_is_failed_when_only_its_configuration_cannot_be_read(machine: Machine, fault: str) -> None:
    # Regression: a hung service stayed degraded forever if its file was world-readable or missing.
    machine.host.serve(machine.port)
    machine.host.sockets[DATABASE] = lambda: mysql_handshake(machine.host)
    if fault == "mode":
        machine.host.files.modes[machine.config] = 0o644
    else:
        machine.host.files.remove(machine.config)
    assert machine.act("monitor", unresponsive_timeout="0")[0] == ERR_GENERIC


def test_a_deep_monitor_with_the_database_gone_is_degraded(machine: Machine) -> None:
    machine.host.files.put(machine.config, CONF.replace("127.0.0.1", "127.0.0.1:9"), 0o640)
    rc, reason = machine.act("monitor", depth=10)
    assert rc == DEGRADED
    assert reason.startswith("The API responds, but the database ")
    assert "sesame" not in reason


def test_nova_checks_its_api_database_first() -> None:
    assert NovaApi.database_sections == ("api_database", "database")


def test_validation_errors(machine: Machine) -> None:
    assert machine.act("validate-all") == (SUCCESS, "")
    machine.host.files.modes[machine.config] = 0o646
    assert machine.act("validate-all")[0] == ERR_PERM
    assert machine.act("validate-all", config="/none") == (
        ERR_ARGS,
        "/none does not exist on this host (parameter config)",
    )
    assert machine.act("validate-all", binary="/none")[0] == ERR_INSTALLED


def test_start_succeeds_while_the_database_is_down() -> None:
    machine = Machine(KeystoneApi)
    machine.host.on_spawn = lambda process: machine.host.serve(machine.port, b"HTTP/1.0 500 Oops\r\n\r\n")
    assert machine.act("start") == (SUCCESS, "")
    machine.host.serve(machine.port, b"HTTP/1.0 500 Oops\r\n\r\n", closes=True)
    # The application has never loaded, so it needs a restart as soon as the database is back.
    machine.host.sockets[DATABASE] = lambda: mysql_handshake(machine.host)
    assert machine.act("monitor")[0] == ERR_GENERIC


def test_start_fails_early_and_quotes_the_log_of_an_application_that_cannot_load() -> None:
    machine = Machine(NovaApi)
    host = machine.host
    log = "/var/log/nova/nova-api-wsgi.log"
    host.sockets[DATABASE] = lambda: mysql_handshake(host)
    host.files.put(log, "1 CRITICAL nova [-] an earlier start\n")

    def on_spawn(process: FakeProcess) -> None:
        host.serve(machine.port, b"HTTP/1.0 500 Oops\r\n\r\n", closes=True)
        host.files.put("/var/log/nova/nova-conductor.log", "2 CRITICAL nova [-] another daemon\n")
        host.files.content[log] += b"2 ERROR nova.api [None req-1 - -] a client's mistake\n"
        host.files.content[log] += b"3 CRITICAL nova [-] the cause\n"
        host.files.put(descriptor := f"/proc/{process.pid}/fd/3")
        host.files.links[descriptor] = log

    host.on_spawn = on_spawn
    began = host.clock.monotonic()
    rc, reason = machine.act("start")
    assert rc == ERR_GENERIC
    assert reason.partition(";")[0] == "Application error: the cause"
    assert host.clock.monotonic() - began < 10


def test_start_tolerates_a_few_bad_responses() -> None:
    machine = Machine(KeystoneApi)
    host = machine.host
    host.sockets[DATABASE] = lambda: mysql_handshake(host)
    host.on_spawn = lambda process: host.serve(machine.port, b"HTTP/1.0 503 Unavailable\r\n\r\n", closes=True)
    host.clock.at(2, lambda: host.serve(machine.port, HTTP_OK))
    assert machine.act("start") == (SUCCESS, "")


@pytest.mark.parametrize(("status", "rc"), [(200, SUCCESS), (302, DEGRADED), (404, DEGRADED), (500, DEGRADED)])
def test_the_dashboard_must_show_its_login_page(status: int, rc: int) -> None:
    host = FakeHost()
    for path, mode in (("/usr/sbin/apache2", 0o755), ("/etc/apache2/apache2.conf", 0), ("/etc/apache2/envvars", 0)):
        host.files.put(path, HORIZON_SITE, mode)
    host.on_spawn = lambda process: host.serve(("127.0.0.1", 80), HTTP_OK)
    assert run_action(Dashboard, host, "start", {}) == (SUCCESS, "")
    host.serve(("127.0.0.1", 80), b"HTTP/1.1 %d x\r\n\r\n" % status, closes=True)
    assert run_action(Dashboard, host, "monitor", {})[0] == rc
