"""Create and remove a lab. ``up`` is idempotent: it reaches a healthy lab from any previous state.

The lab supplies the machines, their fencing, and the servers around them. ``quorate deploy`` does everything else.
"""

from __future__ import annotations

import hashlib
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import docker

from quorate.admin.workstation.cluster import Cluster, File
from quorate.admin.workstation.cluster_health import clones_of
from quorate.admin.workstation.deploy.changes.deploy import plan_deployment
from quorate.admin.workstation.deploy.compare.cluster import compare
from quorate.admin.workstation.deploy.compare.queues import with_broker_version
from quorate.admin.workstation.deploy.executor import execute
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.admin.workstation.deploy.services.keystone import User
from quorate.admin.workstation.deploy.session import Intent, Session
from quorate.admin.workstation.deploy.verification import verify_deployment
from quorate.admin.workstation.nodeconfig.output import read_secrets, render_to, replace_secrets
from quorate.admin.workstation.nodeconfig.render import Rendered
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.progress import Progress
from quorate.cib.canonical.exact import difference
from quorate.cib.generate.xml import render_cib
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Topology
from quorate.lab import paths
from quorate.lab.cluster import cloud, health, iptables
from quorate.lab.cluster.clients import DEMO_PROJECT, DEMO_USER
from quorate.lab.cluster.config import FENCING_SECRET, NAMED_CONF, server_files, with_lab_settings
from quorate.lab.cluster.secrets import SITE, Secrets
from quorate.lab.docker import (
    archive,
    containers,
    disks,
    engine,
    fence_gateway,
    power_containers,
    rpc_hosts,
    state,
    systemd,
)
from quorate.lab.docker.lab import Lab
from quorate.lab.docker.state import CreationRecord
from quorate.lab.images import apt, layers, mysql_cluster
from quorate.lab.layout import DNS, HYPERVISOR, Layout, read_topology
from quorate.lab.power_devices import power_devices
from quorate.lib.errors import Problem, Unavailable

_GATEWAY_SOURCE = Path(fence_gateway.__file__)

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
    later commands. A service that the topology newly declares is added to the running lab, and so is a BMC or a PDU.

    *with_systemd* selects how the nodes boot. By default an existing lab stays as it is, and a new one uses systemd if
    the Docker engine can run it. Raises Unavailable if systemd is requested and cannot run.
    """
    progress = progress or Progress()
    if power_devices(lab.topology, lab.layout):
        layers.ensure_power(lab.client, progress)
    image = layers.ensure(lab.client, release, progress, khepri=lab.on_khepri, profile=lab.profile)
    if lab.on_ndb:
        mysql_cluster.archive(lab.client, progress)  # compile before any node is running
    below_code = layers.layer_below_code(release, khepri=lab.on_khepri, profile=lab.profile)
    layer = f"{below_code} {_containers_digest()}"
    with state.locked(lab.name):
        record = state.read(lab.name)
        reusable = _is_reusable(lab, record, release, layer, bare) and with_systemd in (None, lab.has_systemd)
        if record and reusable:
            _refresh(lab, progress)
            has_other_devices = _start_power_devices(lab)
            extends = record.provisioned and (has_other_devices or _has_new_declaration(lab))
            # The new resources must not start before the deployment has installed their packages.
            if record.provisioned and not extends:
                _reset_cib(lab, progress)
            deployed = _deploy(lab, record, progress, bare=bare, may_rewrite=extends)
            if deployed:
                state.save_topology(lab.name, topology_text)
                return False
        progress.note("Creating the lab. With the default services, that takes about 5 min on two cores.")
        record = CreationRecord(release, systemd=_use_systemd(lab, image, with_systemd, progress))
        record = _create_machines(lab, record, image=image, layer=layer, topology_text=topology_text, progress=progress)
        _start_power_devices(lab)
        _deploy(lab, record, progress, bare=bare, may_rewrite=True)
    return True


def down(
    lab_name: str, client: docker.DockerClient, progress: Progress | None = None, *, with_images: bool = False
) -> bool:
    """Remove a lab's containers, network, disks and state, and return whether it existed.

    With *with_images*, also remove all Quorate images that no other lab is using.
    """
    progress = progress or Progress()
    with state.locked(lab_name), progress.step(f"removing the lab {lab_name}"):
        existed = state.topology_file(lab_name).exists()
        removed = containers.remove(client, lab_name)
        existed = existed or bool(removed)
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


def _containers_digest() -> str:
    """Hash the code that configures the containers. If the hash changes, the lab must be recreated."""
    sources = (_GATEWAY_SOURCE, Path(containers.__file__), Path(disks.__file__))
    return hashlib.sha256(b"\0".join(path.read_bytes() for path in sources)).hexdigest()[:12]


def deployed_topology(lab: Lab) -> Topology:
    """Return the topology with the lab's sizes. Without systemd, ``systemd:`` resources use Debian's init scripts."""
    topology = with_lab_settings(lab.topology)
    if lab.has_systemd:
        return topology
    resources = []
    for resource in topology.resources:
        primitives = (
            replace(primitive, standard=primitive.standard.replace("systemd", "lsb"))
            for primitive in resource.primitives
        )
        resources.append(replace(resource, primitives=tuple(primitives)))
    return replace(topology, resources=tuple(resources))


def cib_xml(lab: Lab) -> str:
    """Render the CIB for the lab's topology."""
    return render_cib(build(deployed_topology(lab)))


