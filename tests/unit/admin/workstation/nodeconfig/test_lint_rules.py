"""Lint reports what ``quorate config render`` and ``quorate deploy`` refuse in a topology."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.lint_rules import RULES
from quorate.cib.lint.run import lint
from quorate.cib.sources.document import document_of_text
from tests.support.cib.commands import run_cib

MINIMAL = (Path(__file__).parents[5] / "examples/minimal.yaml").read_text()
TYPO = "config: {openstack: {keystoen: {DEFAULT: {debug: true}}}}"
RENDER, DEPLOY = (rule.id for rule in RULES)


def keys_in(path: str) -> str:
    return MINIMAL + f"config: {{openstack: {{keystone: {{fernet_tokens: {{key_repository: {path}}}}}}}}}"


REFUSED = [
    (MINIMAL + TYPO, RENDER, "did you mean 'keystone'"),
    (MINIMAL + "config: {haproxy: {maxconn: many}}", RENDER, "config.haproxy.maxconn"),
    (MINIMAL.replace("kind: local", "kind: local, ports: {galera: 5672}"), RENDER, "already used by rabbitmq"),
    (keys_in("/etc/keystone/credential-keys/fernet-keys"), RENDER, "is inside"),
    (keys_in("/etc/keystone/keys"), DEPLOY, "must be named fernet-keys"),
    (MINIMAL.replace("frontend: {kind: local}", ""), DEPLOY, "without HAProxy"),
]


@pytest.mark.parametrize(("text", "rule", "message"), REFUSED, ids=[each[2] for each in REFUSED])
def test_refusal_is_reported_once(text: str, rule: str, message: str) -> None:
    (finding,) = lint(document_of_text(text, "topology.yaml"), RULES)
    assert finding.rule.id == rule
    assert message in finding.message


@pytest.mark.parametrize(("addition", "code"), [("", 0), (TYPO, 1)])
def test_misspelled_project_fails_the_command(addition: str, code: int, tmp_path: Path) -> None:
    (path := tmp_path / "topology.yaml").write_text(MINIMAL + addition)
    assert run_cib("lint", "--no-agents", path)[0] == code
