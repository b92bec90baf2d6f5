"""Create and remove a lab. ``up`` is idempotent: it reaches a healthy lab from any previous state."""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import docker
import docker.errors
from lxml import etree

from quorate.admin.cluster import File
from quorate.admin.cluster_health import clones_of
from quorate.cib.canonical.exact import difference
from quorate.cib.generate.xml import render_cib
from quorate.cib.safe_xml import parse_xml
from quorate.cib.topology.build import build
from quorate.cib.topology.model import SENTINEL
from quorate.lab import paths
from quorate.lab.cluster import cloud, health, iptables, provision
from quorate.lab.cluster.config import PEM, node_files, server_files, with_certificates
from quorate.lab.cluster.secrets import PLACEHOLDERS, Secrets, save_certificates
from quorate.lab.docker import archive, containers, disks, engine, state, systemd
from quorate.lab.docker.lab import Lab
from quorate.lab.docker.state import Record
from quorate.lab.images import layers, mysql_cluster
from quorate.lab.layout import DNS, HYPERVISOR, read_topology
from quorate.lab.progress import Progress
from quorate.lab.services import BASE_SERVICES, SERVICES, Service
from quorate.lib.errors import Problem, Unavailable

CODE_FILE = "/var/lib/quorate-lab.code"
"""File on each node with the tag of the image that its agents came from."""

_GATEWAY_SOURCE = Path(containers.__file__).with_name("fence_gateway.py")

MEMBERSHIP_TIMEOUT = 60.0
"""Seconds to wait for the nodes to form a cluster."""

START_TIMEOUT = 420.0
"""Seconds to wait for every service to start on every node."""


def up(
    lab: Lab,
    release: int,
    topology_text: str,
    progress: Progress | None = None,
    *,
    bare: bool = False,
    with_systemd: bool | None = None,
) -> bool:
    """Bring *lab* up on Debian *release* and return whether it had to be created from scratch.

    A fully provisioned lab is reused, and its agents and CIB are updated. An incomplete or outdated lab is removed and
    recreated. With *bare*, stop once the nodes have formed a cluster with an empty CIB. *topology_text* is saved for
    later commands.

    *with_systemd* selects how the nodes boot. By default an existing lab stays as it is, and a new one uses systemd if
    the Docker engine can run it. Raises Unavailable if systemd is requested and cannot run.
    """
    progress = progress or Progress()
    image = layers.ensure(lab.client, release, progress, ndb=lab.on_ndb, profile=lab.profile)
    layer = f"{layers.layer_below_code(release, ndb=lab.on_ndb, profile=lab.profile)} {_config_digest(lab)}"
    with state.locked(lab.name):
        record = state.read(lab.name)
        fresh = not _is_reusable(lab, record, release, layer, bare)
        fresh = fresh or with_systemd not in (None, lab.has_systemd)
        if fresh:
            record = Record(release, systemd=_use_systemd(lab, image, with_systemd, progress))
            record = _create_cluster(lab, record, image, layer, topology_text, progress)
        else:
            _refresh(lab, image, progress)
            state.save_topology(lab.name, topology_text)
        assert record is not None
        if not bare:
            _provision_and_load(lab, record, progress)
    return fresh


def down(
    lab_name: str, client: docker.DockerClient, progress: Progress | None = None, *, with_images: bool = False
) -> bool:
    """Remove a lab's containers, network, disks and state, and return whether it existed.

    With *with_images*, also remove all Quorate images that no other lab is using.
    """
    progress = progress or Progress()
    with state.locked(lab_name), progress.step(f"removing the lab {lab_name}"):
        existed = state.topology_file(lab_name).exists()
        existed = bool(containers.remove(client, lab_name)) or existed
    state.delete(lab_name)
    if with_images:
        with progress.step("removing images"):
            layers.prune(client)
            mysql_cluster.prune(client)
    return existed


