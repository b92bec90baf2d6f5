"""Runs the real command line against simulated machines."""

from __future__ import annotations

import copy
import io
import os
import shlex
import shutil
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from quorate.admin.installer import deb
from quorate.admin.node.status import observation
from quorate.admin.workstation.deploy import change, pacemaker, planner, preflight, trial
from quorate.cib.canonical.normalize import CanonicalConfig, configuration, normalize
from quorate.cib.plan import push, update_resources
from quorate.cli import deploy
from quorate.cli.main import main
from quorate.lib.cluster import crm_mon
from tests.unit.admin.workstation.deploy.machines import Machines, State, agents_digest
from tests.unit.admin.workstation.deploy.sites import nodes, topology_text

SERVICES = "{galera: {}, rabbitmq: {}, keystone: {}, sentinel: {}}"


def described(numbers: Sequence[int] = (1, 2, 3), **sections: str) -> str:
    """Return a small control plane on the nodes with these *numbers*, with the given top-level keys replaced."""
    hosts = ", ".join(f"n{number}: 198.51.100.{number}" for number in numbers)
    fencing = f"[{{name: ipmi, template: ipmi, hosts: {{{hosts}}}, parameters: {{username: f, passwd_script: /p}}}}]"
    return topology_text(**{"nodes": nodes(*numbers), "fencing": fencing, "services": SERVICES} | sections)


def _memoized(function: Callable[..., Any]) -> Callable[..., Any]:
    """Pacemaker's real tools answer each question once. Hundreds of runs ask the same ones."""
    results: dict[str, Any] = {}

    def call(*arguments: Any) -> Any:
        key = repr([etree.tostring(value) if etree.iselement(value) else value for value in arguments])
        if key not in results:
            results[key] = function(*arguments)
        return results[key]

    return call


_parse_status = cache(crm_mon.parse)
_normalize_text = cache(normalize)


def _normalize(cib: etree._Element) -> CanonicalConfig:
    return _normalize_text(etree.tostring(configuration(cib)))


_MEMOIZED = [
    (planner, "check_change", _memoized(planner.check_change)),
    (planner, "outages", _memoized(planner.outages)),
    (push, "patch", _memoized(push.patch)),
    (crm_mon, "parse", _parse_status),
    (observation, "parse_crm_mon", _parse_status),
    *((module, "normalize", _normalize) for module in (pacemaker, planner, update_resources)),
]


@dataclass(frozen=True)
class Snapshot:
    """The machines and the files of the site directory, as a workstation that loses its power leaves them."""

    state: State
    site: dict[str, bytes]


class Workstation:
    """Works in *directory*, beginning from *snapshot*."""

    def __init__(self, directory: Path, snapshot: Snapshot) -> None:
        self.directory = directory
        self.site = directory / "site"
        self.machines = Machines(copy.deepcopy(snapshot.state))
        self.restore_site(snapshot)

    def restore_site(self, snapshot: Snapshot) -> None:
        shutil.rmtree(self.site, ignore_errors=True)
        for name, content in snapshot.site.items():
            (self.site / name).parent.mkdir(parents=True, exist_ok=True)
            (self.site / name).write_bytes(content)

    def snapshot(self) -> Snapshot:
        # Nothing reads the other rendered files, and copying them would take most of the tests' time.
        patterns = ("*", "*secrets/**/*", "nodes/.gitignore", "nodes/n1/files/etc/corosync/corosync.conf")
        paths = [path for pattern in patterns for path in self.site.glob(pattern) if path.is_file()]
        files = {str(path.relative_to(self.site)): path.read_bytes() for path in paths}
        return Snapshot(copy.deepcopy(self.machines.state), files)

    def run(self, command: str, topology: str = "", *, code: int = 0) -> str:
        """Run ``quorate COMMAND`` with *topology*, require the exit *code*, and return all output."""
        (self.directory / "topology.yaml").write_text(topology or described())
        name, *arguments = shlex.split(command)
        output = io.StringIO()
        with pytest.MonkeyPatch.context() as patch, redirect_stdout(output), redirect_stderr(output):
            patch.chdir(self.directory)
            patch.setattr(deploy, "SshRemote", lambda nodes, ssh: self.machines)
            for module in (pacemaker, trial):
                patch.setattr(module, "time", self.machines)
            for replacement in _MEMOIZED:
                patch.setattr(*replacement)
            patch.setattr(change, "agents_digest", agents_digest)
            patch.setattr(os, "fsync", lambda descriptor: None)
            # The package and the doctor are for real machines, and have their own tests.
            patch.setattr(deb, "sources", dict)
            patch.setattr(deb, "build", lambda sources: ("", b"package"))
            patch.setattr(preflight, "examine_nodes", lambda cluster, nodes: [])
            with pytest.raises(SystemExit) as end:
                main([name, "topology.yaml", *arguments])
        assert end.value.code == code, output.getvalue()
        return output.getvalue()

    def refusal(self, command: str, topology: str = "", *, code: int = 2) -> str:
        """Return the one error message of a *command* that must change nothing, although it is given every consent."""
        before = self.snapshot()
        output = self.run(f"{command} --yes --allow-outage", topology, code=code)
        assert self.snapshot() == before
        (message,) = (line for line in output.splitlines() if line.startswith("quorate: "))
        return message
