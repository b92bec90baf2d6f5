"""The fencing gateway and its fence agent. Only signed requests for the lab's own nodes are accepted."""

from __future__ import annotations

import hmac
import importlib.machinery
import importlib.util
import threading
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest
from lxml import etree

from quorate.lab import paths
from quorate.lab.docker import fence_gateway
from tests.support.lab.fake_engine import FakeEngine

SECRET = b"a shared secret"


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> FakeEngine:
    monkeypatch.setattr(fence_gateway, "SWITCHING_DELAY", 0)
    monkeypatch.setattr(fence_gateway, "OUTLETS", tmp_path)
    return FakeEngine()


@pytest.fixture
def switch(engine: FakeEngine) -> fence_gateway.Switch:
    return fence_gateway.Switch("alpha", engine)


def signed(request: str, nonce: str = "nonce", secret: bytes = SECRET) -> str:
    return f"{hmac.new(secret, f'{nonce} {request}'.encode(), 'sha256').hexdigest()} {request}\n"


def test_reboot_cuts_the_link_before_the_kill(engine: FakeEngine, switch: fence_gateway.Switch) -> None:
    assert fence_gateway.handle_request(signed("reboot n1"), "nonce", SECRET, switch) == "OK reboot"
    assert engine.requests == ["cut container:id-n1", "kill id-n1", "start id-n1"]


@pytest.mark.parametrize(
    ("outlet", "reply", "state"),
    [
        ("held 9999999999", "OK reboot", "exited"),
        ("unplugged 9999999999", "ERROR the BMC of 'n2' does not answer", "exited"),
        ("unplugged 1", "OK reboot", "running"),
    ],
)
def test_fencing_does_not_end_a_power_failure(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, outlet: str, reply: str, state: str
) -> None:
    monkeypatch.setattr(fence_gateway, "TIMEOUT", 0.05)
    (fence_gateway.OUTLETS / "n2").write_text(outlet)
    switch = fence_gateway.Switch("alpha", engine)
    assert fence_gateway.handle_request(signed("reboot n2"), "nonce", SECRET, switch) == reply
    assert engine.containers["id-n2"]["state"] == state


def test_off_is_idempotent(engine: FakeEngine, switch: fence_gateway.Switch) -> None:
    assert fence_gateway.handle_request(signed("off n2"), "nonce", SECRET, switch) == "OK off"
    assert engine.containers["id-n2"]["state"] == "exited"


def test_status_and_list_report_the_power_state(switch: fence_gateway.Switch) -> None:
    assert fence_gateway.handle_request(signed("status n1"), "nonce", SECRET, switch) == "OK on"
    assert fence_gateway.handle_request(signed("status n2"), "nonce", SECRET, switch) == "OK off"
    assert fence_gateway.handle_request(signed("list -"), "nonce", SECRET, switch) == "OK n1=on n2=off"


@pytest.mark.parametrize("node", ["b1", "gw", "id-other", "-", "../n1", "n1/../../x"])
def test_foreign_containers_are_refused(engine: FakeEngine, switch: fence_gateway.Switch, node: str) -> None:
    assert "is not a node of the lab 'alpha'" in fence_gateway.handle_request(
        signed(f"off {node}"), "nonce", SECRET, switch
    )
    assert engine.requests == []


@pytest.mark.parametrize("action", ["pause", "remove", "exec", "", "OFF"])
def test_unknown_actions_are_refused(engine: FakeEngine, switch: fence_gateway.Switch, action: str) -> None:
    assert "unknown action" in fence_gateway.handle_request(signed(f"{action} n1"), "nonce", SECRET, switch)
    assert engine.requests == []


@pytest.mark.parametrize(
    "line",
    [
        signed("off n1", secret=b"another"),
        signed("off n1", nonce="an old one"),
        signed("status n1").replace("status", "off"),
        "off n1\n",
        "\n",
        "",
        "\N{SNOWMAN} off n1\n",
    ],
)
def test_bad_signature_is_refused_without_details(engine: FakeEngine, switch: fence_gateway.Switch, line: str) -> None:
    assert fence_gateway.handle_request(line, "nonce", SECRET, switch) == "ERROR wrong secret"
    assert engine.requests == []


