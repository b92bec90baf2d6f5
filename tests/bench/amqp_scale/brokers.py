"""What the AMQP scale test does to the lab. Every function blocks, and works with any resource agent."""

from __future__ import annotations

import random
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from quorate.admin.node.rabbitmq.ctl import TIMEOUT, Ctl, Row, strings, text
from quorate.admin.workstation.nodeconfig.openstack import hypervisor_messaging, messaging_sections
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lab.cluster.config import with_lab_settings
from quorate.lab.cluster.decisions import decisions
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.selection import NodesAt
from quorate.lab.services import client_port, service
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed
from quorate.lib.version import version_tuple
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.settings import Clients, FaultKind, Settings
from tests.support.lab import sentinels

VHOST = "amqp-scale"
_SETUP_TIMEOUT = 300.0
"""Seconds allowed for rabbitmqctl before the run. Deleting a leftover vhost with thousands of queues is slow."""
_IPV4 = Path("/proc/sys/net/ipv4")


def client_settings(lab: Lab, settings: Settings, clients: Clients, *, for_conductors: bool = False) -> Oslo:
    """Return the lab's version of oslo.messaging, with the options that the *clients* are to use."""
    node = lab.nodes[0]
    site, secrets = Site(with_lab_settings(lab.topology)), Secrets(lab.secrets.files)
    controller = site.services["rabbitmq"].hosts[node]
    sections = messaging_sections(site, controller, secrets) if for_conductors else hypervisor_messaging(site, secrets)
    options = dict(sections["oslo_messaging_rabbit"])
    # The brokers' certificates do not have the address of the container with the proxies.
    options.pop("ssl_enforce_hostname_verification", None)
    if clients == Clients.STOCK:
        options = {name: value for name, value in options.items() if name.startswith("ssl")}
    else:
        options.update(option.partition("=")[::2] for option in settings.client_options)
    version = lab.exec(node, ["dpkg-query", "-W", "-f=${source:Upstream-Version}", "python3-oslo.messaging"]).out
    return Oslo(version_tuple(version)[0], options)


def port(lab: Lab) -> int:
    return client_port(service("rabbitmq").port, lab.ca_file)


def rendered_proxy(lab: Lab) -> str:
    """Return the HAProxy configuration that a hypervisor of *lab* gets."""
    files = render(with_lab_settings(lab.topology), Secrets(lab.secrets.files)).files[HYPERVISORS]
    return next(file.content for file in files if file.path == "/etc/quorate/amqp-proxy.cfg").decode()


def python_command(lab: Lab) -> list[str]:
    """Return the command that runs Python in a throwaway container of the node image, on the lab's network."""
    return [
        *("docker", "run", "--rm", "--interactive", "--init", "--log-driver=none", "--env=OSLO_LOCK_PATH=/tmp"),
        # A hypervisor has CPUs of its own, so a busy broker does not slow it down.
        "--cpu-shares=8192",
        # The simulated clients have this machine's settings, so the real ones get them too.
        *(f"--sysctl=net.ipv4.{file.name}={file.read_text().strip()}" for file in _IPV4.glob("tcp_syn_*")),
        f"--network={lab.layout.network}",
        f"--label={engine.LAB_LABEL}={lab.name}",
        f"--label={engine.ROLE_LABEL}={VHOST}",
        "--entrypoint=/usr/bin/python3",
        lab.container(lab.nodes[0]).attrs["Image"],
    ]


def control(lab: Lab, timeout: float = TIMEOUT) -> Ctl:
    """Return rabbitmqctl on a node whose broker accepts connections, if there is one."""
    broker = service("rabbitmq")
    serving = (node for node in lab.nodes if not broker.connection_problem(lab.address(node), ca_file=lab.ca_file))
    return Ctl(Gateway(lab.remote, next(serving, lab.nodes[0])), timeout)