def _use_systemd(lab: Lab, image: str, requested: bool | None, progress: Progress) -> bool:
    """Decide whether new nodes boot systemd, and tell the user if they cannot."""
    if requested is False:
        return False
    with progress.step("checking that systemd boots in a container"):
        reason = systemd.unavailable_reason(lab.client, image, {engine.LAB_LABEL: lab.name})
    if reason and requested:
        raise Unavailable(f"{reason}. Use --no-systemd for direct supervision")
    if reason:
        progress.note(f"Falling back to direct supervision, without systemd. {reason}")
    return not reason


def _config_digest(lab: Lab) -> str:
    """Hash the containers' configuration. If the hash changes, the lab must be recreated."""
    sources = (_GATEWAY_SOURCE, Path(containers.__file__), Path(disks.__file__))
    files = [file for node in lab.topology.nodes for file in node_files(lab.topology, PLACEHOLDERS, node)]
    files += [file for name in lab.layout.servers for file in server_files(lab.topology, PLACEHOLDERS, name)]
    # Certificates are random.
    files = [replace(file, content=b"") if file.content.startswith(PEM) else file for file in files]
    return hashlib.sha256(repr(files).encode() + b"\0".join(path.read_bytes() for path in sources)).hexdigest()[:12]


def cib_xml(lab: Lab) -> str:
    """Render the CIB for the lab's topology. Without systemd, ``systemd:`` resources use Debian's init scripts."""
    xml = render_cib(build(lab.topology))
    return xml if lab.has_systemd else xml.replace(' class="systemd"', ' class="lsb"')


def remove_clones(xml: str, clones: Collection[str]) -> str:
    """Return the CIB *xml* without *clones* and the constraints that refer to them."""
    root = parse_xml(xml)
    removed_ids = set()
    for clone in [clone for clone in root.iterfind("configuration/resources/clone") if clone.get("id") in clones]:
        removed_ids |= {element.get("id") for element in clone.iter("clone", "group", "primitive")}
        _remove(clone)
    for constraint in root.findall("configuration/constraints/*"):
        referenced = {element.get(key) for element in constraint.iter() for key in ("rsc", "with-rsc", "first", "then")}
        referenced |= {element.get("id") for element in constraint.iter("resource_ref")}
        if referenced & removed_ids:
            _remove(constraint)
    return etree.tostring(root, encoding="unicode")


def _remove(element: etree._Element) -> None:
    parent = element.getparent()
    assert parent is not None, "the root element is never removed"
    parent.remove(element)


def _is_reusable(lab: Lab, record: Record | None, release: int, layer: str, bare: bool) -> bool:
    """Return whether the existing lab is complete and matches the current release, image and addresses."""
    if record is None or record.release != release or not (record.provisioned or bare):
        return False  # an interrupted schema migration cannot be resumed
    found = containers.of_lab(lab.client, lab.name)
    if sorted(container.id or "" for container in found) != sorted(record.containers):
        return False
    if any(container.labels.get(containers.IMAGE_TAG_LABEL) != layer for container in found):
        return False
    if not (bare or _provisioned_for(lab)):
        return False
    addresses = {lab.layout.container(name): address for name, address in lab.layout.hosts.items()}
    return {str(container.name): _address(lab, container.attrs) for container in found} == addresses


def _provisioned_for(lab: Lab) -> bool:
    """Return whether every service of *lab* was already in the topology that it was provisioned with."""
    try:
        before = read_topology(state.topology_file(lab.name))
    except Problem:
        return False
    return {service.name for service in _services_in(cib_xml(lab))} <= {
        service.name for service in _services_in(render_cib(build(before)))
    }


def _services_in(xml: str) -> list[Service]:
    """Return the services in the CIB *xml*, identified by clone id so that any provider's agents match."""
    return [service for service in SERVICES if service.clone in clones_of(xml)]


def _address(lab: Lab, attributes: dict[str, dict[str, dict[str, dict[str, dict[str, str]]]]]) -> str:
    """Return a container's static address, which is also available while it is stopped."""
    endpoint = attributes["NetworkSettings"]["Networks"].get(lab.layout.network) or {}
    return (endpoint.get("IPAMConfig") or {}).get("IPv4Address", "")


