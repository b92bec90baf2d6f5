"""The schedule of Nova's purge, HAProxy's hard stop, and the rendered settings for updates as the doctor sees them."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.admin.node.doctor.resources import Resource
from quorate.admin.node.doctor.updates import UPDATES
from quorate.admin.node.updates import APT_FILE, NEEDRESTART_FILE
from quorate.admin.workstation.nodeconfig import nova_purge
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.support.doctor_node import RABBITMQ, FakeNode, examine

BASE = """
nodes: [{name: n1, address: 192.0.2.1}, {name: n2, address: 192.0.2.2}, {name: n3, address: 192.0.2.3}]
fencing: none
services: {rabbitmq: {}, nova-api: {}}
resources: {own: {agent: "systemd:own.v2@a"}}
frontend: {kind: local}
"""
PURGING = BASE + "config: {nova-purge-days: 90}"
TIMER = f"/etc/systemd/system/{nova_purge.TIMER}"


def copies(path: str, topology: str = BASE) -> list[str]:
    """Return the text of *path* on each node that has it."""
    rendered = render(parse_topology(topology), Secrets({}))
    return [file.content.decode() for files in rendered.files.values() for file in files if file.path == path]


def test_the_proxy_that_reloads_first_closes_its_old_connections_first() -> None:
    assert re.findall(r"hard-stop-after (.*)", "".join(copies("/etc/haproxy/haproxy.cfg"))) == ["80m", "70m", "60m"]


def test_each_node_purges_at_another_time() -> None:
    assert re.findall(r"(\S+) UTC", "".join(copies(TIMER, PURGING))) == ["03:00:00", "11:00:00", "19:00:00"]


def test_without_the_key_no_timer_is_added_and_an_earlier_one_is_turned_off() -> None:
    assert copies(TIMER) == []
    assert copies(nova_purge.SETTINGS)[0].endswith("\nDAYS=\n")


@pytest.mark.parametrize(("old", "new"), [("90", "0"), ("90", "-1"), ("90", "true"), (", nova-api: {}", "")])
def test_an_unusable_purge_is_refused(old: str, new: str) -> None:
    with pytest.raises(Problem, match=r"config\.nova-purge-days"):
        parse_topology(PURGING.replace(old, new))


@pytest.mark.skipif(not shutil.which("apt-config"), reason="apt is not installed")
def test_the_doctor_warns_until_the_rendered_files_are_installed(tmp_path: Path) -> None:
    apt = tmp_path / "apt.conf"
    needrestart = tmp_path / "needrestart.conf"

    def run(argv: Sequence[str]) -> Result:
        argv = [word.replace("/etc/needrestart", str(tmp_path)) for word in argv]
        done = subprocess.run(argv, env={"APT_CONFIG": str(apt)}, capture_output=True, text=True, check=False)
        return Result(done.returncode, done.stdout, done.stderr)

    def findings(apt_settings: str, needrestart_settings: str) -> dict[str, str]:
        apt.write_text(f'Dir::Etc "/dev/null";\nAPT::Periodic::Unattended-Upgrade "1";\n{apt_settings}\n')
        needrestart.write_text(needrestart_settings)
        return {finding.subject: finding.message for finding in examine(UPDATES, node)}

    node = FakeNode(RABBITMQ, Resource("own", "systemd:own.v2@a"), Resource("proxy", "ocf:quorate:haproxy"))
    node.install("unattended-upgrade", "needrestart")
    packages = "hold corosync\ninstall erlang-base\ninstall haproxy\ninstall libssl3\ninstall own.v2\n"
    node.host.commands.update({"apt-config": run, "perl": run, "dpkg-query": lambda _: Result(0, packages, "")})

    stock = findings("", "")
    assert stock["unattended-upgrades"].endswith("upgrading erlang-base, haproxy, own.v2")
    assert "epmd.service, haproxy.service, own.v2@a.service" in stock["needrestart"]
    assert findings('APT::Periodic::Unattended-Upgrade "0";', "$nrconf{restart} = 'l';") == {}

    blacklist = copies(APT_FILE)[0]
    overrides = copies(NEEDRESTART_FILE)[0]
    assert findings(blacklist, overrides) == {}
    only_unit_names = r"$nrconf{override_rc}{qr(\.service$)} = 0;"
    assert "corosync.service" in findings(blacklist, only_unit_names)["needrestart"]
    reboot = "Unattended-Upgrade::Automatic-Reboot"
    later = findings(f'{blacklist}{reboot} "yes";', overrides + "$nrconf{override_rc}{qr(^hap)} = 1;")
    assert later.keys() == {reboot, "needrestart"}
