"""Making a lab and removing it. ``up`` leads to the same healthy lab from wherever the last run ended."""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import docker
import docker.errors
from lxml import etree

from quorate.cib.canonical.exact import difference
from quorate.cib.generate.xml import render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.topology.build import build
from quorate.cib.topology.model import SENTINEL
from quorate.lab import paths
from quorate.lab.cluster import config, iptables, provision, state
from quorate.lab.cluster.config import gateway_files, node_files
from quorate.lab.cluster.crm_mon import clones_of
from quorate.lab.cluster.lab import Lab
from quorate.lab.cluster.state import Record
from quorate.lab.docker import archive, containers, disks
from quorate.lab.docker.archive import File
from quorate.lab.images import layers, mysql_cluster
from quorate.lab.layout import read_topology
from quorate.lab.progress import Progress
from quorate.lab.services import SERVICES, Service
from quorate.lib.errors import Problem

CODE_FILE = "/var/lib/quorate-lab.code"
"""On a node: the tag of the image whose agents it has."""

_COMPILE = "python3 -m compileall -q -f --invalidation-mode unchecked-hash /usr/lib/ocf/lib/quorate"
"""What the image's build does as well."""

_GATEWAY_SOURCE = Path(containers.__file__).with_name("fence_gateway.py")

FORM = 60.0
"""Seconds for three nodes to form a cluster."""

SETTLE = 420.0
"""Seconds for every service to be started everywhere."""


def up(lab: Lab, release: int, topology_text: str, progress: Progress | None = None, *, bare: bool = False) -> bool:
    """Make *lab* exist and be healthy on Debian *release*; whether it had to be made from nothing.

    A lab that is complete is only checked (and gets new agents and a new CIB when those changed). One that is
    not, because an earlier run failed or its image is outdated, is removed and made again. *bare* stops once the
    nodes have formed a cluster, with an empty CIB. *topology_text* is kept for later commands.
    """
    progress = progress or Progress()
    image = layers.ensure(lab.client, release, progress, ndb=lab.on_ndb)
    layer = f"{layers.layer_below_code(release, ndb=lab.on_ndb)} {_rendering()}"
    with state.locked(lab.name):
        kept = state.read(lab.name)
        fresh = not _usable(lab, kept, release, layer, bare)
        if fresh:
            kept = _make(lab, release, image, layer, topology_text, progress)
        else:
            _refresh(lab, image, progress)
            state.save_topology(lab.name, topology_text)
        assert kept is not None
        if not bare:
            _complete(lab, kept, progress)
    return fresh


def down(
    lab_name: str, client: docker.DockerClient, progress: Progress | None = None, *, with_images: bool = False
) -> bool:
    """Remove the lab *lab_name* with everything that it made; whether there was anything.

    Its images stay, for the next ``up``, unless *with_images* (then those of every lab that is not up go).
    """
    progress = progress or Progress()
    with state.locked(lab_name), progress.step(f"removing the lab {lab_name}"):
        existed = state.topology_file(lab_name).exists()
        existed = bool(containers.remove(client, lab_name)) or existed
    state.forget(lab_name)
    if with_images:
        with progress.step("removing images"):
            layers.prune(client)
            mysql_cluster.prune(client)
    return existed


def _rendering() -> str:
    """A digest of what decides, beside the image, what a container is: another one, and it must be made again."""
    sources = (_GATEWAY_SOURCE, Path(config.__file__), Path(containers.__file__), Path(disks.__file__))
    return hashlib.sha256(b"\0".join(path.read_bytes() for path in sources)).hexdigest()[:12]


def cib_xml(lab: Lab) -> str:
    """The CIB of the lab's topology."""
    return render_cib(build(lab.topology))


def remove_clones(xml: str, clones: Collection[str]) -> str:
    """The CIB *xml* without *clones* and without the constraints that speak of them."""
    root = parse_xml(xml)
    gone = set()
    for clone in [clone for clone in root.iterfind("configuration/resources/clone") if clone.get("id") in clones]:
        gone |= {element.get("id") for element in clone.iter("clone", "group", "primitive")}
        _remove(clone)
    for constraint in root.findall("configuration/constraints/*"):
        named = {element.get(key) for element in constraint.iter() for key in ("rsc", "with-rsc", "first", "then")}
        named |= {element.get("id") for element in constraint.iter("resource_ref")}
        if named & gone:
            _remove(constraint)
    return etree.tostring(root, encoding="unicode")


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    assert parent is not None, "only what stands in a section is removed"
    parent.remove(element)