def _create_cluster(lab: Lab, record: Record, image: str, layer: str, topology_text: str, progress: Progress) -> Record:
    """Create and start the nodes and the fencing gateway, and wait for a cluster with an empty CIB."""
    has_leftovers = bool(containers.of_lab(lab.client, lab.name) or containers.networks_of(lab.client, lab.name))
    try:
        _check_conflicts(lab)
    except Problem:
        if not state.topology_file(lab.name).exists():
            state.delete(lab.name)  # the directory contains only our lock file
        raise
    if has_leftovers:
        with progress.step("removing leftovers of an earlier run"):
            containers.remove(lab.client, lab.name)
    state.write(lab.name, record)
    with progress.step("creating data disks"):
        if reason := disks.make(lab.client, lab.layout, image):
            progress.detail(f"continuing without data disks: {reason}")
    with progress.step("creating the network and nodes"):
        try:
            created = _create_containers(lab, image, layer, topology_text)
        except Problem:
            # The conflicting object is not ours, and the error names it. Remove only what we created.
            containers.remove(lab.client, lab.name)
            state.delete(lab.name)
            raise
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lab.power.on, lab.nodes))
    with progress.step("forming the cluster"):
        lab.wait_online(MEMBERSHIP_TIMEOUT)
    record = replace(record, containers=created)
    state.write(lab.name, record)
    return record


def _check_conflicts(lab: Lab) -> None:
    """Raise Problem if the lab's name or subnet is in use. Changes nothing.

    A stopped lab of another checkout counts as abandoned. A running one may still be in use.
    """
    owner = containers.state_of(lab.client, lab.name)
    if owner and Path(owner) != paths.state() and Path(owner).is_dir() and lab.running():
        raise Problem(
            f"the lab {lab.name!r} is running and belongs to another checkout, which keeps its secrets in {owner}: "
            "take it down first (`quorate lab down`), or give this one another --name and --subnet"
        )
    containers.check_range(lab.client, lab.layout)


def _create_containers(lab: Lab, image: str, layer: str, topology_text: str) -> tuple[str, ...]:
    """Create the network and the containers, and return their ids. Only the gateway and the DNS server are started."""
    containers.create_network(lab.client, lab.layout)
    state.save_topology(lab.name, topology_text)
    secrets = with_certificates(lab.topology, lab.secrets)
    save_certificates(lab.folder, secrets.certificates)
    gateway = containers.create_gateway(lab.client, lab.layout, image, layer)
    accounts = archive.read_accounts(gateway)
    archive.put_files(gateway, gateway_files(secrets, _GATEWAY_SOURCE.read_bytes()), accounts)
    gateway.start()
    created = [gateway]
    for name in lab.layout.servers:
        created.append(server := containers.create_server(lab.client, lab.layout, name, image, layer))
        archive.put_files(server, server_files(lab.topology, secrets, name), accounts)
        if name == DNS:
            server.start()
    for node in lab.topology.nodes:
        container = containers.create_node(lab.client, lab.layout, node, image, layer, with_systemd=lab.has_systemd)
        files = (*node_files(lab.topology, secrets, node), File(CODE_FILE, image.encode()))
        archive.put_files(container, files, accounts)
        created.append(container)
    return tuple(container.id or "" for container in created)