def test_node_that_survives_the_kill_is_reported(monkeypatch: pytest.MonkeyPatch, engine: FakeEngine) -> None:
    monkeypatch.setattr(fence_gateway, "TIMEOUT", 0.05)

    def ignore_kill(method: str, path: str, request: Any = None) -> tuple[int, Any]:
        return (204, None) if path.endswith("/kill") else engine(method, path, request)

    with pytest.raises(fence_gateway.Refused, match="still running"):
        fence_gateway.Switch("alpha", ignore_kill).handle("off", "n1")


# -- the fence agent against a running gateway ------------------------------------------------------------------------


@pytest.fixture(scope="module")
def fence() -> ModuleType:
    path = paths.IMAGE / "config/files/usr/sbin/fence_quorate_lab"
    loader = importlib.machinery.SourceFileLoader("fence_quorate_lab", str(path))
    spec = importlib.util.spec_from_loader(loader.name, loader)
    assert spec is not None
    module = importlib.util.module_from_spec(spec)
    loader.exec_module(module)
    return module


@pytest.fixture
def options(switch: fence_gateway.Switch, tmp_path: Path) -> Iterator[dict[str, str]]:
    (tmp_path / "secret").write_bytes(SECRET)
    with fence_gateway.Server(("127.0.0.1", 0), SECRET, switch) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield {
            "ip": "127.0.0.1",
            "ipport": str(server.server_address[1]),
            "secret_file": str(tmp_path / "secret"),
            "shell_timeout": "5",
            "plug": "n1",
        }
        server.shutdown()
        thread.join()


def test_agent_actions_reach_the_gateway(
    fence: ModuleType, options: dict[str, str], engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    assert fence.run({**options, "action": "status"}) == 0
    assert fence.run({**options, "action": "status", "plug": "n2"}) == 2
    assert fence.run({**options, "action": "reboot"}) == 0
    assert fence.run({**options, "action": "monitor", "plug": ""}) == 0
    assert engine.requests == ["cut container:id-n1", "kill id-n1", "start id-n1"]
    capsys.readouterr()
    assert fence.run({**options, "action": "list", "plug": ""}) == 0
    assert capsys.readouterr().out == "n1,\nn2,\n"


def test_the_agent_with_a_wrong_secret_is_refused(
    fence: ModuleType, options: dict[str, str], tmp_path: Path, engine: FakeEngine
) -> None:
    (tmp_path / "secret").write_bytes(b"wrong")
    with pytest.raises(fence.Refused, match="wrong secret"):
        fence.run({**options, "action": "off"})
    assert engine.requests == []


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"action": "explode"}, "unknown action"),
        ({"plug": ""}, "needs a node"),
        ({"ipport": "1"}, "no answer from the gateway"),
        ({"ipport": "x"}, "no answer from the gateway"),
        ({"secret_file": "/nowhere"}, "cannot read secret_file"),
        ({"action": "validate-all", "ipport": "x"}, "must be a number"),
    ],
)
def test_agent_errors_name_the_cause(
    fence: ModuleType, options: dict[str, str], change: dict[str, str], message: str
) -> None:
    with pytest.raises(fence.Refused, match=message):
        fence.run({**options, "action": "off", **change})


def test_the_agent_reads_the_fencers_options(fence: ModuleType) -> None:
    read = fence.parse(["# comment\n", "option=status\n", "port=n2\n", "nodename=n2\n", "ipport=\n", "noise\n"])
    assert read["action"] == "status"
    assert read["plug"] == "n2"
    assert read["ipport"] == "7421"


def test_the_metadata_is_complete(fence: ModuleType) -> None:

    root = etree.fromstring(fence.METADATA.encode())
    assert {a.get("name") for a in root.iterfind("actions/action")} == set(fence.ACTIONS)
    assert {p.get("name") for p in root.iterfind("parameters/parameter")} == {*fence.DEFAULTS, "port"}
