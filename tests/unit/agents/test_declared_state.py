"""The declarations of state are complete and in use. The fake host checks every write in all other tests."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

from quorate.agents.common.state import StateStore
from quorate.agents.declared_state import declarations
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.declare import NodeAttribute
from quorate.lib.system.overload import record_timeout
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost

ROOT = Path(__file__).resolve().parents[3]


def test_every_declaration_is_found_and_used() -> None:
    written = set()
    used = set()
    for path in (*ROOT.glob("agents/**/*.py"), *ROOT.glob("lib/**/*.py")):
        module = ".".join(("quorate", *path.relative_to(ROOT).with_suffix("").parts))
        for node in ast.walk(ast.parse(path.read_text())):
            match node:
                case ast.Call(func=ast.Name(id="StateFile" | "ServiceFile" | "NodeAttribute")):
                    written.add((module, node.lineno))
                case ast.Name(ctx=ast.Load()):
                    used.add((module, node.id))
                case ast.ImportFrom(module=str(source)):
                    # ruff rejects an import that is not used.
                    used.update((source, alias.name) for alias in node.names)
    declared = {(module, name) for module, name, _ in declarations()}
    assert declared - used == set()
    assert len(declared) == len(written), "a declaration must be a module constant, or the reference omits it"


def test_an_undeclared_file_fails_the_test() -> None:
    with pytest.raises(pytest.fail.Exception, match="overload writes /run/undeclared"):
        record_timeout(FakeHost(), "/run/undeclared")


def test_an_undeclared_attribute_fails_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    context = ActionContext(FakeHost(), RecordingLog(), instance="db", action="start", timeout=20)
    StateStore(context).publish("run")
    monkeypatch.setattr(NodeAttribute, "name", lambda _, instance: f"quorate-{instance}-undeclared")
    with pytest.raises(pytest.fail.Exception, match="state writes quorate-db-undeclared"):
        StateStore(context).publish("run")
