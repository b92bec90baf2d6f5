"""Set up MySQL Cluster on the machines: its programs, its account, its directories and the SQL node's database.

Invariant: installed programs are never replaced, and only an empty directory is initialised.
"""

from __future__ import annotations

import os.path
import re
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Annotated, Literal

import msgspec
from lxml import etree

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.ndb.archive import HOW_TO_GET, Archive
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.agents.ndb.base import BIN_DIR
from quorate.agents.ndb.config import DATA_DIR
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem

PREFIX = BIN_DIR.removesuffix("/bin")
_SERVICES = ("ndb-mgmd", "ndb-data", "ndb-sql")
_OLDEST = (8, 4)
_TOO_NEW = (10, 0)
_UPGRADE = "see 'Change the version' in docs/guides/ndb.md"
_INITIAL_OPTIONS = re.compile(r"--(basedir|plugin.dir|lower.case.table.names|innodb.(page.size|data.file.path))=")
"""The options of mysqld that must be the same when its database is created."""


class ServiceFacts(msgspec.Struct, forbid_unknown_fields=True):
    """The state of one NDB service on a machine. *version* is "" unless its program is a working MySQL Cluster's."""

    has_program: bool
    version: Annotated[str, msgspec.Meta(pattern=r"\A([0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4})?\Z")]
    has_account: bool
    directory: Literal["unmounted", "empty", "unfinished", "database", "other"]


class MachineFacts(msgspec.Struct, forbid_unknown_fields=True):
    """The output of ndb_survey.sh. *archive* is the SHA-256 of the archive that was installed, or ""."""

    architecture: Annotated[str, msgspec.Meta(pattern=r"\A[a-z0-9]{1,20}\Z")]
    has_prefix: bool
    free_kib: int
    archive: str
    client: Literal["mariadb", "mysql", ""]
    missing_libraries: list[Literal["libaio1", "libaio1t64", "libnuma1", "libncurses6"]]
    services: list[ServiceFacts]


