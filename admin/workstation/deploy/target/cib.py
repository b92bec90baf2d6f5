"""The CIB that a deployment leads to, and the loading of its stages."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from lxml import etree

from quorate.admin.workstation.deploy.cib import front_end, objects, parameters
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site.directory import DEPLOYED_CIB
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.model import SENTINEL


class TargetCib:
    """The CIB that the topology of *session* asks for. Raises Problem if the site directory cannot be read.

    Attributes:
        wanted: The topology's CIB.
        deployed: The topology's CIB of the last run, if any.
        old_parameters: For each node, the primitives that keep their parameters until they restart there.
        both_front_ends: While the front end moves, the wanted CIB until the old front end is removed.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._pacemaker = session.pacemaker
        self._checkpoint: etree._Element | None = None
        self.wanted = parse(render_cib(build(session.cluster.topology)))
        self.deployed = session.directory.deployed_cib()
        self.old_parameters: dict[str, frozenset[str]] = {}
        self.both_front_ends: etree._Element | None = None

    def has_service(self, service: str) -> bool:
        """Return whether the topology's CIB has *service*, with any agent."""
        return service in self._session.site.services and bool(objects.primitive_of(self.wanted, service))

    def missing_services(self, live: etree._Element | None) -> tuple[str, ...]:
        """Return the names of the topology's services that the CIB *live* lacks, or all names if *live* is None."""
        wanted = filter(self.has_service, self._session.site.services)
        return tuple(name for name in wanted if live is None or not objects.primitive_of(live, name))

    def missing_resources(self, live: etree._Element | None) -> set[str]:
        """Return the ids of the topology's top-level resources that the CIB *live* lacks, except fence devices."""
        present = () if live is None else objects.primitives(live).values()
        devices = {device.name for device in self._session.cluster.topology.fencing}
        return set(objects.primitives(self.wanted).values()) - {*present, *devices}

    def services_among(self, primitives: Collection[str]) -> set[str]:
        """Return those *primitives* that run a service of the topology.

        Addresses and fence devices are not services.
        """
        names = (*self._session.site.services, "haproxy", "memcached", SENTINEL)
        return {objects.primitive_of(self.wanted, name) for name in names}.intersection(primitives)

    def merged(
        self,
        live: etree._Element,
        postponed: Collection[str] = (),
        *,
        wanted: etree._Element | None = None,
        kept: Collection[str] = (),
    ) -> etree._Element:
        """Return the CIB *live* merged with the topology's CIB, except for the top-level resources in *postponed*.

        An intermediate stage can pass another *wanted* CIB, and the top-level resources that are *kept* for now.
        """
        deployed = None if self.deployed is None else objects.without(self.deployed, kept)
        wanted = self.wanted if wanted is None else wanted
        implied = self._session.cluster.topology.implied
        return objects.target(objects.without_handover(live), wanted, deployed, implied, postponed)

    def current_stage(self, live: etree._Element, postponed: Collection[str] = ()) -> etree._Element:
        """Return the CIB for the current stage of the deployment.

        This is :meth:`merged`, except that it keeps the :attr:`old_parameters`, and has both front ends during a move.
        """
        if self.both_front_ends is None:
            target = self.merged(live, postponed)
        else:
            postponed = set(postponed).difference(front_end.resources(self.both_front_ends).values())
            target = self.merged(live, postponed, wanted=self.both_front_ends, kept=front_end.resources(live).values())
        return parameters.keeping(target, live, self.old_parameters)

    def load(self, postponed: Collection[str]) -> None:
        """Load the :meth:`current_stage` without the top-level resources in *postponed*. Raises Failed."""
        self._pacemaker.load(partial(self.current_stage, postponed=postponed))
        # Record the CIB in the site directory now. If this run fails, the next run must still remove what the operator
        # takes out of the topology. The next run must also take back what this stage has left, such as a role that
        # waits for a new node.
        if self.both_front_ends is None:
            self._write(self.wanted if self.deployed is None else objects.with_settings(self.wanted, self.deployed))

    def load_without_new_resources(self) -> None:
        """Like :meth:`load`, but postpone all :meth:`missing_resources`."""
        self.load(self.missing_resources(self._pacemaker.cib()))

    def load_parameters(self, node: str, resources: Collection[str]) -> None:
        """Give the primitives *resources* on *node* their new parameters. They must be stopped. Raises Failed."""
        self.old_parameters[node] = self.old_parameters[node].difference(resources)
        self.load_without_new_resources()

    def take_checkpoint(self) -> None:
        """Remember the live CIB for :meth:`restore` and :meth:`restore_parameters`. Raises Failed."""
        # Clear the checkpoint first. If the query fails, an undo must not return to an earlier step's checkpoint.
        self._checkpoint = None
        self._checkpoint = self._pacemaker.cib()

    def restore(self) -> None:
        """Undo the CIB changes that were loaded since :meth:`take_checkpoint`. Raises Failed."""
        before = self._checkpoint
        if before is not None:
            self._pacemaker.load(partial(objects.reverted, before=before, after=self.current_stage(before)))
            if self.deployed is not None:
                self._write(self.deployed)
            self._pacemaker.retry_failed_starts()

    def restore_parameters(self, resources: Collection[str]) -> None:
        """Give the primitives *resources* their parameters from the checkpoint. Raises Failed."""
        if self._checkpoint is not None:
            self._pacemaker.load(partial(parameters.restored, before=self._checkpoint, resources=resources))
            self._pacemaker.retry_failed_starts()

    def save(self) -> None:
        """Record in the site directory that the topology's CIB has been deployed."""
        self._write(self.wanted)

    def save_stage(self, stage: etree._Element) -> None:
        """Record the objects and settings of an intermediate CIB too, so that any later run can remove them."""
        earlier = stage if self.deployed is None else self.deployed
        self.deployed = objects.with_settings(objects.with_objects(earlier, stage), stage)
        self._write(self.deployed)

    def _write(self, cib: etree._Element) -> None:
        self._session.directory.write(DEPLOYED_CIB, etree.tostring(cib, encoding="unicode"))
