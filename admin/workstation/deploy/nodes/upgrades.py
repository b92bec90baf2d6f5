"""Upgrade the Debian packages of one machine, and find out what that has changed. Every function raises Failed."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.nodes.machines import LOG, run_to_completion
from quorate.lib.errors import Failed

_OUTDATED = re.compile(r"^Inst (\S+) \[", re.MULTILINE)
"""A line of ``apt-get --simulate`` for a package that is installed already."""
_SETTLED_STATES = ("installed", "config-files", "not-installed")
_QUERY_TIMEOUT = 300.0


@dataclass(frozen=True)
class Upgrade:
    """The result of an upgrade. All text comes from the node.

    Attributes:
        changed: The old and the new version, by package. The old version of a new package is "".
        kept_back: The packages that still have a newer version. They are held, or need the removal of another.
    """

    changed: dict[str, tuple[str, str]]
    kept_back: list[str]

    def lines(self) -> list[str]:
        """Describe the upgrade for the operator."""
        lines = [
            f"upgraded {name} from {old} to {new}" if old else f"installed {name} {new}"
            for name, (old, new) in self.changed.items()
        ]
        lines += [f"did NOT upgrade {name}, which is held or needs the removal of a package" for name in self.kept_back]
        return lines or ["all packages were up to date"]


def download(cluster: Cluster, node: str) -> None:
    """Fetch the newer packages while the node serves. This fails unless every repository answers."""
    run_to_completion(cluster, node, shell.command("upgrades", "download"), "downloading the upgrades")


def install(cluster: Cluster, node: str, units: Sequence[str]) -> Upgrade:
    """Install what :func:`download` has found, keeping the configuration files. None of *units* is started."""
    before = {name: version for state, name, version in _packages(cluster, node) if state == "installed"}
    run_to_completion(cluster, node, shell.command("packages", " ".join(units), "upgrade"), "upgrading the packages")
    changed = {}
    for state, name, version in _packages(cluster, node):
        if state not in _SETTLED_STATES:
            raise Failed(f"{node}: the package {name[:80]} is {state[:40]} after the upgrade; see {LOG} there")
        if state == "installed" and before.get(name) != version:
            changed[name] = (before.get(name, ""), version)
    simulation = shell.run(cluster.remote, node, "upgrades", "outdated", timeout=_QUERY_TIMEOUT)
    return Upgrade(changed, sorted(_OUTDATED.findall(simulation)))


def _packages(cluster: Cluster, node: str) -> list[list[str]]:
    """Return the state, the name and the version of each package that dpkg knows."""
    output = shell.run(cluster.remote, node, "upgrades", "installed", timeout=_QUERY_TIMEOUT)
    return [words for words in map(str.split, output.splitlines()) if len(words) == 3]
