"""The value of ``tls`` for a topology without that key: an existing cluster keeps its own, and a new one gets TLS."""

from __future__ import annotations

import os
from pathlib import Path

import click
from lxml import etree

from quorate.cib.scheduler.runner import parse
from quorate.cib.sources import live
from quorate.cib.topology.cluster_tls import tls_of_cluster
from quorate.cib.topology.model import TlsMode, Topology
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Problem

_USUAL_SITE = "site"
# Read the live CIB, or the CIB's file if Pacemaker is stopped on the node.
_READ_CIB = ("sh", "-c", "cibadmin --query || cat /var/lib/pacemaker/cib/cib.xml")

SITE = click.option(
    "--site",
    metavar="DIR",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="A topology without the key 'tls' follows this site directory. "
    f"Default: '{_USUAL_SITE}' in the current directory or beside the topology.",
)


def tls_for_cib(cib: etree._Element | None, file: str, site: Path | None, topology: Topology) -> TlsMode:
    """Return the mode of the services in the cluster's *cib*, if any, and otherwise that of :func:`tls_of_site`."""
    if cib is not None and (mode := _shown_by(cib)):
        return mode
    return tls_of_site(topology, file, site) or TlsMode.SERVICES


def tls_of_site(topology: Topology, file: str, site: Path | None) -> TlsMode | None:
    """Return the mode of the directory *site*, or of the usual one for the *topology* in *file*. Raises Problem.

    Return None if there is no site yet. A directory in a usual place counts only if it is for the same nodes.
    """
    usual = (Path(_USUAL_SITE), Path(file).parent / _USUAL_SITE)
    for path in [site] if site else [path for path in usual if os.path.isdir(path)]:
        # Imported late, because these modules load the renderer, which is slow.
        from quorate.admin.workstation.deploy.site.directory import SiteDirectory  # noqa: PLC0415
        from quorate.admin.workstation.deploy.site.identification import is_for_other_nodes  # noqa: PLC0415

        directory = SiteDirectory(path)
        state = directory.state()
        if state.corosync_key and (site or not is_for_other_nodes(state, topology)):
            return directory.default_tls()
    return None


def tls_of_nodes(remote: Remote) -> TlsMode:
    """Return the mode in the first of the nodes' CIBs that shows one, or else that of a new cluster."""

    def ask(node: str) -> TlsMode | None:
        try:
            return _shown_by(parse(remote.run(node, _READ_CIB, timeout=live.TIMEOUT).out))
        except Problem:
            # A new node has no CIB. The doctor itself reports a node that it cannot reach.
            return None

    return next(filter(None, call_each(ask, remote.nodes).values()), TlsMode.SERVICES)


def _shown_by(cib: etree._Element) -> TlsMode | None:
    mode = tls_of_cluster(cib, without_services=TlsMode.NONE)
    return None if mode is TlsMode.NONE else mode
