"""What the AMQP scale test does to the lab. Every function blocks, and works with any resource agent."""

from __future__ import annotations

import configparser
import time
from contextlib import suppress
from pathlib import Path

from quorate.admin.node.rabbitmq.ctl import TIMEOUT, Ctl, Row, strings, text
from quorate.admin.workstation.nodeconfig.openstack import FRAGMENT
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab
from quorate.lab.faults import helpers
from quorate.lab.faults.process import Processes
from quorate.lab.services import service
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed
from quorate.lib.version import version_tuple
from tests.bench.amqp_scale.oslo import Oslo
from tests.bench.amqp_scale.settings import KILL, Settings

VHOST = "amqp-scale"
_SETUP_TIMEOUT = 300.0
"""Seconds allowed for rabbitmqctl before the run. Deleting a leftover vhost with thousands of queues is slow."""
_IPV4 = Path("/proc/sys/net/ipv4")
_FENCE_ACTION = ("crm_attribute", "--type", "crm_config", "--name", "stonith-action")


def client_settings(lab: Lab, settings: Settings) -> Oslo:
    """Return the lab's version of oslo.messaging, with the options that the clients are to use."""
    node, options = lab.nodes[0], {}
    if settings.client_settings == "rendered":
        config = configparser.ConfigParser(interpolation=None, default_section="")
        config.read_string(lab.exec(node, ["cat", f"/etc/nova/nova.conf.d/{FRAGMENT}"]).out)
        options = dict(config["oslo_messaging_rabbit"])
        if "rabbit_transient_quorum_queue" in options:
            # A hypervisor has this in its fragment, but a controller in its environment.
            options["use_queue_manager"] = "true"
    options.update(option.partition("=")[::2] for option in settings.client_options)
    version = lab.exec(node, ["dpkg-query", "-W", "-f=${source:Upstream-Version}", "python3-oslo.messaging"]).out
    return Oslo(version_tuple(version)[0], options)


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
    serving = (node for node in lab.nodes if not service("rabbitmq").connection_problem(lab.address(node)))
    return Ctl(Gateway(lab.remote, next(serving, lab.nodes[0])), timeout)


def create_vhost(lab: Lab) -> None:
    """Create the empty test vhost, with the policies of vhost ``/``."""
    ctl = control(lab, _SETUP_TIMEOUT)
    if has_vhost(lab):
        ctl.text("delete_vhost", VHOST)
    ctl.text("add_vhost", VHOST)
    ctl.text("set_permissions", "--vhost", VHOST, lab.amqp_login()[0], ".*", ".*", ".*")
    for row in ctl.rows("list_policies", "--vhost", "/"):
        options = (f"--{key}={text(row, key)}" for key in ("apply-to", "priority"))
        policy = (text(row, key) for key in ("name", "pattern", "definition"))
        ctl.text("set_policy", "--vhost", VHOST, *options, *policy)


def has_vhost(lab: Lab) -> bool:
    return VHOST in [text(row, "name") for row in control(lab).rows("list_vhosts", "name")]


def fence_action(lab: Lab) -> str:
    """Return the cluster option ``stonith-action``, or "" if it is not set."""
    result = lab.exec(lab.nodes[0], [*_FENCE_ACTION, "--query", "--quiet"], check=False)
    return "" if result.rc else result.out.strip()


def set_fence_action(lab: Lab, action: str) -> None:
    """Set ``stonith-action``, or delete it if *action* is empty."""
    node = lab.health().dc or lab.any_node()
    lab.exec(node, [*_FENCE_ACTION, f"--update={action}" if action else "--delete"])


def inject(lab: Lab, fault: str, node: str) -> float:
    """Kill the broker on *node*, or power off *node*. Return the monotonic time at which that happened."""
    if fault == KILL:
        broker = service("rabbitmq")
        moment = Processes(broker.user, broker.commands).send_signal(lab, node, "KILL").sent
    else:
        # The host's kernel closes the sockets of a killed container, which would tell every peer at once.
        moment = float(lab.exec(node, ["sh", "-c", "date +%s.%N && ip link set eth0 down"]).out)
        lab.power.off(node)
    # Containers share the host's wall clock.
    return time.monotonic() - (time.time() - moment)


def power_on(lab: Lab) -> None:
    for node in lab.nodes:
        helpers.power_on_if_off(lab, node)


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


def alarms(status: Row) -> tuple[str, ...]:
    """Return the alarms in the output of ``cluster_status``, such as ``disk on rabbit@n3``."""
    alarms = status.get("alarms")
    return tuple(
        f"{each.get('resource', each.get('type'))} on {each.get('node')}" if isinstance(each, dict) else str(each)
        for each in (alarms if isinstance(alarms, list) else ())
    )