class NdbSetup:
    """MySQL Cluster on the nodes of *cluster*. If *site* does not have it, no node is contacted.

    Attributes:
        warnings: What :meth:`plan` has found that does not prevent the change.
    """

    def __init__(self, cluster: Cluster, site: Site) -> None:
        self._cluster = cluster
        self._site = site
        self._archive: Archive | None = None
        self.warnings: tuple[str, ...] = ()

    def _services(self, node: str) -> list[Deployed]:
        names = [service.name for service in self._site.topology.services if service.name in _SERVICES]
        return [self._site.services[name] for name in names if node in self._site.services[name].hosts]

    def plan(self, nodes: Collection[NodeDiff], sql_nodes: Collection[str] = ()) -> tuple[NodeDiff, ...]:
        """Return *nodes* with the installation and preparation that MySQL Cluster needs on each node.

        The nodes in *sql_nodes* have been set up before, so an empty directory there may be a volume that is not
        mounted. Changes nothing. Raises Problem, or Failed for an invalid answer.
        """
        hosts = [node.name for node in nodes if self._services(node.name)]
        if not hosts:
            return tuple(nodes)
        facts = call_each(self._survey, hosts)
        self._archive = self._open_archive(facts)
        planned = tuple(
            self._plan_node(node, facts[node.name], node.name in sql_nodes) if node.name in facts else node
            for node in nodes
        )
        self._require_one_version(facts, installs=any(node.installs_ndb or node.prepares_ndb for node in planned))
        if self._archive and (receivers := [node.name for node in planned if node.installs_ndb]):
            self._archive.repack()
            for name in receivers:
                _require_fit(name, facts[name], self._archive)
        return planned

    def require_mounted(self, nodes: Collection[str]) -> None:
        """Raise Problem if a directory on *nodes* is unusable, above all because its volume is not mounted."""
        for node, facts in call_each(self._survey, nodes).items():
            for service, found in zip(self._services(node), facts.services, strict=True):
                _require_directory(node, service, found, was_sql_node=True)

    def _open_archive(self, facts: Mapping[str, MachineFacts]) -> Archive | None:
        """Return the archive of ``config.ndb-archive``, or None if there is none.

        A missing file is accepted if no node needs it, so that a repair is also possible from another workstation.
        """
        path = self._site.config.ndb_archive
        if not path:
            return None
        installed = [node for node, machine in facts.items() if machine.has_prefix]
        if not installed or os.path.exists(path):
            return Archive(path)
        missing = f"config.ndb-archive: {path} does not exist"
        if lacking := [node for node in facts if node not in installed]:
            raise _refusal(
                f"{missing}, and is needed for {', '.join(lacking)}",
                f"Restore that file, or copy {PREFIX} there from {installed[0]} with its links and modes",
            )
        self.warnings = (f"{missing}. The nodes keep their MySQL Cluster, but a new node would need that file",)
        return None

    def _survey(self, node: str) -> MachineFacts:
        services = self._services(node)
        words = [service.parameters[name] for service in services for name in ("binary", "user", "datadir")]
        facts = shell.decode(node, shell.run(self._cluster.remote, node, "ndb_survey", PREFIX, *words), MachineFacts)
        if len(facts.services) != len(services):
            raise _refusal(f"{node} has sent an invalid answer about MySQL Cluster", "Check that machine")
        return facts

    def _plan_node(self, node: NodeDiff, facts: MachineFacts, was_sql_node: bool) -> NodeDiff:
        archive = self._archive
        if archive and facts.archive not in ("", archive.digest):
            raise _refusal(
                f"config.ndb-archive: {node.name} has MySQL Cluster from another archive than {archive.path}",
                f"Name the archive whose SHA-256 is in {PREFIX}/archive.sha256 there, or {_UPGRADE}",
            )
        installs = archive.version if archive and not facts.has_prefix else ""
        if installs and node.is_running and was_sql_node:
            raise _refusal(f"{node.name} is running without {PREFIX}", f"Stop Pacemaker there first; {_UPGRADE}")
        packages: list[str] = [*facts.missing_libraries] if installs else []
        prepares = node.is_new
        for service, found in zip(self._services(node.name), facts.services, strict=True):
            if archive and not service.parameters["binary"].startswith(f"{BIN_DIR}/"):
                raise _refusal(
                    f"services.{service.name}.parameters.binary is not in {BIN_DIR}, where the archive is installed",
                    "Remove either that parameter or config.ndb-archive",
                )
            if not installs:
                _require_program(node.name, service, found, has_archive=archive is not None)
            _require_directory(node.name, service, found, was_sql_node)
            prepares |= not found.has_account
            if service.name == "ndb-sql":
                prepares |= found.directory != "database" or facts.client == "mysql"
                if not facts.client:
                    packages.append("mariadb-client-core")
        return replace(node, packages=(*node.packages, *packages), installs_ndb=installs, prepares_ndb=prepares)

    def _require_one_version(self, facts: Mapping[str, MachineFacts], *, installs: bool) -> None:
        places = {self._archive.version: self._archive.path} if self._archive else {}
        for node, machine in facts.items():
            for service, found in zip(self._services(node), machine.services, strict=True):
                if found.version:
                    places.setdefault(found.version, f"{service.parameters['binary']} on {node}")
        listed = ", and ".join(f"{place} has version {version}" for version, place in places.items())
        if len(places) > 1:
            raise _refusal(listed, f"Use one version of MySQL Cluster everywhere; {_UPGRADE}")
        # Check the version only before an installation, so that a cluster with another version can still be changed.
        if installs and not all(_OLDEST <= tuple(map(int, version.split("."))) < _TOO_NEW for version in places):
            raise _refusal(listed, "Use MySQL Cluster 8.4 or 9.x")

    def apply(self, node: NodeDiff) -> None:
        """Carry out the plan of *node*, whose packages must be installed. It can be repeated. Raises Failed."""
        if node.installs_ndb:
            assert self._archive is not None
            shell.run(self._cluster.remote, node.name, "ndb_install", PREFIX, "begin")
            for chunk in self._archive.chunks():
                shell.run(self._cluster.remote, node.name, "ndb_install", PREFIX, "append", stdin=chunk, timeout=900)
            command = shell.command("ndb_install", PREFIX, "finish", self._archive.version, self._archive.digest)
            machines.run_to_completion(self._cluster, node.name, command, "installing MySQL Cluster")
        for service in self._services(node.name) if node.prepares_ndb else ():
            user, datadir, binary = (service.parameters[name] for name in ("user", "datadir", "binary"))
            shell.run(self._cluster.remote, node.name, "ndb_prepare", service.name, user, datadir)
            if service.name == "ndb-sql":
                options = filter(_INITIAL_OPTIONS.match, service.parameters["options"].split())
                command = ["runuser", "-u", user, "--", *shell.command("ndb_initialize", datadir, binary, *options)]
                machines.run_to_completion(self._cluster, node.name, command, f"initialising {datadir}")


