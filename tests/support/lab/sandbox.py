"""A throwaway container of the node image, for tests that run real services without a cluster."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, NamedTuple

from docker import DockerClient
from docker.models.containers import Container

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.database import GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.tls import MYSQL_DIRECTORY
from quorate.lab.cluster.config import host_files, with_lab_settings
from quorate.lab.docker import archive
from quorate.lab.docker.exec import attach
from quorate.lab.docker.systemd import BASIC_BOOT, container_options, wait_booted
from quorate.lab.images.layers import IMAGE_LABEL
from tests.support.lab.agent_actions import ocf_tester_command

NODE = "n1"
PEERS = f"{NODE}=127.0.0.1"
AGENT_LOG = "/tmp/agents.log"


class Outcome(NamedTuple):
    """Exit code, and standard output and standard error combined."""

    rc: int
    output: str


class Sandbox:
    """Runs commands and agents as root in *container*."""

    def __init__(self, container: Container) -> None:
        self.container = container

    def run(self, *argv: str, user: str = "root") -> Outcome:
        # Container.exec_run() loses output that arrives together with the HTTP response headers.
        assert self.container.client
        api = self.container.client.api
        exec_id = api.exec_create(str(self.container.id), list(argv), user=user)["Id"]
        output = b"".join(attach(exec_id, None, time.monotonic() + 3600))
        return Outcome(api.exec_inspect(exec_id)["ExitCode"], output.decode(errors="replace"))

    def sh(self, script: str, user: str = "root") -> str:
        """Run a bash script that must succeed, and return its stripped output."""
        outcome = self.run("bash", "-ec", script, user=user)
        assert outcome.rc == 0, f"{script}\n{outcome.output}"
        return outcome.output.strip()

    def agent(
        self, name: str, action: str, /, *, instance: str = "", depth: int = 0, timeout: int = 120, **parameters: object
    ) -> Outcome:
        """Call an agent as Pacemaker would, killing it after *timeout* seconds. ``peers`` defaults to this host."""
        values = {"peers": PEERS, "CRM_meta_timeout": timeout * 1000, **parameters}
        environment = [f"OCF_RESOURCE_INSTANCE={instance or name}", f"HA_logfile={AGENT_LOG}"]
        environment += [f"OCF_CHECK_LEVEL={depth}"] if depth else []
        environment += [f"OCF_RESKEY_{key}={value}" for key, value in values.items()]
        path = f"/usr/lib/ocf/resource.d/quorate/{name}"
        return self.run("timeout", "-s", "KILL", str(timeout + 1), "env", *environment, path, action)

    def assert_ocf_tester_passes(self, name: str, /, **parameters: str) -> None:
        outcome = self.run(*ocf_tester_command(name, {"peers": PEERS, **parameters}))
        assert outcome.rc == 0, outcome.output
        assert "passed all tests" in outcome.output


@cache
def _galera_files() -> tuple[File, ...]:
    """Render once, so that all sandboxes of a test run have the same CA."""
    topology = parse_topology(f"nodes: [{{name: {NODE}, address: 127.0.0.1}}]\nfencing: none\ntls: sst\nservices: {{}}")
    files = host_files(render(with_lab_settings(topology), Secrets({})), NODE)
    (options,) = (each.content for each in files if each.path == GALERA_OPTIONS)
    options = re.sub(rb'(?m)^(wsrep_node_|wsrep_cluster_address|sockopt).*\n|gmcast.listen_addr=[^;"]*;?', b"", options)
    options = options.replace(b"bind-address = 127.0.0.1", b"bind-address = 0.0.0.0")
    return (File(GALERA_OPTIONS, options), *(each for each in files if MYSQL_DIRECTORY in each.path))


def configure_galera(container: Container) -> None:
    """Install the lab's Galera options, except for the names and addresses, which tests pass to the agent."""
    archive.put_files(container, _galera_files(), archive.read_accounts(container))


@contextmanager
def open_sandbox(
    client: DockerClient, image: str, *, systemd: bool = False, name: str = NODE, network: str = "none"
) -> Iterator[Sandbox]:
    """Start a container of *image* with the host name *name*, by default without a network, and remove it afterwards.

    With *systemd*, it boots as far as ``basic.target``, so no service starts even if its unit is enabled.
    """
    plain: dict[str, Any] = {"init": True, "cap_add": ["NET_ADMIN", "SYS_PTRACE", "IPC_LOCK"], "shm_size": "256m"}
    container = client.containers.run(
        image,
        list(BASIC_BOOT) if systemd else ["sleep", "infinity"],
        entrypoint=[],
        detach=True,
        hostname=name,
        extra_hosts={name: "127.0.0.1"},
        network_mode=network,
        sysctls={"net.ipv6.conf.all.disable_ipv6": "0"},
        labels={IMAGE_LABEL: "sandbox"},
        **(container_options() if systemd else plain),
    )
    try:
        if systemd:
            wait_booted(client, container)
        sandbox = Sandbox(container)
        sandbox.sh(f"touch {AGENT_LOG}")
        if sandbox.run("test", "-d", "/usr/lib/ocf/resource.d/quorate").rc == 0:
            configure_galera(container)
        yield sandbox
    finally:
        container.remove(force=True, v=True)
