"""Refuse fencing that relies on the daemon sbd, unless the daemon is set up on every node.

Nothing confirms this kind of fencing: the cluster only waits until the node must have reset itself. So a node without
a working sbd is reported as fenced while it runs. And if ``stonith-watchdog-timeout`` is set, Pacemaker exits on such a
node (``pcmk__valid_sbd_timeout()`` in its ``lib/common/watchdog.c``). A deployment neither installs nor configures sbd.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.compare.fence_timeouts import fencing_timeouts, values_of
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.cib.formats.duration import milliseconds
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.fencing import Device
from quorate.cib.query.nvpairs import value
from quorate.cib.query.values import boolean
from quorate.cib.topology.fencing_checks import sbd_disks, watchdog_fault
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Problem
from quorate.lib.untrusted import printable

SETTINGS = "/etc/default/sbd"
_SETTING = re.compile(r"""(SBD_\w+)=(["']?)([\w/:;,.@+= -]*)\2""", re.ASCII)
_HEADER = re.compile(
    r"^UUID +: ([0-9a-f-]{36})$.*^Timeout \(watchdog\) +: (\d{1,6})$.*^Timeout \(msgwait\) +: (\d{1,6})$",
    re.ASCII | re.DOTALL | re.MULTILINE,
)
_DEFAULTS = {"SBD_WATCHDOG_DEV": "/dev/watchdog", "SBD_WATCHDOG_TIMEOUT": "5", "SBD_PACEMAKER": "yes"}
_TIMEOUT = 60.0
_MSGWAIT_MARGIN = 1.2
"""fence_sbd waits for msgwait, and needs some time beside that."""


@dataclass(frozen=True)
class DiskHeader:
    """What ``sbd dump`` shows. The timeouts are in seconds."""

    uuid: str
    watchdog: int
    msgwait: int


@dataclass(frozen=True)
class SbdSetup:
    """The sbd of one node: its watchdog's timeout in seconds, and the header of each disk that it watches, by path."""

    watchdog_timeout: int
    disks: Mapping[str, DiskHeader]


def require_working_sbd(remote: Remote, facts: Mapping[str, Facts], cib: etree._Element) -> None:
    """Raise Problem if *cib* relies on sbd, and that cannot be verified on the nodes in *facts*. Changes nothing."""
    view = read_cib(cib)
    if not view.fencing_enabled:
        return
    inspect = partial(_inspect, remote, facts)
    if view.watchdog:
        # A fence_watchdog device limits watchdog fencing to the nodes in its host list.
        limit = next((device.hosts for device in view.devices if device.primitive.type == "fence_watchdog"), None)
        _check_watchdog(view, call_each(inspect, _targets(view, facts, limit)))
    for device in view.devices:
        if device.primitive.type == "fence_sbd":
            setups = call_each(inspect, _targets(view, facts, device.hosts))
            _check_disks(device, setups, fencing_timeouts(cib)[device.id])


def _refusal(cause: str, advice: str) -> Problem:
    return Problem(f"fencing: {cause}, so nothing was changed. {advice}")


def _targets(view: CibView, nodes: Collection[str], hosts: Collection[str] | None) -> list[str]:
    """Return those of *nodes* that are among *hosts*. None stands for all."""
    for name in view.remotes:
        if hosts is None or name in hosts:
            cause = f"the remote node {name} would have to reset itself, and only cluster nodes can be checked"
            raise _refusal(cause, "Use power devices instead of sbd or a watchdog")
    return [node for node in nodes if hosts is None or node in hosts]


def _inspect(remote: Remote, facts: Mapping[str, Facts], node: str) -> SbdSetup:
    """Return the setup of *node*. Raises Problem if its sbd would not reset it."""

    def output(argv: Sequence[str], failure: str, advice: str) -> str:
        result = remote.run(node, argv, timeout=_TIMEOUT)
        if result.rc:
            raise _refusal(f"{failure} on {node}", advice)
        return result.out

    set_up = f"Install sbd, configure it in {SETTINGS}, and run: systemctl enable sbd"
    settings = _read_settings(node, output(["cat", SETTINGS], "sbd is not installed", set_up))
    if output(["systemctl", "is-enabled", "sbd"], "sbd is not enabled", set_up).strip() != "enabled":
        raise _refusal(f"sbd is not enabled for the next boot on {node}", set_up)
    if facts[node].hostname != node:
        raise _refusal(f"sbd knows {node} by its host name {facts[node].hostname}", "Give the node that name")

    watchdog = settings["SBD_WATCHDOG_DEV"]
    load_driver = "Load the watchdog's driver at boot, and set SBD_WATCHDOG_DEV"
    # With /dev/null, sbd runs without a watchdog, and a hung node is never reset.
    if not watchdog.startswith("/dev/watchdog"):
        raise _refusal(f"SBD_WATCHDOG_DEV={watchdog} is not a watchdog on {node}", load_driver)
    output(["test", "-c", watchdog], f"the watchdog {watchdog} does not exist", load_driver)

    disks = {}
    for disk in filter(None, map(str.strip, settings.get("SBD_DEVICE", "").split(";"))):
        create = "Attach the shared disk. If it is new, initialize it once with: sbd -d DISK create"
        header = _HEADER.search(output(["sbd", "-d", disk, "dump"], f"sbd cannot read {disk}", create))
        if header is None:
            raise _refusal(f"{disk} has no complete header on {node}", create)
        disks[disk] = DiskHeader(header[1], int(header[2]), int(header[3]))

    # Check sbd's process only where Pacemaker runs. On a stopped node, systemd starts sbd together with Corosync, and
    # starts neither if sbd fails.
    if facts[node].runs_pacemaker:
        restart = "It starts only together with Corosync, so reboot the nodes in turn"
        titles = output(["pgrep", "--uid", "0", "--list-full", "--exact", "sbd"], "sbd is not running", restart)
        watched = set(re.findall(r"sbd: watcher: (\S+) - slot", titles))
        if watched != disks.keys() or not (disks or "sbd: watcher: Pacemaker" in titles):
            raise _refusal(f"sbd is running with other settings than those in {SETTINGS} on {node}", restart)
    return SbdSetup(int(settings["SBD_WATCHDOG_TIMEOUT"]), disks)


def _read_settings(node: str, text: str) -> dict[str, str]:
    """Return the settings in *text*. Raises Problem for any that could change how sbd works without our notice."""
    settings = dict(_DEFAULTS)
    for line in map(str.strip, text.splitlines()):
        if not line or line.startswith(("#", ";")):
            continue
        match = _SETTING.fullmatch(line)
        if match is None:
            raise _refusal(f"{SETTINGS} on {node} has the line {printable(line[:80])!r}", "Write it as SBD_NAME=VALUE")
        settings[match[1]] = match[3].strip()
    is_supported = {
        "SBD_OPTS": re.fullmatch(r"(-v+ *)*", settings.get("SBD_OPTS", "")),
        "SBD_PACEMAKER": boolean(settings["SBD_PACEMAKER"]) or settings.get("SBD_DEVICE"),
        "SBD_WATCHDOG": boolean(settings.get("SBD_WATCHDOG", "yes")),
        "SBD_WATCHDOG_TIMEOUT": re.fullmatch(r"[1-9]\d{0,5}", settings["SBD_WATCHDOG_TIMEOUT"]),
    }
    for name, supported in is_supported.items():
        if not supported:
            cause = f"with {name}={settings[name][:80]}, sbd may not reset {node} in time"
            raise _refusal(cause, f"Restore its default in {SETTINGS}")
    return settings


def _check_watchdog(view: CibView, setups: Mapping[str, SbdSetup]) -> None:
    shortest = min((setup.watchdog_timeout for setup in setups.values()), default=0)
    # With a negative value, the node that fences waits for twice its own watchdog's timeout.
    wait_ms = milliseconds(value(view.properties, "stonith-watchdog-timeout")) or 2000 * shortest
    for node, setup in setups.items():
        if setup.disks:
            cause = f"sbd does not reset {node} for a loss of quorum while it can read its SBD_DEVICE"
            raise _refusal(cause, "Use either 'template: sbd' or 'template: watchdog'")
        if wait_ms < 2000 * setup.watchdog_timeout:
            cause = f"{node} could still run after the watchdog's timeout of {wait_ms / 1000:g} s"
            raise _refusal(cause, f"Set it to twice SBD_WATCHDOG_TIMEOUT, which is {2 * setup.watchdog_timeout}s")
    if fault := watchdog_fault(values_of(view.properties), wait_ms):
        raise _refusal(*fault)


def _check_disks(device: Device, setups: Mapping[str, SbdSetup], timeout: float) -> None:
    disks = sbd_disks(values_of(device.primitive.parameters))
    if not disks:
        raise _refusal(f"{device.id} names no disk", "Set its parameter 'devices'")
    first_seen: dict[str, tuple[str, DiskHeader]] = {}
    for node, setup in setups.items():
        if sorted(setup.disks) != disks:
            cause = f"{device.id} writes to {', '.join(disks)}, but sbd on {node} does not watch exactly these disks"
            raise _refusal(cause, f'Set SBD_DEVICE="{";".join(disks)}" in {SETTINGS}')
        for disk, header in setup.disks.items():
            other_node, other_header = first_seen.setdefault(disk, (node, header))
            if header != other_header:
                raise _refusal(f"{disk} is not the same disk on {other_node} and {node}", "Use a disk that all share")
            if header.msgwait < 2 * header.watchdog:
                cause = f"a hung node could still run after the msgwait of {header.msgwait} s on {disk}"
                raise _refusal(cause, f"Create its header again with a msgwait of {2 * header.watchdog} s")
            if timeout < _MSGWAIT_MARGIN * header.msgwait:
                cause = f"{device.id} would time out after {timeout:g} s, because {disk} has a msgwait of"
                needed = f"{_MSGWAIT_MARGIN * header.msgwait + 1:.0f}s"
                raise _refusal(f"{cause} {header.msgwait} s", f"Set cluster.options.stonith-timeout to {needed}")
