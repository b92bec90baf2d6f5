"""The files of the ``compute`` section: the timer that runs the agents, and options of dnsmasq, nova and mlx4."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache

from quorate.admin.workstation.nodeconfig.model import ConfigFile, read_by
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.compute.setting import TIMER_SCRIPT
from quorate.cib.topology.model import Compute, ComputeSetting, Passthrough

UNIT = "/etc/systemd/system/quorate-compute"
NOVA_OPTIONS = "/etc/nova/nova.conf.d/61-quorate-pci.conf"
FLAVOR_SCRIPT = "/usr/local/sbin/quorate-set-flavors"
_MLX4_PORT_TYPES = {"ib": "1", "eth": "2"}
_MIN_MONITOR_TIMEOUT = 5000
_MAX_MONITOR_TIMEOUT = 60000


def files(site: Site) -> dict[str, list[ConfigFile]]:
    """Return the files of each hypervisor and of the hosts of nova-api, by host name."""
    compute = site.topology.compute
    api = site.services.get("nova-api")
    offered = [setting.passthrough for setting in compute.settings if setting.passthrough]
    controllers: set[str]
    if not offered:
        controllers = set()
    elif api:
        controllers = set(api.hosts)
    else:
        controllers = {node.name for node in site.topology.nodes}
    selected: dict[str, list[int]] = {host: [] for host in controllers}
    for index, setting in enumerate(compute.settings):
        for host in setting.hosts:
            selected.setdefault(host, []).append(index)

    # Cache the rendering, because a thousand hypervisors have only a few different sets of files.
    @cache
    def render(indexes: tuple[int, ...], is_controller: bool) -> list[ConfigFile]:
        settings = [compute.settings[index] for index in indexes]
        return [
            *(_timer(compute, settings) if settings and not compute.pacemaker else ()),
            *_options(settings),
            *_nova(settings, offered, is_controller),
        ]

    return {host: render(tuple(indexes), host in controllers) for host, indexes in sorted(selected.items())}


def _timer(compute: Compute, settings: Sequence[ComputeSetting]) -> Iterator[ConfigFile]:
    timeout = sum(setting.agent.action_timeout(action, 0) for setting in settings for action in ("monitor", "start"))
    # The timer's period in milliseconds. It is shorter than the interval, because the repair takes time too, and must
    # be complete within the interval.
    period = compute.interval - min(compute.interval // 4, 1000)
    monitor_timeout = min(max(period, _MIN_MONITOR_TIMEOUT), _MAX_MONITOR_TIMEOUT)
    script = render_template("compute.sh", settings=settings, monitor_timeout=monitor_timeout)
    yield ConfigFile(TIMER_SCRIPT, script, mode=0o755)
    yield ConfigFile(f"{UNIT}.service", render_template("compute.service", script=TIMER_SCRIPT, timeout=int(timeout)))
    yield ConfigFile(f"{UNIT}.timer", render_template("compute.timer", period=period))


def _options(settings: Sequence[ComputeSetting]) -> Iterator[ConfigFile]:
    routers = [
        f"dhcp-option=tag:{tag},option:router,{address}" for setting in settings for tag, address in setting.routers
    ]
    if routers:
        yield _lines("/etc/dnsmasq.d/60-quorate.conf", routers)
    if card := next((setting for setting in settings if setting.mlx4_ports), None):
        count = int(dict(card.parameters)["count"])
        types = ",".join(_MLX4_PORT_TYPES[port] for port in card.mlx4_ports)
        # probe_vf=0 leaves all VFs to the instances.
        option = f"options mlx4_core num_vfs={count} probe_vf=0 port_type_array={types}"
        yield _lines("/etc/modprobe.d/quorate-mlx4.conf", [option])


def _nova(
    settings: Sequence[ComputeSetting], offered: Sequence[Passthrough], is_controller: bool
) -> Iterator[ConfigFile]:
    """Yield Nova's PCI options.

    The PCI aliases must be equal on all hosts. See https://docs.openstack.org/nova/latest/admin/pci-passthrough.html.
    """
    devices = [
        {"address": dict(setting.parameters)["device"], **_ids(setting.passthrough)}
        | ({"physical_network": setting.passthrough.physical_network} if setting.passthrough.physical_network else {})
        for setting in settings
        if setting.passthrough
    ]
    if devices or is_controller:
        aliases = [{"name": device.alias, **_ids(device), "device_type": "type-VF"} for device in offered]
        lines = [f"device_spec = {json.dumps(device)}" for device in devices]
        options = _lines(NOVA_OPTIONS, ["[pci]", *lines, *(f"alias = {json.dumps(alias)}" for alias in aliases)])
        yield from read_by(["nova-api"] if is_controller else [], [options])
    requests = defaultdict(list)
    for device in offered:
        for flavor, count in device.flavors:
            requests[flavor].append(f"{device.alias}:{count}")
    if requests and is_controller:
        yield ConfigFile(FLAVOR_SCRIPT, render_template("flavors.sh", requests=requests), mode=0o755)


def _ids(passthrough: Passthrough) -> dict[str, str]:
    return {"vendor_id": passthrough.vendor_id, "product_id": passthrough.product_id}


def _lines(path: str, lines: Sequence[str]) -> ConfigFile:
    return ConfigFile(path, render_template("lines", lines=lines))
