"""Connect to the Docker engine and explain connection errors."""

from __future__ import annotations

import os
import platform
from collections.abc import Iterator
from contextlib import contextmanager

import docker
import docker.errors
import requests.exceptions

from quorate.lib.errors import Failed, Unavailable

LAB_LABEL = "quorate.lab"
"""Label of every container and network of a lab; its value is the lab's name."""

STATE_LABEL = "quorate.state"
"""Label of a lab's network: the state directory of the checkout that created the lab."""

ROLE_LABEL = "quorate.role"
"""Label of a container: ``node`` or ``gateway``."""

NODE_LABEL = "quorate.node"
"""Label of a node's container: the name of the cluster node."""

DEFAULT_HOST = "unix:///var/run/docker.sock"


def connect(timeout: float = 60.0) -> docker.DockerClient:
    """Connect to ``DOCKER_HOST`` or the default socket. *timeout* is in seconds per API call.

    Raises Unavailable if this is not Linux, the engine is not running or the user lacks permission.
    """
    if platform.system() != "Linux":
        raise Unavailable("the lab needs Linux, because it connects to the containers' addresses: use a Debian VM")
    host = os.environ.get("DOCKER_HOST") or DEFAULT_HOST
    try:
        client = docker.DockerClient.from_env(timeout=int(timeout), version="auto", max_pool_size=32)
        client.ping()
    except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
        raise Unavailable(describe_error(host, error)) from error
    return client


@contextmanager
def errors(failure: str) -> Iterator[None]:
    """Convert the Docker SDK's exceptions in the block, beginning their messages with *failure*.

    Raises Failed if the engine refuses a request, and Unavailable if it cannot be reached. The difference matters: a
    run during which Docker was away proves nothing about the cluster.
    """
    try:
        yield
    except docker.errors.APIError as error:
        raise Failed(f"{failure}: {error.explanation or error}") from error
    except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
        raise Unavailable(f"{failure}: the Docker engine does not answer ({type(error).__name__})") from error


def describe_error(host: str, error: BaseException) -> str:
    """Return an error message with advice, based on the first recognized cause of *error*."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, PermissionError):
            return (
                f"no permission to use the Docker engine at {host}: "
                "run as root, or let an administrator add you to the group 'docker'"
            )
        if isinstance(cause, FileNotFoundError | ConnectionError):
            return f"no Docker engine answers at {host}; run `quorate lab setup`"
        cause = next((arg for arg in cause.args if isinstance(arg, BaseException)), None) or cause.__cause__
    text = str(error)
    if "Permission denied" in text:
        return describe_error(host, PermissionError())
    if "No such file" in text or "refused" in text:
        return describe_error(host, FileNotFoundError())
    return f"the Docker engine at {host} cannot be used: {text or type(error).__name__}"
