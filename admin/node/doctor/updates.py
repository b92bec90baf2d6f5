"""The check that unattended-upgrades and needrestart restart nothing behind Pacemaker.

apt-config and Perl evaluate the settings, so it makes no difference which file has them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from quorate.admin.node import updates
from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node
from quorate.lib.scripts import read_script

_BLACKLIST = "Unattended-Upgrade::Package-Blacklist"
_REBOOT = "Unattended-Upgrade::Automatic-Reboot"
_INTERVAL = "APT::Periodic::Unattended-Upgrade"
_NEEDRESTART_CONF = "/etc/needrestart/needrestart.conf"


def _inspect(node: Node) -> Iterator[Finding]:
    managed = [unit for unit, _, _ in node.units()]
    if node.which("unattended-upgrade") and _upgrades_are_scheduled(node):
        yield from _unattended_upgrades(node, managed)
    if node.which("needrestart") and node.has_systemd:
        yield from _needrestart(node, managed)


def _upgrades_are_scheduled(node: Node) -> bool:
    return _apt_values(node, "APT::Periodic::Enable") != ["0"] and _apt_values(node, _INTERVAL) not in ([], ["0"])


def _unattended_upgrades(node: Node, managed: list[str]) -> Iterator[Finding]:
    declared = [package for service in node.services() for package in service.agent.packages]
    needed = updates.package_patterns(managed, declared)
    blacklist = _apt_values(node, _BLACKLIST)
    exposed = [name for name in _upgradable_packages(node) if _matches(needed, name) and not _matches(blacklist, name)]
    if exposed:
        message = f"unattended-upgrades may restart services behind Pacemaker, by upgrading {', '.join(exposed)}"
        fix = f"run `quorate deploy`, which installs {updates.APT_FILE}, or add these packages to {_BLACKLIST}"
        yield Finding("unattended-upgrades", message, fix, Severity.WARNING)
    if _output(node, "apt-config", "shell", "reboots", f"{_REBOOT}/b").strip() == "reboots='true'":
        message = "unattended-upgrades may reboot this node, even while another one is down"
        fix = f"set {_REBOOT} to false in /etc/apt/apt.conf.d, and reboot with `quorate restart --machines`"
        yield Finding(_REBOOT, message, fix, Severity.WARNING)


def _needrestart(node: Node, managed: list[str]) -> Iterator[Finding]:
    script = read_script(__name__, "restartable_units.pl")
    units = _output(node, "perl", "-e", script, _NEEDRESTART_CONF, *updates.protected_units(managed)).split()
    exposed = [unit for unit in units if node.show_unit(unit, "LoadState")["LoadState"] == "loaded"]
    if exposed:
        message = f"needrestart may restart {', '.join(exposed)} behind Pacemaker, after a library is upgraded"
        fix = f"run `quorate deploy`, which installs {updates.NEEDRESTART_FILE}, or set these units to 0 in override_rc"
        yield Finding("needrestart", message, fix, Severity.WARNING)


def _upgradable_packages(node: Node) -> list[str]:
    """Return the sorted names of the installed packages that are not on hold."""
    listed = _output(node, "dpkg-query", "--show", "--showformat=${db:Status-Want} ${Package}\n")
    return sorted({line.removeprefix("install ") for line in listed.splitlines() if line.startswith("install ")})


def _matches(patterns: list[str], package: str) -> bool:
    return any(re.match(pattern, package) for pattern in patterns)


def _apt_values(node: Node, option: str) -> list[str]:
    return _output(node, "apt-config", "dump", "--no-empty", "--format=%v%n", option).splitlines()


def _output(node: Node, *argv: str) -> str:
    result = node.run(*argv)
    if result.rc:
        raise OSError(f"{argv[0]} cannot read the settings for updates: {result.last_line()}")
    return result.out


UPDATES = Check("updates", _inspect)
