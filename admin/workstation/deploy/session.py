"""What every command that changes a cluster does first: lock it, identify it, and record the new revision."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

import quorate
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.cluster.rollout import Rollout
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.nodes.lock import Lock
from quorate.admin.workstation.deploy.nodes.survey import Facts, Questions, agents_digest, survey
from quorate.admin.workstation.deploy.revision import next_revision
from quorate.admin.workstation.deploy.services.accounts import Accounts
from quorate.admin.workstation.deploy.services.keystone import Keystone
from quorate.admin.workstation.deploy.services.schemas import Schemas
from quorate.admin.workstation.deploy.site import identification
from quorate.admin.workstation.deploy.site.directory import DEPLOYED_CIB, SiteDirectory, SiteState
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.progress import Progress
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Remote, Unreachable
from quorate.lib.cluster.ssh import LoginFailed
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import redact_known
from quorate.lib.system.host import Result

DEFAULT_TIMEOUT = 1800
"""Seconds for each wait. The longest are apt, the boot of a machine, and the state transfer to a new node."""
_SHORTEST_COMMAND_TIMEOUT = 30.0
"""Seconds that a command gets however short the timeout is, so that none is killed while it replaces files."""


@dataclass(frozen=True)
class Intent:
    """The dangerous changes that the operator has explicitly asked for. Otherwise they are refused as mistakes.

    Attributes:
        removes: The names of the nodes that are to leave the cluster.
        adopts: The site directory is to be used although it is out of date, or was made for other machines.
        downgrades: The nodes are to get older agents.
        restores: A backup is to be restored, so an earlier restore need not have finished.
        only_reads: No node is to be changed, so those that do not answer are left out.
    """

    removes: tuple[str, ...] = ()
    adopts: bool = False
    downgrades: bool = False
    restores: bool = False
    only_reads: bool = False


@dataclass(frozen=True)
class _GuardedRemote:
    """A Remote that reaches only the hosts that the operator has named, and only while this run holds the *lock*.

    Each command may take at most *limit* seconds.
    """

    remote: Remote
    nodes: tuple[str, ...]
    leaving: tuple[str, ...]
    lock: Lock
    limit: float

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        if node not in (*self.nodes, *self.leaving):
            raise Unreachable(f"{node[:80]!r} is not a node of the topology")
        self.lock.require()
        return self.remote.run(node, argv, timeout=min(timeout, self.limit), stdin=stdin, user=user)


class Session:
    """One run of a command such as ``deploy`` on *cluster*, with the site *directory*.

    Within :meth:`locked`, a command calls :meth:`identify` and makes its plan. One of its steps calls
    :meth:`record_revision` before any step changes the site or a node's files. *timeout* is in seconds, for each wait.

    Attributes:
        facts: What each machine had when it was identified.
        members: The same facts, for only the machines that have joined the cluster.
        secrets: The secrets that the command works with. They are removed from its errors.
        agents: The digest of this workstation's agents.
    """

    def __init__(
        self,
        cluster: Cluster,
        directory: Path,
        progress: Progress | None = None,
        *,
        timeout: float = DEFAULT_TIMEOUT,
        intent: Intent | None = None,
    ) -> None:
        self.intent = intent or Intent()
        self._lock = Lock(cluster)
        limit = max(timeout, _SHORTEST_COMMAND_TIMEOUT)
        remote = _GuardedRemote(
            cluster.remote, nodes=cluster.nodes, leaving=self.intent.removes, lock=self._lock, limit=limit
        )
        self.cluster = Cluster(cluster.topology, remote, cluster.name)
        self.site = Site(cluster.topology)
        self.directory = SiteDirectory(directory)
        self.progress = progress or Progress()
        self.pacemaker = Pacemaker(self.cluster, self.progress, timeout)
        self.rollout = Rollout(self.pacemaker, self.site)
        self.agents = agents_digest()
        self.facts: dict[str, Facts] = {}
        self.members: dict[str, Facts] = {}
        self.secrets = Secrets({})
        self._state = SiteState(directory)

    @contextmanager
    def locked(self, *, dry_run: bool = False) -> Iterator[None]:
        """Hold the cluster's lock for the ``with`` block, unless this is a *dry_run*. Redact secrets in any error."""
        try:
            with nullcontext() if dry_run else self._lock.held(needs_all=not self.intent.only_reads):
                yield
        except Problem as problem:
            values = [value.decode("ascii", "ignore").strip() for value in self.secrets.values.values()]
            message = redact_known(str(problem), [value for value in values if len(value) > 11 and value.isprintable()])
            if isinstance(problem, LoginFailed):
                message = message.rstrip(".") + ". If the login needs options, give the ssh command with --ssh"
                if (self.directory.path / DEPLOYED_CIB).exists():
                    message += ". If that machine is dead, see 'Replace a dead controller' in docs/guides/change.md"
            raise type(problem)(message) from None

    def use_secrets(self, values: Mapping[str, bytes]) -> Secrets:
        """Set the session's :attr:`secrets` to *values*, and return the new Secrets. Nothing is written to disk."""
        self.secrets = Secrets(values, str(self.directory.secrets_path))
        return self.secrets

    @property
    def accounts(self) -> Accounts:
        """The object that manages the services' database and broker accounts, using the current :attr:`secrets`."""
        return Accounts(self.pacemaker, self.site, self.secrets)

    @property
    def keystone(self) -> Keystone:
        """The object that manages Keystone's users and catalog, using the current :attr:`secrets`."""
        return Keystone(self.cluster, self.site, self.secrets)

    @property
    def schemas(self) -> Schemas:
        """The object that creates the services' SQL schemas and Nova's cells, using the current :attr:`secrets`."""
        return Schemas(self.pacemaker, self.site, self.secrets)

    def identify(self, questions: Callable[[str], Questions], *, needs_site: bool = True) -> None:
        """Survey each machine with its *questions*. Raise Problem unless all belong to the topology and the site.

        If *needs_site* is false, a cluster that has never had a site directory is accepted without one.
        """
        topology = self.cluster.topology
        site = self.directory.state()
        self._state = site
        # The questions read a CIB, which plain threads must not share. See quorate.cib.formats.threads.
        asked = {node: questions(node) for node in self.cluster.nodes}
        if self.intent.only_reads:
            self.facts = self._survey_those_that_answer(asked.__getitem__)
        else:
            self.facts = call_each(lambda node: self._survey(node, asked[node]), self.cluster.nodes)
        if not (needs_site or site.corosync_key or any(facts.record for facts in self.facts.values())):
            site = replace(site, corosync_key=self.facts[self.cluster.nodes[0]].corosync_key)
        for node in (node for node in topology.nodes if node.name in self.facts):
            identification.require_described(node, self.facts[node.name])
            identification.require_ours_or_unused(node.name, self.facts[node.name], site)
        self.members = {node: facts for node, facts in self.facts.items() if identification.is_member(facts, site)}
        identification.require_upgradable(self.members)
        if not self.intent.adopts:
            identification.require_same_cluster(site, topology, self.facts)
            identification.require_current(site, self.facts)
        identification.require_one_release(self.facts)
        if not self.intent.restores:
            identification.require_no_restore(self.members)
        if not (self.intent.downgrades or self.intent.only_reads):
            identification.require_no_downgrade(site, self.members, quorate.__version__, self.agents)
        self._identify_members()

    def _survey_those_that_answer(self, questions: Callable[[str], Questions]) -> dict[str, Facts]:
        """Survey the machines, and omit those that are dead or hung.

        If none answers, raise the first machine's error.
        """

        def try_survey(node: str) -> Facts | Failed:
            try:
                return self._survey(node, questions(node))
            except Failed as failure:
                return failure

        answers = call_each(try_survey, self.cluster.running() or self.cluster.nodes)
        failures = [answer for answer in answers.values() if isinstance(answer, Failed)]
        if len(failures) == len(answers):
            raise failures[0]
        for failure in failures:
            self.progress.note(f"warning: {failure}. That node is left out")
        return {node: answer for node, answer in answers.items() if not isinstance(answer, Failed)}

    def _survey(self, node: str, questions: Questions) -> Facts:
        def is_busy() -> list[str]:
            if survey(self.cluster.remote, node, Questions()).is_busy:
                return [f"apt, a migration, a backup or a restore is running on {node}; see {machines.LOG} there"]
            return []

        facts = survey(self.cluster.remote, node, questions)
        if not facts.is_busy:
            return facts
        self.pacemaker.wait("a step of an earlier run to finish", is_busy)
        return survey(self.cluster.remote, node, questions)

    def _identify_members(self) -> None:
        # Prefer the nodelists of the running nodes, because a stopped node may still list a node that has been removed.
        listed = {name for node in self.running or self.members for name in self.facts[node].corosync.nodes}
        states = [node for node in self.running_pacemaker().status().nodes if not node.remote] if self.running else []
        listed.update(node.name for node in states)
        identification.require_listed(self.cluster.topology, listed, self.intent.removes)
        for node in states:
            if node.online and node.name in self.intent.removes:
                facts = survey(self.cluster.remote, node.name, Questions())
                is_named = facts.hostname.partition(".")[0] == node.name.partition(".")[0]
                if not (is_named and identification.has_key(facts, self._state)):
                    raise Problem(f"--remove-node {node.name}: ssh leads to another machine, so nothing was changed")

    @property
    def running(self) -> list[str]:
        """The members on which Pacemaker was running when they were identified."""
        return [node for node, facts in self.members.items() if facts.runs_pacemaker]

    def running_pacemaker(self) -> Pacemaker:
        """Return a Pacemaker object that uses only the :attr:`running` members.

        A new machine is left out, because it may run the one-node cluster that Debian's package configures.
        """
        topology = self.cluster.topology
        nodes = tuple(node for node in topology.nodes if node.name in self.running)
        cluster = Cluster(replace(topology, nodes=nodes), self.cluster.remote, self.cluster.name)
        return Pacemaker(cluster, self.progress, self.pacemaker.timeout)

    def require_deployed(self, *, may_be_stopped: Collection[str] = ()) -> None:
        """Raise Problem unless every node is a member, and either runs Pacemaker or *may_be_stopped*."""
        for node in self.cluster.nodes:
            if node not in self.members:
                raise Problem(f"{node} is not part of the cluster, so nothing was changed: run `quorate deploy` first")
            if node not in self.running and node not in may_be_stopped:
                raise Problem(
                    f"Pacemaker is stopped on {node}, so nothing was changed: the cluster may not be able to do "
                    "without a second node. When that node may serve again, run `systemctl start pacemaker` there"
                )

    @property
    def is_recorded(self) -> bool:
        """Whether the site directory and all members record the same revision."""
        record = self._state.record
        return record is not None and all(facts.record == record.for_nodes() for facts in self.members.values())

    def record_revision(self, *, installs_agents: bool = False) -> None:
        """Begin a new revision, after which every other copy of the site directory is refused. Raises Failed.

        The site directory is written first, so that its revision is never older than that of a node.
        """
        self._lock.require()
        if self.directory.state() != self._state:
            raise Problem(f"another command has changed {self.directory.path} meanwhile, so nothing was changed")
        # Survey the nodes again. The lock expires if the workstation is suspended at the prompt, and another run may
        # then have changed the cluster.
        for node, facts in call_each(lambda node: self._survey(node, Questions()), self.cluster.nodes).items():
            if facts.record != self.facts[node].record:
                raise Problem(f"another run has changed {node} since the plan was made, so nothing was changed")
        ours = [facts for facts in self.facts.values() if identification.has_key(facts, self._state)]
        # A cluster that is rebuilt gets a new identity, so that this site directory can no longer change the old
        # cluster.
        current = self._state.record if ours else None
        agents = current.agents if current else ()
        if installs_agents:
            agents = (*(digest for digest in agents if digest != self.agents), self.agents)
        addresses = [node.address for node in self.cluster.topology.nodes]
        record = next_revision(current, [facts.record for facts in ours if facts.record], addresses, agents)
        self.directory.save_record(record)
        self._state = self.directory.state()
        encoded = msgspec.json.encode(record.for_nodes()).decode()
        call_each(lambda node: shell.run(self.cluster.remote, node, "record", encoded), self.cluster.nodes)
