"""No malformed parameter or OCF variable causes an internal error, an overrun, a failed stop or a failed probe."""

from __future__ import annotations

import itertools
import syslog

import pytest

from quorate.agents.registry import CLASSES, SERVICE_CLASSES, load
from quorate.lib.ocf import Log
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.dispatch import call
from quorate.lib.rc import NOT_RUNNING, SUCCESS
from quorate.lib.system.host import RealHost
from tests.support.agent_matrices import slow_if_alike
from tests.support.fake_host import FakeHost

VALUES = (" ", "9" * 5000, "$(true);\n`true`", "/etc/passwd/x", "\udcff\u00e9", "-1")
INSTANCE = "OCF_RESOURCE_INSTANCE"
TIMEOUT = "OCF_RESKEY_CRM_meta_timeout"
VARIABLES = (INSTANCE, TIMEOUT, "OCF_CHECK_LEVEL", "OCF_RESKEY_CRM_meta_on_node")
REQUIRED = {
    "OCF_RESKEY_peers": "n1=127.0.0.1",
    "OCF_RESKEY_addresses": "n1=127.0.0.1",
    "OCF_RESKEY_name": "api.test",
    "OCF_RESKEY_zone": "test",
    "OCF_RESKEY_server": "127.0.0.1",
    **{f"OCF_RESKEY_{name}": "br0" for name in ("bridges", "bridge", "fast_port")},
    **{f"OCF_RESKEY_{name}": "52:54:00:00:00:01" for name in ("gateway_mac", "fast_mac")},
    "OCF_RESKEY_destinations": "192.0.2.0/24",
    "OCF_RESKEY_device": "03:00.0",
    "OCF_RESKEY_count": "1",
}


def installed_host(name: str) -> FakeHost:
    """Return a host that passes validation, and on which the service exits as soon as it starts."""
    host = FakeHost()
    host.files.directories.update((RUN_DIR, "/var/lib"))
    for parameter in load(name).parameters:
        if parameter.name in ("binary", "ctl", "ini", "config", "envvars"):
            host.files.put(parameter.default or "", mode=0o750)
        elif parameter.name in ("datadir", "home"):
            host.files.directories.add(parameter.default or "")
            for entry in ("mysql/db.frm", "mysql.ibd", ".erlang.cookie"):
                host.files.put(f"{parameter.default}/{entry}")
    host.on_spawn = lambda process: process.end(1)
    return host


@pytest.mark.parametrize("name", slow_if_alike(CLASSES))
def test_every_action_handles_malformed_values(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(syslog, "syslog", lambda *_: None)
    agent = load(name)
    keys = [*VARIABLES, *(f"OCF_RESKEY_{parameter.name}" for parameter in agent.parameters)]
    steps = [(action, False) for action in sorted({action.name for action in agent.actions})]
    steps += [("probe", False), ("monitor", True), ("stop", True)]
    for key, value, (action, running) in itertools.product(keys, VALUES, steps):
        host = installed_host(name)
        if running and name == "dns-alias":
            host.files.put(f"{RUN_DIR}/{name}.alias")
        elif running and name in SERVICE_CLASSES:
            main = host.add("main")
            host.files.put(f"{RUN_DIR}/{name}.pid", f"{main.pid} {main.start}")
        environ = {**REQUIRED, TIMEOUT: "10000", key: value}
        environ["OCF_RESKEY_CRM_meta_interval"] = "0" if action == "probe" else "10000"
        began = host.clock.now

        rc, reason = call(agent, "monitor" if action == "probe" else action, environ, host)

        case = ascii((action, running, key, value[:20], reason[:200]))
        assert "internal error" not in reason, case
        assert key == TIMEOUT or host.clock.now - began <= 10, case
        if action == "probe":
            assert rc == NOT_RUNNING, case
        elif action == "stop":
            assert rc == SUCCESS, case
            assert key == INSTANCE or all(process.gone for process in host.processes.values()), case


def test_unencodable_address_is_a_connection_error() -> None:
    with pytest.raises(OSError, match="invalid address"):
        RealHost().connect(("\udcff", 1), 1)


def test_binary_content_can_be_logged(monkeypatch: pytest.MonkeyPatch) -> None:
    lines = []
    monkeypatch.setattr(syslog, "syslog", lambda level, line: lines.append(line))
    Log("test", {}).info("\0\udcff")
    assert lines == ["INFO: \\0\\udcff"]
