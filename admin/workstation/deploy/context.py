"""The result of comparing a cluster with its topology, from which ``quorate deploy`` makes its steps."""

from __future__ import annotations

from dataclasses import dataclass

from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.differences import ClusterDiff
from quorate.admin.workstation.deploy.ndb.setup import NdbSetup
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.target.cib import TargetCib
from quorate.admin.workstation.deploy.target.files import NodeFiles


@dataclass(frozen=True)
class Context:
    """The result of :func:`.compare.cluster.compare`.

    Attributes:
        files, cib, ndb: What the topology asks for.
        diff: How the cluster differs from the topology.
        live: Pacemaker's state before the first step, or None if the cluster is new or down.
    """

    session: Session
    files: NodeFiles
    cib: TargetCib
    ndb: NdbSetup
    diff: ClusterDiff
    live: LiveState | None
