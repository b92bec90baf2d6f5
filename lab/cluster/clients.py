"""Where a cluster's clients connect, and how they log in."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple, Protocol

from quorate.lib.system.host import Result

DEMO_USER = "demo"
DEMO_PROJECT = "demo"


class _Nodes(Protocol):
    ca_file: str

    def address(self, node: str) -> str: ...


class Endpoint(NamedTuple):
    """A server's *address*, and its name in the history. With a *ca_file*, clients use TLS and verify the address.

    Attributes:
        port: Replaces the service's default port.
        root: The path of an HTTP service, such as ``/v3``, or a broker's virtual host. None is the default.
        forwarded: The port on this host's loopback address from which ssh forwards to the server, if any.
    """

    node: str
    address: str
    ca_file: str = ""
    port: int = 0
    root: str | None = None
    forwarded: int = 0

    @classmethod
    def of(cls, cluster: _Nodes, node: str) -> Endpoint:
        """Return the endpoint of *node* in *cluster*."""
        return cls(node, cluster.address(node), cluster.ca_file)

    @property
    def scheme(self) -> str:
        """The scheme of the endpoint's HTTP URLs."""
        return "https" if self.ca_file else "http"

    def target(self, default_port: int) -> tuple[str, int]:
        """Return the address and the port to open a socket to."""
        return ("127.0.0.1", self.forwarded) if self.forwarded else (self.address, self.port or default_port)


class RpcHost(NamedTuple):
    """A machine with oslo.messaging, and with the settings of a service that uses oslo.messaging.

    Attributes:
        address: Where a program on this machine may listen for the workload.
        config: The file with those settings. The directory of that name plus ``.d`` is read too, if it exists.
        run: Takes a command, ``stdin`` and ``timeout``, like ``Remote.run``. The command's user can read the settings.
        reach: Returns how this host connects to a port on *address*.
    """

    name: str
    address: str
    config: str
    run: Callable[..., Result]
    reach: Callable[[int], Endpoint]


class ApiRole(StrEnum):
    """The kinds of Keystone account that the workloads use."""

    USER = "user"
    ADMIN = "admin"
    SERVICE = "service"


@dataclass(frozen=True)
class KeystoneLogin:
    """A Keystone user, its password and its project, in the form in which the Identity API takes them."""

    user: Mapping[str, object]
    password: str = field(repr=False)
    project: Mapping[str, object]

    @classmethod
    def named(cls, user: str, password: str, project: str) -> KeystoneLogin:
        """Return the login of a *user* and a *project* in the default domain."""
        domain = {"id": "default"}
        return cls({"name": user, "domain": domain}, password, {"name": project, "domain": domain})
