"""Compare one machine's packages and files with the topology. There is no I/O here."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.nodes.fence_packages import fence_packages, fence_tools
from quorate.admin.workstation.deploy.nodes.survey import Facts, fingerprint, is_repository
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.model import SENTINEL, Node


def compare_node(
    site: Site, node: Node, facts: Facts, files: Sequence[ConfigFile], agents: str, *, is_member: bool
) -> NodeDiff:
    """Compare the *facts* of *node* with its rendered *files*, and with the digest of this version's *agents*."""
    changed = [file for file in files if _differs(file, files, facts)]
    restarts = {name for file in changed for name in file.read_by}
    restarts |= {name.removeprefix(markers.RESTART) for name in facts.pending if name.startswith(markers.RESTART)}
    if facts.agents != agents:
        # Only the sentinel must restart for new agents: it keeps running, whereas every action starts a new agent
        # process.
        restarts.add(SENTINEL)
    missing = [name for name in projects.packages(site, node.name) if name not in facts.installed]
    fence_agents = {device.agent for device in site.topology.fencing}
    missing += fence_packages(fence_agents - facts.installed, facts.system)
    missing += [name for name in fence_tools(fence_agents) if name not in facts.installed]
    return NodeDiff(
        name=node.name,
        is_new=not is_member,
        is_running=is_member and facts.runs_pacemaker,
        packages=tuple(missing),
        needs_agents=facts.agents != agents,
        files=tuple(dict.fromkeys(file.key_store or file.path for file in changed)),
        restarts=frozenset(restarts & set(projects.services_on(site, node.name))),
        replaces_keys=any(file.key_store for file in changed),
        pending=facts.pending,
        is_complete=True,
    )


def _differs(file: ConfigFile, files: Sequence[ConfigFile], facts: Facts) -> bool:
    if not is_repository(file):
        return facts.files.get(file.path) != fingerprint(file)
    keys = {
        other.path.rpartition("/")[2]: other.content.strip() for other in files if other.key_store == file.key_store
    }
    return facts.keys.get(file.key_store.rpartition("/")[2]) != keys
