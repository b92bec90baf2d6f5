"""Runs the real command line against simulated machines."""

from __future__ import annotations

import copy
import io
import os
import shlex
import shutil
from collections.abc import Callable, Sequence
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from lxml import etree

from quorate.admin.installer import deb
from quorate.admin.node.status import observation
from quorate.admin.workstation.deploy import session
from quorate.admin.workstation.deploy.changes import change_cib
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster import baseline, pacemaker
from quorate.admin.workstation.deploy.compare import cluster, outages, preflight
from quorate.admin.workstation.deploy.target import cib as target
from quorate.admin.workstation.deploy.target import files as node_files
from quorate.admin.workstation.nodeconfig import output as site_output
from quorate.admin.workstation.nodeconfig.render import Rendered, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.canonical.normalize import CanonicalConfig, configuration, normalize
from quorate.cib.plan import push, update_resources
from quorate.cib.topology.model import Topology
from quorate.cib.topology.tls import CA_FILE
from quorate.cli import deploy
from quorate.cli.main import main
from quorate.lib.cluster import crm_mon
from tests.support.deploy.machines import COROSYNC, Machines, State, agents_digest
from tests.support.deploy.sites import nodes, topology_text

SERVICES = "{galera: {}, rabbitmq: {}, keystone: {}, sentinel: {}}"


def described(numbers: Sequence[int] = (1, 2, 3), **sections: str) -> str:
    """Return a small control plane on the nodes with these *numbers*, with the given top-level keys replaced."""
    hosts = ", ".join(f"n{number}: 198.51.100.{number}" for number in numbers)
    fencing = f"[{{name: ipmi, template: ipmi, hosts: {{{hosts}}}, parameters: {{username: f, passwd_script: /p}}}}]"
    return topology_text(**{"nodes": nodes(*numbers), "fencing": fencing, "services": SERVICES} | sections)


def with_parameter(service: str, parameter: str) -> str:
    """Return :func:`described` with one *parameter* of *service*, such as ``port: 3310``."""
    return described(services=SERVICES.replace(f"{service}: {{}}", f"{service}: {{parameters: {{{parameter}}}}}"))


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


_renderings: dict[object, Rendered] = {}


def _render(topology: Topology, secrets: Secrets) -> Rendered:
    """Reuse a result that needed no new secret."""
    given = secrets.values
    key = (repr(topology), frozenset(given.items()))
    rendered = _renderings.get(key) or render(topology, secrets)
    if secrets.values == given:
        _renderings[key] = rendered
    return rendered


_write_all_nodes = site_output._write_nodes


def _write_nodes(root: Path, rendered: Rendered) -> None:
    """Write only the rendered files that a later command reads."""
    files = [file for file in rendered.files.get("n1", ()) if file.path in (COROSYNC, CA_FILE)]
    _write_all_nodes(root, replace(rendered, files={"n1": files}))


_merged_cib = _memoized(objects.target)
_SHORTCUTS = [
    (node_files, "render", _render),
    (site_output, "render", _render),
    (site_output, "_write_nodes", _write_nodes),
    (objects, "target", lambda *arguments: copy.deepcopy(_merged_cib(*arguments))),
    (target, "build", _memoized(target.build)),
    (cluster, "check_change", _memoized(cluster.check_change)),
    (outages, "scheduled_outages", _memoized(outages.scheduled_outages)),
    (push, "patch", _memoized(push.patch)),
    (crm_mon, "parse", _parse_status),
    (observation, "parse_crm_mon", _parse_status),
    *((module, "normalize", _normalize) for module in (pacemaker, cluster, change_cib, update_resources)),
]


@dataclass(frozen=True)
class Snapshot:
    """The machines and the files of the site directory, as a workstation that loses its power leaves them."""

    state: State
    site: dict[str, bytes]


class Workstation:
    """Works in *directory*, beginning from *snapshot*.

    Attributes:
        lints: Lint each new CIB and simulate its cold start, which would take a third of the tests' time.
    """

    def __init__(self, directory: Path, snapshot: Snapshot) -> None:
        self.directory = directory
        self.lints = False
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
        patterns = ("*", "*secrets/**/*", "nodes/.gitignore", f"nodes/n1/files{COROSYNC}", f"nodes/n1/files{CA_FILE}")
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
            for module in (pacemaker, baseline):
                patch.setattr(module, "time", self.machines)
            for replacement in _SHORTCUTS:
                patch.setattr(*replacement)
            if not self.lints:
                patch.setattr(cluster, "check_change", lambda before, after, allowed: [])
            patch.setattr(session, "agents_digest", agents_digest)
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
