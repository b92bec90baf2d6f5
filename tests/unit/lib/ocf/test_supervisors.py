"""The parts of systemd supervision that need no systemd. tests/lab/test_systemd.py covers the rest."""

from __future__ import annotations

import pytest

from quorate.lib.ocf.declare import UnitOverride
from quorate.lib.ocf.supervisors import drop_in
from quorate.lib.system.systemd import is_in_cgroup, is_service_name

CGROUP = "/system.slice/mariadb.service"
LAYOUTS = {
    "v1": "2:cpu,cpuacct:/\n1:name=systemd:{0}\n0::/\n",
    "hybrid": "2:pids:{0}\n1:name=systemd:{0}\n0::{0}\n",
    "v2": "0::{0}\n",
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_cgroup_membership(layout: str) -> None:
    membership = LAYOUTS[layout].format
    assert is_in_cgroup(membership(CGROUP), CGROUP)
    assert is_in_cgroup(membership(f"{CGROUP}/child"), CGROUP)
    assert not is_in_cgroup(membership(CGROUP), "")
    for other in (f"{CGROUP}2", f"/user.slice/user@1000.service{CGROUP}", f"/docker/a::{CGROUP}", "/"):
        assert not is_in_cgroup(membership(other), CGROUP)


def test_unit_name_must_identify_one_service() -> None:
    assert all(map(is_service_name, ("mariadb", "mariadb@a.service", "php8.2-fpm")))
    assert not any(map(is_service_name, ("", "a*b", "--all", "a/../b", "a b", "a\nb", "mariadb@", "reboot.target")))


def test_last_setting_wins_and_continuation_lines_are_joined() -> None:
    unit = "[Service]\nUser=a\nExecStart=/bin/old\n[Install]\nUser=b\n"
    override = "[Service]\nExecStart=\nExecStart = /bin/new\\\n# comment\n  --x=1\n;User=c\n"
    assert drop_in.service_settings([unit, override]) == {"User": "a", "ExecStart": "/bin/new --x=1"}


def test_account_is_replaced_only_if_it_differs() -> None:
    def settings(user: str) -> dict[str, str]:
        return drop_in.service_settings([drop_in.render(UnitOverride(), {"User": "mysql"}, user, "/run/command", 0)])

    assert "Group" not in settings("mysql")
    assert settings("other")["User"] == "other"


@pytest.mark.parametrize("override", [None, UnitOverride(after="epmd.socket")])
@pytest.mark.parametrize(("own", "nice", "expected"), [({}, -10, "-10"), ({"Nice": "5"}, -10, None), ({}, 0, None)])
def test_the_priority_is_set_unless_the_operator_has_chosen_one(override, own, nice, expected):
    text = drop_in.render(override, own, "root", "/run/command", nice)
    assert drop_in.service_settings([text]).get("Nice") == expected
