"""Let ``quorate deploy`` and the other commands that change a cluster work on a running lab."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import yaml

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.nodeconfig.render import Rendered
from quorate.admin.workstation.progress import Progress
from quorate.cib.formats.yaml_source import Entry
from quorate.cib.topology import overlay
from quorate.cib.topology.reader import read_topology
from quorate.lab.cluster.secrets import SITE
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import mysql_cluster
from quorate.lab.layout import DNS
from quorate.lib.errors import Problem

_TAG = "tag:yaml.org,2002:"


class Rehearsal:
    """The lab *name* as the target of a change. Its new topology is the file *path* with *overlays*.

    An empty *path* means the lab's present topology. Raises Problem if the lab lacks a machine for the topology.

    Attributes:
        site: The lab's site directory.
    """

    def __init__(self, name: str, path: str, overlays: Sequence[str]) -> None:
        present = open_lab(name, engine.connect())
        record = state.read(name)
        if record is None or not record.containers:
            raise Problem(f"the lab {name!r} has not been created completely: run `quorate lab up`")
        saved = state.topology_file(name)
        self._release = record.release
        self._present = present
        self._wanted = Lab(name, read_topology(path or saved, overlays), present.client)
        self._text = _as_yaml(overlay.load(path or saved, overlays)) if path or overlays else ""
        self.site: Path = present.folder / SITE
        wanted = self._wanted.layout
        machines = {node.name: node.address for node in wanted.nodes} | dict(wanted.servers)
        for machine, address in machines.items():
            if present.layout.hosts.get(machine) != address:
                raise Problem(
                    f"{path or saved}: the lab {name!r} has no machine {machine} at {address}. Begin with a copy of "
                    f"{saved}, or create a lab for this topology with `quorate lab up --topology`"
                )

    def cluster(self, progress: Progress) -> Cluster:
        """Return the cluster with the same additions to its topology that ``quorate lab up`` makes."""
        topology = bringup.deployed_topology(self._wanted)
        if self._wanted.on_ndb:
            archive = str(mysql_cluster.archive(self._wanted.client, progress))
            topology = replace(topology, config=replace(topology.config, ndb_archive=archive))
        return Cluster(topology, self._present.remote, self._wanted.name)

    def reach_repositories(self) -> None:
        """Let apt on the nodes resolve Debian's repositories, which the lab's DNS server does not know."""
        if DNS in self._wanted.layout.servers:
            bringup.add_repository_hosts(self._wanted, self._release)

    def grant_aliases(self, rendered: Rendered) -> None:
        """Let the lab's DNS server accept updates of new aliases, as its administrator would before a deployment."""
        if DNS in self._wanted.layout.servers:
            bringup.grant_aliases(self._wanted, rendered)

    def save_topology(self) -> None:
        """Save the deployed topology as the lab's topology, which all other commands use."""
        if self._text:
            state.save_topology(self._wanted.name, self._text)


def _as_yaml(root: Entry) -> str:
    """Return the merged topology *root* as one YAML document, which needs neither the base file nor the overlays."""
    return str(yaml.serialize(_yaml_node(root)))


def _yaml_node(entry: Entry) -> yaml.Node:
    if entry.kind == "map":
        items = [(_string(key), _yaml_node(item)) for key, item in entry.items.items()]
        return yaml.MappingNode(f"{_TAG}map", items)
    if entry.kind == "seq":
        return yaml.SequenceNode(f"{_TAG}seq", [_yaml_node(element) for element in entry.elements])
    return _string(entry.text) if entry.kind == "str" else yaml.ScalarNode(_TAG + entry.kind, entry.text)


def _string(text: str) -> yaml.Node:
    # YAML 1.1 and 1.2 differ in which scalars are numbers.
    return yaml.ScalarNode(f"{_TAG}str", text, style=None if re.match("[A-Za-z/]", text) else '"')