def _usable(lab: Lab, kept: Record | None, release: int, layer: str, bare: bool) -> bool:
    """Whether what is there was finished once and was made from what we would make it from today."""
    if kept is None or kept.release != release or not (kept.provisioned or bare):
        return False  # an unfinished one may have half a schema, which no later step can mend
    found = containers.of_lab(lab.client, lab.name)
    if sorted(container.id or "" for container in found) != sorted(kept.containers):
        return False
    if any(container.labels.get(containers.IMAGE_TAG_LABEL) != layer for container in found):
        return False
    if not (bare or _provisioned_for(lab)):
        return False
    addresses = {lab.layout.container(node.name): node.address for node in lab.topology.nodes}
    addresses[lab.layout.gateway_container] = lab.layout.gateway
    return {str(container.name): _address(lab, container.attrs) for container in found} == addresses


def _provisioned_for(lab: Lab) -> bool:
    """Whether every service of *lab* was in the topology that its databases and identities were made for."""
    try:
        before = read_topology(state.topology_file(lab.name))
    except Problem:
        return False
    return {service.name for service in _present(cib_xml(lab))} <= {
        service.name for service in _present(render_cib(build(before)))
    }


def _present(xml: str) -> list[Service]:
    """The services that the CIB *xml* has: by the ids of the clones, for which agents run them makes no difference."""
    return [service for service in SERVICES if service.clone in clones_of(xml)]


def _address(lab: Lab, attributes: dict[str, dict[str, dict[str, dict[str, dict[str, str]]]]]) -> str:
    """The fixed address of a container, which it keeps while its power is off."""
    endpoint = attributes["NetworkSettings"]["Networks"].get(lab.layout.network) or {}
    return (endpoint.get("IPAMConfig") or {}).get("IPv4Address", "")


def _make(lab: Lab, release: int, image: str, layer: str, topology_text: str, progress: Progress) -> Record:
    """Nodes and gateway from nothing, up to a formed cluster with an empty CIB."""
    there = bool(containers.of_lab(lab.client, lab.name) or containers.networks_of(lab.client, lab.name))
    try:
        _check_place(lab)
    except Problem:
        if not state.topology_file(lab.name).exists():
            state.forget(lab.name)  # nothing but our lock is in it
        raise
    if there:
        with progress.step("removing what an earlier run left"):
            containers.remove(lab.client, lab.name)
    state.write(lab.name, Record(release))
    with progress.step("disks"):
        if why := disks.make(lab.client, lab.layout, image):
            progress.detail(f"none of their own for the nodes: {why}")
    with progress.step("network and nodes"):
        try:
            made = _create(lab, image, layer, topology_text)
        except Problem:
            # Nothing half-done: what stood in the way is somebody else's, and is named in the sentence.
            containers.remove(lab.client, lab.name)
            state.forget(lab.name)
            raise
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lab.power_on, lab.nodes))
    with progress.step("forming the cluster"):
        lab.wait_online(FORM)
    kept = Record(release, made)
    state.write(lab.name, kept)
    return kept


def _check_place(lab: Lab) -> None:
    """Raises :class:`Problem` when somebody else's lab or network is where *lab* would be. Nothing is touched.

    What another checkout left without power is nobody's any more; what runs may be somebody's work.
    """
    owner = containers.state_of(lab.client, lab.name)
    if owner and Path(owner) != paths.state() and Path(owner).is_dir() and lab.running():
        raise Problem(
            f"the lab {lab.name!r} is running and belongs to another checkout, which keeps its secrets in {owner}: "
            "take it down first (`quorate lab down`), or give this one another --name and --subnet"
        )
    containers.check_range(lab.client, lab.layout)


