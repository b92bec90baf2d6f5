"""The options ``--host``, ``--ssh`` and ``--lab``, which every command that reaches a cluster takes."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from quorate.admin.node.access import HOST_HELP, SSH_HELP, connect
from quorate.cib.sources.live import QUERY
from quorate.lib.cluster.gateway import Gateway, first_answering
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Problem, Unavailable

if TYPE_CHECKING:
    from quorate.cib.sources.document import Document


@dataclass(frozen=True)
class Access:
    """The values of the three options. Nothing is contacted until it is needed."""

    hosts: tuple[str, ...] = ()
    ssh: str = "ssh"
    lab: str | None = None

    def remote(self) -> Remote:
        """Return the lab's nodes, the hosts, or else this machine. Raises Problem or Unavailable."""
        if self.lab is None:
            return connect(self.hosts, self.ssh)
        if self.hosts or self.ssh != "ssh":
            raise Problem("--lab cannot be combined with --host or --ssh")
        try:
            # Only --lab needs the package docker.
            from quorate.lab.docker import engine, state  # noqa: PLC0415
            from quorate.lab.docker.remote import DockerRemote  # noqa: PLC0415
            from quorate.lab.layout import layout_of, read_topology  # noqa: PLC0415
        except ModuleNotFoundError as error:
            raise Unavailable(f"--lab needs the Python package {error.name}; install it, or use --host") from None
        if (saved := state.topology_file(self.lab)).exists():
            return DockerRemote(engine.connect(), layout_of(self.lab, read_topology(saved)))
        # open_lab() raises an error that explains why the lab is missing. Its module is imported late, because the
        # import is slow.
        from quorate.lab.docker.lab import open_lab  # noqa: PLC0415

        return open_lab(self.lab, engine.connect()).remote

    @functools.cached_property
    def gateway(self) -> Gateway:
        """The first node on which Pacemaker answers. Raises Problem or Unavailable."""
        return first_answering(self.remote(), QUERY)

    def gateway_for(self, *sources: str | None) -> Gateway | None:
        """Return :attr:`gateway` if one of the command's *sources* is ``live``, and otherwise None.

        Raises Problem if a cluster was named that no source uses: the operator would take the result for its state.
        """
        # Imported late, because commands such as status would otherwise load lxml and the generator.
        from quorate.cib.sources.document import LIVE  # noqa: PLC0415

        if LIVE in sources:
            return self.gateway
        if self != Access():
            raise Problem(f"--host, --ssh and --lab apply only to the configuration '{LIVE}', which is not read here")
        return None

    def document(self, source: str) -> Document:
        """Read a command's only *source*: a topology, a CIB, ``-`` or ``live``."""
        # Imported late, because commands such as status would otherwise load lxml and the generator.
        from quorate.cib.sources.document import document_of  # noqa: PLC0415

        return document_of(source, self.gateway_for(source))


def cluster_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the three options to a click command, which receives them as the argument ``access``."""

    @click.option("--host", "hosts", metavar="[USER@]HOST", multiple=True, help=HOST_HELP)
    @click.option("--ssh", metavar="COMMAND", default="ssh", help=SSH_HELP)
    @click.option("--lab", metavar="NAME", help="Reach the nodes of the lab NAME, through Docker.")
    @functools.wraps(command)
    def with_access(*args: Any, hosts: tuple[str, ...], ssh: str, lab: str | None, **options: Any) -> Any:
        return command(*args, access=Access(hosts, ssh, lab), **options)

    return with_access