def _is_reusable(lab: Lab, record: CreationRecord | None, release: int, layer: str, bare: bool) -> bool:
    """Return whether the existing lab is complete and matches the current release, image and addresses."""
    if record is None or record.release != release or not (record.provisioned or bare):
        return False
    existing = [
        container
        for container in containers.of_lab(lab.client, lab.name)
        if container.labels.get(engine.ROLE_LABEL) not in (rpc_hosts.ROLE, fence_gateway.CABLE, power_containers.ROLE)
    ]
    if sorted(container.id or "" for container in existing) != sorted(record.containers):
        return False
    if any(container.labels.get(containers.IMAGE_TAG_LABEL) != layer for container in existing):
        return False
    if not (bare or _provisioned_for(lab) or _has_new_declaration(lab)):
        return False
    return {str(container.name): _addresses(container.attrs) for container in existing} == _planned_addresses(
        lab.layout
    )


def _provisioned_for(lab: Lab) -> bool:
    """Return whether *lab* was provisioned with a topology that already had all of its present services."""
    try:
        before = read_topology(state.topology_file(lab.name))
    except Problem:
        return False
    return clones_of(cib_xml(lab)).keys() - {"sentinel-clone"} <= clones_of(render_cib(build(before))).keys()


def _has_new_declaration(lab: Lab) -> bool:
    """Return whether *lab* declares a service that its saved topology lacks, or declares differently."""
    try:
        before = read_topology(state.topology_file(lab.name)).declared
    except Problem:
        return False
    return any(service not in before for service in lab.topology.declared)


def _addresses(attributes: dict[str, dict[str, dict[str, dict[str, dict[str, str]]]]]) -> dict[str, str]:
    """Return a container's static address in each network. A stopped container also has these addresses."""
    endpoints = attributes["NetworkSettings"]["Networks"]
    return {network: (own.get("IPAMConfig") or {}).get("IPv4Address", "") for network, own in endpoints.items()}


def _planned_addresses(layout: Layout) -> dict[str, dict[str, str]]:
    """Return the addresses that :func:`_addresses` should find, by container name."""
    planned = {layout.container(name): {layout.network: address} for name, address in layout.hosts.items()}
    for network in layout.further_networks:
        for node, address in network.addresses.items():
            planned[layout.container(node)][layout.network_name(network)] = address
    return planned