def _create(lab: Lab, image: str, layer: str, topology_text: str) -> tuple[str, ...]:
    """Network, running gateway, and nodes without power; the ids of the containers."""
    containers.create_network(lab.client, lab.layout)
    state.save_topology(lab.name, topology_text)
    secrets = lab.secrets
    gateway = containers.create_gateway(lab.client, lab.layout, image, layer)
    accounts = archive.read_accounts(gateway)
    archive.put_files(gateway, gateway_files(secrets, _GATEWAY_SOURCE.read_bytes()), accounts)
    gateway.start()
    made = [gateway]
    for node in lab.topology.nodes:
        container = containers.create_node(lab.client, lab.layout, node, image, layer)
        files = (*node_files(lab.layout, secrets, node, ndb=lab.on_ndb), File(CODE_FILE, image.encode()))
        archive.put_files(container, files, accounts)
        made.append(container)
    return tuple(container.id or "" for container in made)


def _refresh(lab: Lab, image: str, progress: Progress) -> None:
    """Power for nodes that have none, and the agents of *image* for nodes that have older ones."""
    disks.attach(lab.layout)
    gateway = lab.client.containers.get(lab.layout.gateway_container)
    if gateway.status != "running":
        gateway.start()
    off = [node for node in lab.nodes if node not in lab.running()]
    if off:
        with progress.step(f"powering on {', '.join(off)}"):
            for node in off:
                if lab.container(node).status == "paused":
                    lab.container(node).unpause()
                lab.power_on(node)
            lab.wait_online(FORM)
    for node in iptables.nodes_with_rules(lab):
        with progress.step(f"{node}: removing what a run that was killed left of its cut"):
            lab.exec(node, ["sh", "-s"], stdin=iptables.REMOVE)
    outdated = [node for node in lab.nodes if _code_of(lab, node) != image]
    if outdated:
        with progress.step(f"new agents for {', '.join(outdated)}"):
            files = [
                File(path.removeprefix("rootfs"), content, mode=mode)
                for path, (content, mode) in layers.installed().items()
            ]
            for node in outdated:
                _replace_code(lab, node, [*files, File(CODE_FILE, image.encode())])
        watching = [service.clone_id for service in lab.topology.services if service.name == SENTINEL]
        for clone in set(watching) & set(lab.clones()):
            with progress.step("restarting the sentinel, a daemon of ours"):
                lab.exec(lab.nodes[0], ["crm_resource", "--restart", "--resource", clone], timeout=SETTLE)


def _replace_code(lab: Lab, node: str, files: list[File]) -> None:
    """The agents of *node* become *files*. Services keep running: an agent is only read when it is called."""
    folders = sorted({str(Path(file.path).parent) for file in files})
    lab.exec(node, ["mkdir", "-p", *folders])
    lab.put(node, files)
    # The node's Python may be another than this machine's: it would go on with its old byte code.
    lab.exec(node, _COMPILE.split())


def _code_of(lab: Lab, node: str) -> str:
    try:
        return archive.get_file(lab.container(node), CODE_FILE).decode()
    except docker.errors.NotFound:
        return ""


def _complete(lab: Lab, kept: Record, progress: Progress) -> None:
    """Databases, identities and the topology's CIB, as far as they are not there."""
    xml = cib_xml(lab)
    present = _present(xml)
    names = [service.name for service in present]
    if not kept.provisioned:
        first = [name for name in names if name in provision.STATEFUL]
        loaded = provision.tables(lab, names, progress)
        with progress.step(f"starting {' and '.join(first) or 'the cluster'}"):
            lab.load_cib(remove_clones(xml, [service.clone for service in present if service.name not in first]))
            lab.wait_healthy(SETTLE)
        provision.databases(lab, names, progress, loaded)
    if difference(xml, lab.cib()) or lab.health_problems():
        with progress.step("loading the CIB"):
            lab.load_cib(xml)  # also takes back what a test left behind, such as a node in standby
            lab.cleanup()  # a resource that failed too often is not tried again by itself
    if lab.health_problems():
        with progress.step("waiting until everything is started everywhere"):
            lab.wait_healthy(SETTLE)
    if not kept.provisioned:
        if "keystone" in names:
            provision.identities(lab, progress)
        state.write(lab.name, replace(kept, provisioned=True))