def require_same_data(live: etree._Element, target: etree._Element, used: Collection[str]) -> None:
    """Raise Problem if the CIB *target* changes the directory of data nodes that are among the *used* primitives.

    The agent records beside the old directory that the node has had data. With a new directory, the agent would not
    find that record, and would create an empty cluster.
    """
    path = "configuration/resources//primitive[@type='ndb-data'][@id=$id]"
    value = "string(instance_attributes/nvpair[@name='datadir']/@value)"
    for resource in used:
        primitives = [*live.xpath(path, id=resource), *target.xpath(path, id=resource)]
        directories = [os.path.normpath(primitive.xpath(value) or DATA_DIR) for primitive in primitives]
        if len(set(directories)) > 1:
            old, new = directories
            raise _refusal(
                f"services.ndb-data.parameters.datadir: the data in {old} would not follow to {new}",
                f"To use another volume, stop Pacemaker on one node at a time, copy the files, and mount it at {old}",
            )


def _refusal(cause: str, advice: str) -> Problem:
    return Problem(f"{cause}, so nothing was changed. {advice}")


def _require_program(node: str, service: Deployed, found: ServiceFacts, *, has_archive: bool) -> None:
    if found.version:
        return
    binary = service.parameters["binary"]
    fault = "does not run or is not part of MySQL Cluster" if found.has_program else "is missing"
    advice = (
        f"{HOW_TO_GET}. If you have installed Oracle's packages, set services.{service.name}.parameters.binary "
        f"to /usr/sbin/{binary.rpartition('/')[2]} instead"
    )
    if has_archive:
        advice = f"To install the archive, stop Pacemaker there and move {PREFIX} away"
    raise _refusal(f"{node}: {binary} {fault}", advice)


def _require_directory(node: str, service: Deployed, found: ServiceFacts, was_sql_node: bool) -> None:
    path = service.parameters["datadir"]
    user = service.parameters["user"]
    if found.directory == "unmounted":
        raise _refusal(f"{node}: the volume for {path} is not mounted", "Mount it, or correct /etc/fstab or the link")
    if service.name == "ndb-sql" and found.directory == "other":
        raise _refusal(f"{node}: {path} has files but no database", "Move them away, or correct the parameter datadir")
    if service.name == "ndb-sql" and found.directory == "empty" and was_sql_node:
        raise _refusal(
            f"{node} has been an SQL node, but {path} is empty",
            "Mount its volume. If the files are lost, stop Pacemaker there, "
            f"run `install -d -o {user} -m 750 {path} {path}/.initializing`, and deploy again",
        )


def _require_fit(node: str, facts: MachineFacts, archive: Archive) -> None:
    if facts.architecture != archive.architecture:
        cause = f"config.ndb-archive: {archive.path} is for {archive.architecture}, but {node} is {facts.architecture}"
        raise _refusal(cause, "Name an archive for that architecture")
    # Allow for 1.5 times the unpacked size, because the compressed archive is on the disk at the same time.
    if facts.free_kib * 1024 < (needed := archive.size * 3 // 2):
        raise _refusal(f"{node} has too little space for {PREFIX}", f"It needs {needed // 2**20 + 1} MiB")
