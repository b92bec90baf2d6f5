"""The timer that runs Nova's own archiving and purging, for the key ``config.nova-purge-days``.

Each node with nova-api has its own time of day, and systemd ends a run before the next node's time. So two runs never
overlap, and the loss of a node needs no election.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.capacity import PURGE_UNIT
from quorate.lib.scripts import read_script

TIMER = "quorate-nova-purge.timer"
SETTINGS = "/etc/default/quorate-nova-purge"
SCRIPT = "/usr/local/sbin/quorate-nova-purge"

_MINUTES_PER_DAY = 24 * 60
_FIRST_RUN = 3 * 60
"""The time of the day's first purge, in minutes after midnight UTC."""
_MAX_MINUTES = 60


def hosts(site: Site) -> list[str]:
    """Return the hosts that need the purge timer, in the order of their runs. Empty without ``nova-purge-days``."""
    return list(site.services["nova-api"].hosts) if site.config.nova_purge_days else []


def files(site: Site, host: Host) -> Iterator[ConfigFile]:
    """Yield the files of Nova's purge timer, if *host* runs nova-api."""
    api = site.on(host, "nova-api")
    if api is None:
        return
    # install.sh removes no file. So this file is always rendered, and can turn off a timer from an earlier deployment.
    yield ConfigFile(SETTINGS, render_template("nova-purge.default", days=site.config.nova_purge_days))
    names = hosts(site)
    if not names:
        return
    spacing = _MINUTES_PER_DAY // len(names)
    hour, minute = divmod((_FIRST_RUN + names.index(host.name) * spacing) % _MINUTES_PER_DAY, 60)
    service = render_template(
        "nova-purge.service",
        settings=SETTINGS,
        script=SCRIPT,
        node=host.name,
        clone=next(each.clone_id for each in site.topology.services if each.name == api.name),
        user=api.parameters["user"],
        config=api.parameters["config"],
        timeout=min(_MAX_MINUTES, spacing // 2) * 60,
    )
    yield ConfigFile(SCRIPT, read_script(__name__, "nova_purge.sh").encode(), mode=0o755)
    yield ConfigFile(f"/etc/systemd/system/{PURGE_UNIT}", service)
    yield ConfigFile(f"/etc/systemd/system/{TIMER}", render_template("nova-purge.timer", hour=hour, minute=minute))
