"""Verification by the real crm_verify and the installed schemas."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.verify import verify
from quorate.cib.topology.build import build
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Failed, Unavailable
from tests.support.cib.builders import cib
from tests.support.cib.topologies import LAB, Simulation

VALID = render_cib(build(parse_topology(LAB)))


def test_valid_cib_passes() -> None:
    assert verify(VALID) == ()


def test_cib_of_a_newer_pacemaker_is_checked_with_the_installed_schema() -> None:
    newer = VALID.replace("pacemaker-3.7", "pacemaker-9.0")
    (warning,) = verify(newer)
    assert "does not have pacemaker-9.0" in warning
    with pytest.raises(Failed, match="not valid under"):
        verify(newer.replace('kind="Optional"', 'kind="Perhaps"'))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ('class="ocf"', 'klass="ocf"', "not valid under pacemaker-3.7"),
        ('kind="Optional"', 'kind="Perhaps"', "not valid under pacemaker-3.7"),
        ("pacemaker-3.7", "pacemaker-99", "has no schema 'pacemaker-99'"),
        ("pacemaker-3.7", "../pacemaker-3.7", "has no schema"),
        ("</cib>", "", "not well-formed XML"),
        ('first="galera-clone"', 'first="nobody-clone"', 'references an unknown ID "nobody-clone"'),
    ],
)
def test_invalid_cib_is_rejected(old: str, new: str, expected: str) -> None:
    bad = VALID.replace(old, new)
    assert bad != VALID
    with pytest.raises(Failed) as caught:
        verify(bad, "some.xml")
    assert str(caught.value).startswith("some.xml:")
    assert expected in str(caught.value)
    assert "\n" not in str(caught.value)


def test_crm_verify_detects_duplicate_operation() -> None:
    op = '<op id="keystone-monitor-10s" name="monitor" interval="10s" timeout="20s"/>'
    bad = VALID.replace(op, op + op.replace("keystone-monitor-10s", "twin"))
    assert bad != VALID
    with pytest.raises(Failed, match=r"^some.xml: crm_verify reported: Operation [^;]*twin[^;]*$"):
        verify(bad, "some.xml")


def test_status_section_is_ignored(tmp_path: Path) -> None:
    simulation = Simulation(tmp_path, VALID)
    simulation.start_all()
    simulation.run("-i", "galera_monitor_10000@n1=1", "--node-fail=n2")
    dumped = simulation.current_cib()
    assert 'rc-code="1"' in dumped
    verify(dumped)


def test_fencing_without_a_device_is_rejected() -> None:
    start = VALID.index('<primitive id="power"')
    end = VALID.index("</primitive>", start) + len("</primitive>")
    with pytest.raises(Failed, match=r"crm_verify reported: .*STONITH"):
        verify(VALID[:start] + VALID[end:])


def test_notes_about_the_upgrade_of_an_old_schema_are_no_fault() -> None:
    old = cib(properties="expected-quorum-votes=2").replace("pacemaker-3.7", "pacemaker-1.2")
    assert verify(old) == ()
    with pytest.raises(Failed, match="STONITH") as caught:
        verify(old.replace('"stonith-enabled" value="false"', '"stonith-enabled" value="true"'))
    assert "INFO" not in str(caught.value)


def test_no_crm_verify(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="apt-get install pacemaker-cli-utils") as caught:
        verify(VALID)
    assert caught.value.exit_code == 3