def create_vhost(lab: Lab) -> None:
    """Create the empty test vhost, with the policies of vhost ``/``."""
    ctl = control(lab, _SETUP_TIMEOUT)
    if has_vhost(lab):
        delete_vhost(lab)
    ctl.text("add_vhost", VHOST)
    ctl.text("set_permissions", "--vhost", VHOST, lab.amqp_login()[0], ".*", ".*", ".*")
    for row in ctl.rows("list_policies", "--vhost", "/"):
        options = (f"--{key}={text(row, key)}" for key in ("apply-to", "priority"))
        policy = (text(row, key) for key in ("name", "pattern", "definition"))
        ctl.text("set_policy", "--vhost", VHOST, *options, *policy)


def delete_vhost(lab: Lab) -> None:
    control(lab, _SETUP_TIMEOUT).text("delete_vhost", VHOST)


def has_vhost(lab: Lab) -> bool:
    return VHOST in [text(row, "name") for row in control(lab).rows("list_vhosts", "name")]


@contextmanager
def injected(lab: Lab, fault: FaultKind, node: str) -> Iterator[float]:
    """Keep the *fault* on *node* until the block ends. Yield the monotonic time at which it took effect."""
    which = NodesAt(lab.nodes.index(node) + 1)
    if fault == FaultKind.PLUG:
        with ExitStack() as plug:
            # The injection takes seconds, and the node falls silent somewhere in between.
            with _reachable_times((lab.address(node), port(lab))) as moments:
                plug.enter_context(PowerFault(PowerAction.PULL_PLUG, which).inject(lab, random.Random()))
            yield moments[-1]
    else:
        signal = SignalName.KILL if fault == FaultKind.CRASH else SignalName.STOP
        with Signal(signal, "rabbitmq", which).inject(lab, random.Random()) as injection:
            # Containers share the host's wall clock.
            yield time.monotonic() - (time.time() - injection.facts["sent"][node])


@contextmanager
def _reachable_times(endpoint: tuple[str, int]) -> Iterator[list[float]]:
    """Yield a list of monotonic times: now, and then whenever the broker at *endpoint* accepts a connection."""
    moments = [time.monotonic()]
    done = threading.Event()

    def watch() -> None:
        while not done.wait(0.1):
            with suppress(OSError), socket.create_connection(endpoint, 0.5):
                moments.append(time.monotonic())

    threading.Thread(target=watch, daemon=True).start()
    try:
        yield moments
    finally:
        done.set()


def await_recovery(lab: Lab, timeout: float) -> None:
    """Wait until the lab is healthy, and the next fault does not count as a relapse. Raises Failed."""
    sentinels.await_recovery(lab, timeout)


def rejoined(lab: Lab) -> bool:
    """Return whether all brokers accept clients, are started according to Pacemaker, and form one cluster."""
    if lab.connection_problems([service("rabbitmq")]):
        return False
    with suppress(Failed):
        clone = lab.clone_of("rabbitmq")
        if {each.node for each in lab.health().instances if each.clone == clone and each.healthy} >= set(lab.nodes):
            return len(strings(control(lab).mapping("cluster_status"), "running_nodes")) == len(lab.nodes)
    return False


def oldest_version(status: Row) -> str:
    """Return the oldest RabbitMQ version in the output of ``cluster_status``, or "" if it has none."""
    versions = status.get("versions")
    found = [text(each, "rabbitmq_version") for each in versions.values()] if isinstance(versions, dict) else []
    return min(filter(None, found), key=version_tuple, default="")


def other_harm(lab: Lab, node: str, since: float) -> list[str]:
    """Describe the alarms, and what the sentinels have removed from other nodes after the Unix time *since*."""
    found = {f"RabbitMQ has an alarm: {alarm}" for alarm in _alarms(control(lab).mapping("cluster_status"))}
    for observer in lab.nodes if any(each.name == "sentinel" for each in lab.topology.services) else ():
        found |= {
            f"the sentinels decided to {each.step} {each.service or 'the node'} on {each.node}: {each.evidence}"
            for each in decisions(lab, observer)
            if each.at >= since and each.node != node
        }
    return sorted(found)


def _alarms(status: Row) -> tuple[str, ...]:
    """Return the alarms in the output of ``cluster_status``, such as ``disk on rabbit@n3``."""
    alarms = status.get("alarms")
    return tuple(
        f"{each.get('resource', each.get('type'))} on {each.get('node')}" if isinstance(each, dict) else str(each)
        for each in (alarms if isinstance(alarms, list) else ())
    )
