"""Collect the host, lab and software versions for a report. Missing information never fails a run."""

from __future__ import annotations

import os
import platform
import subprocess
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from lxml import etree

import quorate
from quorate.cib.formats.safe_xml import parse_xml
from quorate.lab.chaos.runner import CIB_BEFORE, Outcome
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.report.model import Entry, Header, Machine
from quorate.lib.errors import Failed, Unavailable

PACKAGES = {
    "pacemaker": "pacemaker",
    "corosync": "corosync",
    "RabbitMQ": "rabbitmq-server",
    "MariaDB": "mariadb-server",
    "Galera": "galera-4",
    "keystone": "keystone",
    "nova": "nova-api",
    "dashboard": "openstack-dashboard",
    "resource-agents": "resource-agents",
}
"""Display name to Debian package name."""
UNKNOWN = "unknown"


def header(cluster: ClusterUnderTest, outcomes: Sequence[Outcome]) -> Header:
    """Return the report's header, with facts about the host and the cluster. Missing facts are omitted or unknown."""
    cibs = [outcome.folder / CIB_BEFORE for outcome in outcomes]
    return Header(
        date=datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        quorate=quorate.__version__,
        commit=commit(Path(__file__).resolve().parent),
        machine=machine(cluster),
        versions=versions(cluster),
        topology=cluster.topology.name,
        agents=next((by_resource for cib in cibs if (by_resource := agents(cib))), {}),
        seed=seed(outcomes),
        peer=outcomes[0].scenario.peer if outcomes else "",
    )


def seed(runs: Sequence[Outcome | Entry]) -> int | None:
    """Return the seed shared by all runs, or None if their seeds differ."""
    seeds = {run.seed for run in runs}
    return seeds.pop() if len(seeds) == 1 else None


def machine(cluster: ClusterUnderTest) -> Machine:
    try:
        engine = (cluster.machines.version() or UNKNOWN) if cluster.machines else "none"
    except (Failed, Unavailable):
        engine = UNKNOWN
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    return Machine(os.cpu_count() or 0, round(memory, 1), platform.release(), engine)


def versions(cluster: ClusterUnderTest) -> dict[str, str]:
    """Return the versions of :data:`PACKAGES` on the first running node."""
    command = ["dpkg-query", "-W", "-f", "${Package} ${Version}\\n", *PACKAGES.values()]
    try:
        # dpkg-query exits with 1 if a package is missing, but still lists the others.
        output = cluster.exec(cluster.any_node(), command, timeout=20, check=False).out
    except (Failed, Unavailable):
        return {}
    installed = dict(line.split(" ", 1) for line in output.splitlines() if " " in line)
    return {name: installed[package] for name, package in PACKAGES.items() if installed.get(package)}


def agents(cib: Path) -> dict[str, str]:
    """The agent of each cloned resource in the file *cib*, as ``class:provider:type``."""
    try:
        root = parse_xml(cib.read_bytes())
    except (OSError, etree.XMLSyntaxError):
        return {}
    by_resource: dict[str, str] = {}
    for clone in root.iterfind("configuration/resources//clone"):
        for primitive in clone.iter("primitive"):
            parts = (primitive.get("class"), primitive.get("provider"), primitive.get("type"))
            by_resource[primitive.get("id") or ""] = ":".join(part for part in parts if part)
    return by_resource


def commit(folder: Path) -> str:
    """Return the Git commit of *folder*, with ``+`` if it has local changes, or an empty string outside Git."""

    def git(*argv: str) -> str:
        result = subprocess.run(
            ["git", "-C", str(folder), *argv],
            capture_output=True,
            text=True,
            timeout=20,
            check=True,
            stdin=subprocess.DEVNULL,
        )
        return result.stdout.strip()

    try:
        return git("rev-parse", "--short=12", "HEAD") + (
            "+" if git("status", "--porcelain", "--untracked-files=no") else ""
        )
    except (OSError, subprocess.SubprocessError):
        return ""