def _create_machines(
    lab: Lab, record: CreationRecord, *, image: str, layer: str, topology_text: str, progress: Progress
) -> CreationRecord:
    """Create and start the nodes and the fencing gateway, and wait until they have booted."""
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
            progress.note(f"warning: the lab has no data disks, so their faults and a power loss cannot run: {reason}")
    with progress.step("creating the network and nodes"):
        try:
            created = _create_containers(lab, record.release, image, layer, topology_text)
        except Problem:
            # The conflicting object is not ours, and the error names it. Remove only what we created.
            containers.remove(lab.client, lab.name)
            state.delete(lab.name)
            raise
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lab.power.on, lab.nodes))
        for node in lab.nodes if record.systemd else ():
            systemd.wait_booted(lab.client, lab.container(node))
    record = replace(record, containers=created)
    state.write(lab.name, record)
    return record


def _check_conflicts(lab: Lab) -> None:
    """Raise Problem if the lab's name or subnet is in use. Changes nothing.

    A stopped lab of another checkout counts as abandoned. A running lab may still be in use.
    """
    owner = containers.state_of(lab.client, lab.name)
    if owner and Path(owner) != paths.state() and Path(owner).is_dir() and lab.running():
        raise Problem(
            f"the lab {lab.name!r} is running and belongs to another checkout, which keeps its secrets in {owner}: "
            "take it down first (`quorate lab down`), or give this one another --name and --subnet"
        )
    containers.check_range(lab.client, lab.layout)


def _create_containers(lab: Lab, release: int, image: str, layer: str, topology_text: str) -> tuple[str, ...]:
    """Create the networks and the containers, and return their ids. Only the gateway and the DNS server are started."""
    containers.create_networks(lab.client, lab.layout)
    state.save_topology(lab.name, topology_text)
    shutil.rmtree(lab.folder / SITE, ignore_errors=True)
    secrets = lab.secrets
    # As an operator would, render first to get the key of the DNS server and the files of the hypervisor.
    # The hypervisor must get the type of queues that the deployment will choose.
    topology = deployed_topology(lab)
    machines = dict.fromkeys(lab.nodes, Facts(system=f"debian {release}"))
    stored = read_secrets(lab.folder / SITE / "secrets")
    replace_secrets(lab.folder / SITE, with_broker_version(Site(topology), stored, machines))
    rendered, _ = render_to(topology, lab.folder / SITE)
    gateway = containers.create_gateway(lab.client, lab.layout, image, layer)
    accounts = archive.read_accounts(gateway)
    archive.put_files(gateway, gateway_files(secrets, _GATEWAY_SOURCE.read_bytes()), accounts)
    gateway.start()
    created = [gateway]
    for name in lab.layout.servers:
        created.append(server := containers.create_server(lab.client, lab.layout, name, image, layer))
        archive.put_files(server, server_files(lab.topology, rendered, name), accounts)
        if name == DNS:
            server.start()
    for node in lab.topology.nodes:
        container = containers.create_node(lab.client, lab.layout, node, image, layer, with_systemd=lab.has_systemd)
        archive.put_files(container, [File(FENCING_SECRET, secrets.fencing_secret.encode(), mode=0o400)], accounts)
        created.append(container)
    return tuple(container.id or "" for container in created)


