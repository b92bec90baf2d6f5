"""Run systemd as PID 1 of a container, and test whether the Docker engine allows that."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import docker
import docker.errors

from quorate.lab.docker import exec as remote
from quorate.lib.errors import Failed
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from docker.models.containers import Container

START = "/usr/lib/quorate-lab/start-systemd"
"""The command that boots a container. It passes its arguments to systemd."""
BASIC_BOOT = (START, "--unit=basic.target")
"""A command that boots without starting the enabled services."""
CAPABILITIES = ("NET_ADMIN", "SYS_NICE", "IPC_LOCK", "SYS_PTRACE")
"""What a node needs even without systemd: Corosync uses real-time priority, and agents and faults use iptables."""
BOOT_TIMEOUT = 60.0
"""Seconds to wait for ``basic.target``."""
_POLL_INTERVAL = 0.2


def container_options() -> dict[str, Any]:
    """Return the arguments of ``client.containers.create`` that a container needs in order to run :data:`START`."""
    return {
        "init": False,
        # systemd logs its progress to the console.
        "tty": True,
        "cgroupns": "private",
        "cap_add": [*CAPABILITIES, "SYS_ADMIN"],
        # Docker's default AppArmor profile and SELinux label deny mount(2). Other hosts ignore these options.
        "security_opt": ["apparmor=unconfined", "label=disable"],
        "tmpfs": {"/run": "exec,mode=755,size=256m", "/run/lock": "mode=1777,size=8m"},
        "shm_size": "256m",
        "environment": {"container": "docker"},
        # Makes `docker stop` an orderly shutdown.
        "stop_signal": "SIGRTMIN+3",
    }


def wait_booted(client: docker.DockerClient, container: Container, timeout: float = BOOT_TIMEOUT) -> None:
    """Wait for ``basic.target``. Raises Failed, quoting the console, on exit or after *timeout* seconds."""
    argv = ["systemctl", "--quiet", "is-active", "basic.target"]
    try:
        for _ in Deadline(time, timeout).polls(_POLL_INTERVAL):
            if remote.run(client, str(container.name), argv, timeout=timeout).rc == 0:
                break
        else:
            raise Failed(f"basic.target was not reached within {timeout:.0f} s")
    except Failed as failure:
        console = " ".join(container.logs(tail=3).decode("utf-8", "replace").split())
        raise Failed(f"systemd did not boot: {console or failure}") from failure


def unavailable_reason(client: docker.DockerClient, image: str, labels: dict[str, str]) -> str:
    """Boot a temporary container of *image* with *labels*. Return why that failed, or an empty string."""
    try:
        container = client.containers.create(
            image, list(BASIC_BOOT), network_mode="none", labels=labels, **container_options()
        )
        try:
            container.start()
            wait_booted(client, container)
        finally:
            container.remove(force=True, v=True)
    except docker.errors.DockerException as error:
        return f"Docker refused the options that systemd needs: {getattr(error, 'explanation', None) or error}"
    except Failed as failure:
        return str(failure)
    return ""