def gateway_files(secrets: Secrets, program: bytes) -> tuple[File, ...]:
    """Return the fencing gateway's files: its program and the shared secret for signing requests."""
    return (
        File(containers.GATEWAY_PROGRAM, program),
        File(containers.GATEWAY_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


def _refresh(lab: Lab, image: str, progress: Progress) -> None:
    """Power on stopped nodes, undo leftover faults, and update outdated agents to those of *image*."""
    disks.attach(lab.layout)
    gateway = lab.client.containers.get(lab.layout.gateway_container)
    if gateway.status != "running":
        gateway.start()
    for name in lab.layout.servers:
        lab.power.on(name)
    off = [node for node in lab.nodes if node not in lab.running()]
    if off:
        with progress.step(f"powering on {', '.join(off)}"):
            for node in off:
                if lab.container(node).status == "paused":
                    lab.container(node).unpause()
                lab.power.on(node)
            lab.wait_online(MEMBERSHIP_TIMEOUT)
    for node in iptables.nodes_with_rules(lab):
        with progress.step(f"{node}: removing firewall rules left by an aborted run"):
            lab.exec(node, ["sh", "-s"], stdin=iptables.REMOVE)
    outdated = [node for node in lab.nodes if _installed_image(lab, node) != image]
    if outdated:
        with progress.step(f"updating the agents on {', '.join(outdated)}"):
            package = File(layers.PACKAGE_FILE, _package_of(lab.client, image))
            for node in outdated:
                lab.put(node, [package])
                lab.exec(node, ["dpkg", "--install", package.path], timeout=START_TIMEOUT)
                lab.put(node, [File(CODE_FILE, image.encode())])
        sentinel_clones = [service.clone_id for service in lab.topology.services if service.name == SENTINEL]
        for clone in set(sentinel_clones) & set(lab.clones()):
            with progress.step("restarting the sentinel to load the new code"):
                lab.exec(lab.nodes[0], ["crm_resource", "--restart", "--resource", clone], timeout=START_TIMEOUT)


def _package_of(client: docker.DockerClient, image: str) -> bytes:
    """Return the node package that is installed in the node image *image*."""
    container = client.containers.create(image, ["true"], labels={layers.IMAGE_LABEL: "package"})
    try:
        return archive.get_file(container, layers.PACKAGE_FILE)
    finally:
        container.remove(v=True)


def _installed_image(lab: Lab, node: str) -> str:
    try:
        return archive.get_file(lab.container(node), CODE_FILE).decode()
    except docker.errors.NotFound:
        return ""


def _provision_and_load(lab: Lab, record: Record, progress: Progress) -> None:
    """Create the databases and Keystone identities if necessary, and load the topology's CIB."""
    xml = cib_xml(lab)
    present = _services_in(xml)
    names = [service.name for service in present]
    aliases = [resource.top_id for resource in lab.topology.resources if resource.alias_of]
    if not record.provisioned:
        stateful = [name for name in names if name in provision.STATEFUL]
        loaded = provision.prepare_ndb_tables(lab, names, progress)
        with progress.step(f"starting {' and '.join(stateful) or 'the cluster'}"):
            stateless = [service.clone for service in present if service.name not in stateful]
            lab.load_cib(remove_clones(xml, [*stateless, *aliases]))
            lab.wait_healthy(START_TIMEOUT)
            if not lab.on_ndb:
                # An SST may outlast its start. NDB's check needs a table that does not exist yet.
                health.wait_serving(lab, START_TIMEOUT)
        provision.create_databases(lab, names, progress, loaded)
        if "keystone" in names:
            # The services of a profile log in to Keystone when they start.
            later = [service.clone for service in present if service not in BASE_SERVICES]
            with progress.step("starting the APIs"):
                lab.load_cib(remove_clones(xml, [*later, *aliases]))
                lab.cleanup()
                lab.wait_healthy(START_TIMEOUT)
            provision.create_identities(lab, progress)
            # nova-api was degraded until its account existed.
            lab.cleanup()
        with progress.step("loading the CIB"):
            lab.load_cib(xml)
            lab.settle(START_TIMEOUT)
    elif difference(xml, lab.cib()) or lab.health_problems():
        with progress.step("resetting the CIB"):
            lab.reset_cib(xml)  # reverts changes left by tests, such as a node in standby
            lab.cleanup()  # resources that reached migration-threshold are not retried otherwise
    if lab.health_problems():
        with progress.step("waiting for all resources to start"):
            health.wait_serving(lab, START_TIMEOUT)
    if not record.provisioned:
        if HYPERVISOR in lab.layout.servers:
            cloud.provision(lab, progress)
        state.write(lab.name, replace(record, provisioned=True))