def gateway_files(secrets: Secrets, program: bytes) -> tuple[File, ...]:
    """Return the fencing gateway's files: its program and the shared secret for signing requests."""
    return (
        File(containers.GATEWAY_PROGRAM, program),
        File(containers.GATEWAY_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


def _start_power_devices(lab: Lab) -> bool:
    """Run the topology's BMCs and PDUs, and give the nodes their passwords.

    Return whether the lab had different devices before.
    """
    devices = power_devices(lab.topology, lab.layout)
    secret = lab.secrets.fencing_secret
    if devices:
        # An earlier PDU at the same address may have had another host key.
        files = [File("/root/.ssh/known_hosts", b""), *(device.node_file(secret) for device in devices)]
        for container in map(lab.container, lab.nodes):
            archive.put_files(container, files, archive.read_accounts(container))
    return power_containers.ensure(lab.client, lab.layout, devices, secret)


def _refresh(lab: Lab, progress: Progress) -> None:
    """Power on stopped nodes, and undo what tests and faults have left behind."""
    disks.attach(lab.layout)
    gateway = lab.client.containers.get(lab.layout.gateway_container)
    if gateway.status != "running":
        gateway.start()
    for node in lab.nodes:
        lab.require_machines().release(node)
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


def _reset_cib(lab: Lab, progress: Progress) -> None:
    xml = cib_xml(lab)
    if difference(xml, lab.cib()) or lab.health_problems():
        with progress.step("resetting the CIB"):
            lab.reset_cib(xml)  # reverts changes left by tests, such as a node in standby
            lab.cleanup()  # resources that reached migration-threshold are not retried otherwise


def add_repository_hosts(lab: Lab, release: int) -> None:
    """Let the nodes find Debian's repositories until their next boot. The lab's DNS server knows only its own zone."""
    script = 'for line; do grep -qxF "$line" /etc/hosts || echo "$line" >>/etc/hosts; done'
    lines = apt.hosts_lines(apt.machine_sources(release))
    for node in lab.nodes:
        lab.exec(node, ["sh", "-c", script, "sh", *lines])


def grant_aliases(lab: Lab, rendered: Rendered) -> None:
    """Let the running DNS server accept updates of new aliases. Its zone stays as it is."""
    server = lab.container(DNS)
    files = [file for file in server_files(lab.topology, rendered, DNS) if file.path == NAMED_CONF]
    archive.put_files(server, files, archive.read_accounts(server))
    server.kill("SIGHUP")


def _deploy(lab: Lab, record: CreationRecord, progress: Progress, *, bare: bool, may_rewrite: bool) -> bool:
    """Deploy the lab's topology, and return whether that was done.

    Args:
        may_rewrite: If false, return False instead of rewriting the nodes' files. Creating a lab again is about as fast
            as a rolling restart, and gives a clean lab.
    """
    topology = deployed_topology(lab)
    if lab.on_ndb:
        built = str(mysql_cluster.archive(lab.client, progress))
        topology = replace(topology, config=replace(topology.config, ndb_archive=built))
    if may_rewrite and (topology.declared or power_devices(topology, lab.layout)) and DNS in lab.layout.servers:
        # No image has the packages of a declared service, or the fence agents.
        add_repository_hosts(lab, record.release)
    cluster = Cluster(topology, lab.remote, lab.name)
    # A lab always runs the code of its checkout, even if that is an earlier commit.
    session = Session(cluster, lab.folder / SITE, progress, intent=Intent(downgrades=True))
    with session.locked():
        try:
            context = compare(session)
        except Problem as problem:
            if may_rewrite or isinstance(problem, Unavailable):
                raise
            progress.note(f"The lab cannot be reused: {problem}")
            return False
        if not may_rewrite and (context.diff.outages or any(node.files for node in context.diff.nodes)):
            return False
        steps = plan_deployment(context, bare=bare).steps
        if may_rewrite and record.provisioned and DNS in lab.layout.servers:
            grant_aliases(lab, context.files.rendered)
        execute(session, steps)
        if bare:
            return True
        if record.provisioned:
            health.wait_serving(lab, START_TIMEOUT)
            if may_rewrite:
                verify_deployment(context)
            return True
        verify_deployment(context)
        if "keystone-clone" in lab.clones():
            session.keystone.add_users([User(DEMO_USER, lab.secrets.demo_password, DEMO_PROJECT, ["member"])])
    if HYPERVISOR in lab.layout.servers:
        cloud.populate(lab, progress)
    state.write(lab.name, replace(record, provisioned=True))
    return True
