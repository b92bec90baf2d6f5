"""Prepare the machines of a cluster: their packages, their defaults and their units. Every function raises Failed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal

from quorate.admin.workstation.cluster import Cluster, File
from quorate.admin.workstation.deploy import shell
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.errors import Failed

LOG = "/var/log/quorate-deploy.log"
"""The log on each node for the output of apt and of the schema migrations."""
PACKAGE_FILE = "/var/cache/quorate-agents.deb"
LONG_TIMEOUT = 86400.0
"""Seconds for apt, a migration or the stop of a node. In effect, the timeout of the change limits these."""

_Correctable = Literal["/etc/apache2/sites-enabled/default-ssl.conf", "/etc/keystone/keystone-uwsgi.ini", "/etc/hosts"]


def run_to_completion(
    cluster: Cluster,
    node: str,
    argv: Sequence[str],
    title: str,
    env: Mapping[str, str] | None = None,
    *,
    timeout_advice: str = f"It continues, and writes to {LOG} there. Run this command again to wait for it",
) -> str:
    """Run *argv* so that it finishes even if this program is killed, and return the end of its output.

    An error message names the command by its *title*. The message for a timeout ends with *timeout_advice*.
    """
    try:
        result = cluster.exec(node, shell.command("to_completion", *argv), timeout=LONG_TIMEOUT, env=env, check=False)
    except TimedOut:
        raise TimedOut(f"{node}: {title} has not finished within the --timeout. {timeout_advice}") from None
    if result.rc:
        tail = "".join(f"\n  {line}" for line in (result.out + result.err).strip().splitlines()[-8:])
        raise Failed(f"{node}: {title} failed. The end of {LOG} there is:{tail}")
    return result.out


def install_packages(cluster: Cluster, node: str, packages: Sequence[str], agents: bytes, units: Sequence[str]) -> None:
    """Install *packages* and the package *agents*, if it is not empty. None of *units* is started, now or at boot."""
    if agents:
        cluster.put(node, [File(PACKAGE_FILE, agents)])
    command = shell.command("packages", " ".join(units), "install", PACKAGE_FILE if agents else "", *packages)
    run_to_completion(cluster, node, command, "installing the packages")


def prepare(cluster: Cluster, node: str, units: Sequence[str], dc_deadtime: str) -> None:
    """Stop the standalone services of a new *node*, and move their empty state to /var/backups."""
    command = shell.command("prepare", " ".join(units), dc_deadtime)
    run_to_completion(cluster, node, command, "stopping the standalone services")


def adapt(cluster: Cluster, node: str, *, dry_run: bool = False) -> tuple[str, ...]:
    """Correct the defaults of Debian that keep a service from starting, and return the paths of their files.

    Debian maps a machine's own name to 127.0.1.1, where its peers cannot reach it. With *dry_run*, change nothing.
    """
    hosts = [word for host in cluster.topology.nodes for word in (host.name, host.address)]
    output = shell.run(cluster.remote, node, "adapt", "false" if dry_run else "true", *hosts)
    return tuple(dict.fromkeys(shell.decode(node, output, list[_Correctable])))


def start_timers(cluster: Cluster, node: str, timers: Sequence[str]) -> None:
    """Enable and start the systemd *timers* on *node*, and start that of logrotate if it is enabled."""
    shell.run(cluster.remote, node, "timers", *timers)


def systemctl(cluster: Cluster, node: str, *arguments: str) -> None:
    """Run systemctl on *node*, which may be leaving the topology. Without systemd, do nothing."""
    label = f"{node}: `systemctl {' '.join(arguments)}`"
    try:
        result = cluster.remote.run(node, shell.command("systemctl", *arguments), timeout=LONG_TIMEOUT)
    except TimedOut:
        raise TimedOut(f"{label} has not finished within the --timeout; see `systemctl list-jobs` there") from None
    if result.rc:
        raise Failed(f"{label} failed: {result.last_line()}")
