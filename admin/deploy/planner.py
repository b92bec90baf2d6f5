"""Examine the machines of a cluster, and compare them with its topology and its site directory."""

from __future__ import annotations

import os
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from lxml import etree

from quorate.admin.cluster import Cluster
from quorate.admin.deploy import configuration, identity, machines, plan, preflight, projects, queues, rotation
from quorate.admin.deploy.machines import Facts
from quorate.admin.deploy.pacemaker import Pacemaker
from quorate.admin.deploy.plan import NodePlan, Plan
from quorate.admin.deploy.rollout import two_broker_outage
from quorate.admin.progress import Progress
from quorate.admin.rabbitmq.ctl import Ctl
from quorate.cib.canonical.normalize import normalize
from quorate.cib.check import check_change
from quorate.cib.files import write_atomically
from quorate.cib.generate.xml import render_cib
from quorate.cib.nodeconfig import corosync, output, rabbitmq
from quorate.cib.nodeconfig.installer import install_script
from quorate.cib.nodeconfig.model import ConfigFile
from quorate.cib.nodeconfig.openstack import KEY_REPOSITORIES
from quorate.cib.nodeconfig.render import HYPERVISORS, Rendered, render, require_deployable
from quorate.cib.nodeconfig.secrets import NODE_IDS, Secrets
from quorate.cib.nodeconfig.site import Site
from quorate.cib.plan import history_workarounds, push
from quorate.cib.plan.diff import REMOVED, Change, differences
from quorate.cib.plan.plan import outages
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.model import SENTINEL
from quorate.lib.cluster.crm_mon import ClusterStatus
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed, Problem

DEPLOYED_CIB, CLOUDS = "deployed-cib.xml", "clouds.yaml"
"""Files in the site directory. The first tells the next run which objects of the live CIB came from the topology."""
_UNKNOWN_CATALOG = (
    "Keystone does not answer, so this plan cannot tell whether an endpoint moves. "
    "If you have changed an address or a port of the front end, repair Keystone first"
)


class Planner:
    """What the topology of *cluster* and the site *directory* ask for, and how the machines differ from it.

    Attributes:
        wanted: The topology's CIB.
        secrets, rendered: The secrets and files to install. Like *facts*, they are set by :meth:`plan`.
        facts: What each machine had when it was examined.
        rotates_passwords: Whether this run has replaced the services' passwords.
    """

    def __init__(self, cluster: Cluster, directory: Path, progress: Progress, timeout: float) -> None:
        self.cluster = cluster
        self.directory = directory
        self.site = Site(cluster.topology)
        self.wanted = parse(render_cib(build(cluster.topology)))
        self.secrets = Secrets({})
        self.rendered = Rendered({}, ())
        self.facts: dict[str, Facts] = {}
        self.rotates_passwords = False
        self._deployed: etree._Element | None = None
        self._progress = progress
        self._timeout = timeout

    def plan(self, rotate: Collection[str] = (), allowed: Collection[str] = ()) -> Plan:
        """Compare the machines with the topology, after replacing the kinds of secret in *rotate*. Changes nothing.

        *allowed* names the lint rules whose errors the operator accepts.
        """
        push.require_tools()
        require_deployable(self.site)
        with self._progress.step("examining the machines"):
            files = self._read_site()
            self._render({name: value for name, value in files.items() if not _is_reissued(name, files, rotate)})
            self.facts = call_each(self._survey, self.cluster.nodes)
            for node in self.cluster.topology.nodes:
                plan.require_usable(node, self.facts[node.name], self.rendered.files[node.name])
            plan.require_subnets(self.cluster.topology, self.facts.values())
            members = {name: each for name, each in self.facts.items() if plan.is_member(each, self.files(name))}
            files = queues.with_broker_version(self.site, self._with_members_state(files, members), self.facts)
            rotated = self._rotate(files, rotate, members)
            self._render(files)
            agents = machines.agents_digest()
            nodes = tuple(
                plan.plan_node(self.site, node, self.facts[node.name], self.files(node.name), agents)
                for node in self.cluster.topology.nodes
            )
            warnings = (*self.rendered.warnings, *preflight.advice(self.site))
            found = self._plan_cluster(Plan(nodes, rotation=rotated, warnings=warnings), members, allowed)
            if found.outages and self.rotates_passwords:
                raise Problem("the topology has a change that needs an outage: deploy that before you rotate passwords")
            # The files of a new service belong to an account that comes with its package.
            changed = [each for each in nodes if each.name in members and each.files and not each.packages]
            call_each(partial(self._rehearse, found), changed)
        return found

    def _require_unused_addresses(self, live: etree._Element | None) -> None:
        """Raise Problem if another host has a floating address that is new to the cluster."""
        known = (*map(configuration.addresses, (live, self._deployed)), *(f.addresses for f in self.facts.values()))
        preflight.require_unused(self.cluster, configuration.addresses(self.wanted).difference(*known))

    def _rehearse(self, found: Plan, node: NodePlan) -> None:
        """Let install.sh refuse other passwords, or TLS that would separate *node*, before anything has stopped."""
        try:
            self.install(node, dry_run=True)
        except Failed as refusal:
            # This is the script's last check, and the outage will have stopped the broker.
            if not (found.outages and "RabbitMQ is running" in str(refusal)):
                raise

    def _read_site(self) -> dict[str, bytes]:
        path = self.directory / DEPLOYED_CIB
        try:
            if path.exists():
                self._deployed = parse(path.read_text(encoding="utf-8", errors="replace"))
            return output.read_secrets(self.directory / "secrets")
        except Problem as problem:
            raise Problem(f"{path}: {problem}. Restore that file, or delete it") from None
        except OSError as error:
            raise Problem(f"cannot use {error.filename or self.directory} ({error.strerror})") from None

    def _render(self, files: dict[str, bytes]) -> None:
        self.secrets = Secrets(files, str(self.directory / "secrets"))
        self.rendered = render(self.cluster.topology, self.secrets)
        if "keystone" in self.site.services:
            self.secrets.password(identity.ADMIN_PASSWORD)

    def files(self, node: str) -> Sequence[ConfigFile]:
        """Return the rendered files of *node*."""
        return self.rendered.files[node]

    def _survey(self, node: str) -> Facts:
        agents = {each.agent for each in self.cluster.topology.fencing}
        return machines.survey(self.cluster, node, self.files(node), projects.packages(self.site, node), agents)

    def _with_members_state(self, files: dict[str, bytes], members: dict[str, Facts]) -> dict[str, bytes]:
        """Return the site's *files* with the node ids in use, and with any keys that were rotated on a node."""
        for facts in members.values():
            for name, settings in plan.corosync_nodes(facts.corosync).items():
                if name in self.cluster.nodes and settings.get("nodeid", "").isdecimal():
                    files.setdefault(f"{NODE_IDS}/{name}", f"{settings['nodeid']}\n".encode())
        for name in KEY_REPOSITORIES.values():
            own = {index: files.pop(f"{name}/{index}") for index in Secrets(files).names_in(name)}
            theirs = {node: facts.keys[name] for node, facts in members.items() if facts.keys.get(name)}
            files |= {f"{name}/{index}": key for index, key in plan.newest_keys(name, own, theirs).items()}
        return files

    def _rotate(self, files: dict[str, bytes], kinds: Collection[str], members: dict[str, Facts]) -> tuple[str, ...]:
        if kinds and not members:
            raise Problem("there is nothing to rotate yet: run `quorate deploy` first")
        described = []
        if rotation.FERNET_KEYS in kinds:
            versions = [facts.keys[rotation.FERNET_KEYS] for facts in members.values() if facts.keys]
            staged = files.get(f"{rotation.FERNET_KEYS}/0", b"").strip()
            if any(keys.get("0") != staged for keys in versions):
                raise Problem(
                    "a node lacks the staged Fernet key, and would reject new tokens: run `quorate deploy` first"
                )
            paths = {name: self.directory / "secrets" / name for name in files}
            ages = {name: time.time() - path.stat().st_mtime for name, path in paths.items() if path.exists()}
            described.append(rotation.rotate_fernet_keys(self.site, files, ages))
        if rotation.PASSWORDS in kinds:
            self.rotates_passwords = True
            described.append(rotation.rotate_passwords(files))
        if rotation.CERTIFICATES in kinds:
            described.append(rotation.rotate_certificates(files))
        return tuple(described)

    def _plan_cluster(self, found: Plan, members: dict[str, Facts], allowed: Collection[str]) -> Plan:
        """Add what concerns the whole cluster to the plans of its nodes."""
        running = [each for each in found.nodes if each.is_running]
        if not running:
            for facts in members.values():
                if plan.corosync_nodes(facts.corosync).keys() != set(self.cluster.nodes):
                    raise Problem("nodes: the cluster is down, so its members cannot change. Start it, and try again")
            check_change(None, self.wanted, allowed)
            if members:
                return found
            self._require_unused_addresses(None)
            devices = configuration.changed_devices(None, self.wanted)
            return replace(found, new_services=self.services_missing_in(None), new_devices=devices)
        # A new machine may be running the one-node cluster of Debian's packages.
        nodes = tuple(node for node in self.cluster.topology.nodes if any(each.name == node.name for each in running))
        ours = Cluster(replace(self.cluster.topology, nodes=nodes), self.cluster.remote, self.cluster.name)
        pacemaker = Pacemaker(ours, self._progress, self._timeout)
        live, status = pacemaker.cib(), pacemaker.status()
        known = [each.name for each in status.nodes if not each.remote]
        if configuration.primitives(live):
            plan.require_quorum(self.site, known)
        conf = next(file for file in self.files(running[0].name) if file.path == corosync.CONFIGURATION).content
        changed = [members[each.name] for each in running if corosync.CONFIGURATION in each.files]
        restarts = any(plan.needs_corosync_restart(each.corosync, conf.decode()) for each in changed)
        self._require_unused_addresses(live)
        target = self.target(live)
        # The check would lack a password that only the CIB has.
        untestable = configuration.changed_devices(target, self.wanted)
        changes = differences(
            normalize(configuration.without_hold(live)), normalize(configuration.without_hold(target))
        )
        found = replace(
            found,
            adding=tuple(name for name in self.cluster.nodes if name not in known),
            leaving=tuple(name for name in known if name not in self.cluster.nodes),
            restarts_corosync=restarts or found.owes(plan.RESTART_COROSYNC),
            reloads_corosync=(bool(changed) or found.owes(plan.RELOAD_COROSYNC)) and not restarts,
            new_services=self.services_missing_in(live),
            new_devices=tuple(name for name in configuration.changed_devices(live, target) if name not in untestable),
            cib=tuple(map(_describe, changes)),
        )
        found = replace(
            found, outages=self._queue_outages(running, live, status) | self._outages(pacemaker, found, live, target)
        )
        found = self._with_catalog(found, ours, live, status)
        if {plan.TLS, plan.MOVE}.intersection(found.outages.values()) and HYPERVISORS in self.rendered.files:
            advice = f"hypervisors and other clients need the new settings, as in {self.directory}/nodes/{HYPERVISORS}"
            found = replace(found, warnings=(*found.warnings, f"after this change, {advice}"))
        if found.steps():
            preflight.require_managed(status, self.cluster.nodes)
            staying = configuration.with_members(configuration.without_hold(live), (), found.leaving)
            final = self.target(configuration.with_members(staying, found.adding, ()))
            found = replace(found, warnings=(*found.warnings, *check_change(staying, final, allowed)))
        return found

    def _with_catalog(self, found: Plan, ours: Cluster, live: etree._Element, status: ClusterStatus) -> Plan:
        """Return *found* with the changes in Keystone, and with the outage that a move of the front end needs."""
        keystone = configuration.primitive_of(live, "keystone")
        if not keystone or "keystone" not in self.site.services:
            return found
        changes = None
        if any(each.resource == keystone and each.healthy for each in status.instances):
            # A Keystone that does not work must not prevent the change that repairs it.
            with suppress(Failed):
                changes = identity.Identity(ours, self.site, self.secrets).register(applies=False, may_bypass=True)
        found = replace(found, catalog=tuple(changes or ()))
        if not any(each.is_running and "haproxy" in each.restarts for each in found.nodes):
            return found
        if changes is None:
            # If Keystone stops anyway, such as after an interrupted move, there is no outage to miss.
            return found if keystone in found.outages else replace(found, warnings=(*found.warnings, _UNKNOWN_CATALOG))
        dropped = configuration.addresses(live) - configuration.addresses(self.target(live))
        if any(
            (old.scheme, old.netloc.rpartition(":")[2]) != (new.scheme, str(new.port)) or old.hostname in dropped
            for old, new in identity.internal_moves(changes)
        ):
            return replace(found, outages={**self._users_of_catalog(live), **found.outages})
        return found

    def _users_of_catalog(self, live: etree._Element) -> dict[str, str]:
        """Return the outages for a move of the front end.

        The services find each other in Keystone's catalog, which has one URL for all nodes. While only some proxies
        have moved, that URL is wrong for the others, so a restart of one node at a time could never finish.
        """
        names = ["haproxy", *(each.name for each in self.site.services.values() if each.project or each.is_http)]
        return dict.fromkeys(filter(None, (configuration.primitive_of(live, name) for name in names)), plan.MOVE)

    def _queue_outages(
        self, running: Sequence[NodePlan], live: etree._Element, status: ClusterStatus
    ) -> dict[str, str]:
        """Return the brokers and their clients if the type of the queues changes. See :mod:`.queues`."""
        files = [
            file for node in running for file in queues.changed_files(self.facts[node.name], self.files(node.name))
        ]
        if not files:
            return {}
        broker, vhost = (
            configuration.primitive_of(live, "rabbitmq"),
            rabbitmq.services_vhost(self.site.services["rabbitmq"]),
        )
        for node in [each.node for each in status.instances if each.resource == broker and each.healthy][:1]:
            ctl = Ctl(Gateway(self.cluster.remote, node))
            queues.require_no_obstacle(ctl.rows("list_queues", "--vhost", vhost, "name", "type", "durable"), files[0])
        clients = sorted({configuration.primitive_of(live, name) for file in files for name in file.read_by})
        return dict.fromkeys(filter(None, (broker, *clients)), queues.CAUSE)

    def _outages(
        self, pacemaker: Pacemaker, found: Plan, live: etree._Element, target: etree._Element
    ) -> dict[str, str]:
        present = configuration.primitives(live)
        if found.restarts_corosync:
            devices = live.xpath("configuration/resources//primitive[@class='stonith']/@id")
            return {name: "Corosync must restart" for name in present if name not in devices}
        # apply() avoids the restarts that only a probe record would cause, and moves the resources of leaving nodes.
        before, after = (
            history_workarounds.clear_stale_history(configuration.without_hold(each)) for each in (live, target)
        )
        causes = {
            name: "the topology no longer has it"
            if risk.code == "last-instance"
            else "Pacemaker cannot reload the change"
            for name, risk in outages(before, after).items()
            if not configuration.is_address(live, name)
        }
        running = [each for each in found.nodes if each.is_running]
        if any("rabbitmq" in node.restarts for node in running) and (cause := two_broker_outage(pacemaker, self.site)):
            causes[configuration.primitive_of(live, "rabbitmq")] = cause
        for node in running:
            for marker in node.pending:
                if marker.startswith(plan.STOP_EVERYWHERE):
                    causes[marker.removeprefix(plan.STOP_EVERYWHERE)] = "an interrupted run had begun to do that"
            for name in node.restarts & self.site.services.keys() - {SENTINEL}:
                if len(self.site.services[name].hosts) == 1:
                    causes[configuration.primitive_of(live, name)] = "it runs on only one node"
        for name, cause in plan.incompatible_services(self.site, running, self.facts).items():
            causes[configuration.primitive_of(live, name)] = cause
        return {name: cause for name, cause in causes.items() if name in present}

    def services_missing_in(self, live: etree._Element | None) -> tuple[str, ...]:
        """Return the names of the topology's services that the CIB *live* lacks, which is all without one."""
        wanted = (name for name in self.site.services if configuration.primitive_of(self.wanted, name))
        return tuple(name for name in wanted if live is None or not configuration.primitive_of(live, name))

    def target(self, live: etree._Element, postponed: Collection[str] = ()) -> etree._Element:
        """Return the CIB *live* with what the topology states, except for the top-level resources in *postponed*."""
        return configuration.target(live, self.wanted, self._deployed, self.cluster.topology.implied, postponed)

    def install(self, node: NodePlan, *, dry_run: bool = False) -> None:
        """Install the files of *node*. Its restarts are recorded first, so that an interruption cannot lose them."""
        # A machine that has not been serving may have old passwords. On any other, they show that the site is outdated.
        has_newer_passwords = self.rotates_passwords or plan.PASSWORDS in node.pending or self._is_joining(node)
        options = ["--replace-keys"] * (node.replaces_keys or node.is_new)
        options += ["--replace-passwords"] * has_newer_passwords
        script = install_script(node.name, self.files(node.name))
        if dry_run:
            machines.install_files(self.cluster, node.name, script, [*options, "--dry-run"])
            return
        if node.restarts and node.is_running:
            machines.mark(self.cluster, node.name, [plan.RESTART + name for name in node.restarts])
        machines.install_files(self.cluster, node.name, script, options)
        if node.replaces_keys and (indexes := self.secrets.names_in(rotation.FERNET_KEYS)):
            # The primary key's age tells a rotation since when no node has issued tokens with the key before it.
            os.utime(self.directory / "secrets" / rotation.FERNET_KEYS / max(indexes, key=int))
        machines.unmark(self.cluster, node.name, [plan.PASSWORDS])
        if not node.is_running or any(path.startswith("/etc/systemd/") for path in node.files):
            # An interrupted run may have installed the files of a new node, which then shows no difference.
            services = projects.services_on(self.site, node.name) if node.is_new else node.restarts
            machines.reload_units(self.cluster, node.name, epmd="rabbitmq" in services)

    def _is_joining(self, node: NodePlan) -> bool:
        """Return whether *node* is new, or was once removed and is unknown to the nodes that are running."""
        lists = [plan.corosync_nodes(each.corosync) for each in self.facts.values() if each.runs_pacemaker]
        return node.is_new or (not node.is_running and bool(lists) and all(node.name not in each for each in lists))

    def save_site(self) -> None:
        """Write the secrets, the rendered files and clouds.yaml to the site directory."""
        try:
            output.replace_secrets(self.directory, self.secrets.values)
        except OSError as error:
            raise Problem(f"cannot use {error.filename or self.directory} ({error.strerror})") from None
        output.render_to(self.cluster.topology, self.directory)
        if "keystone" in self.site.services:
            clouds = identity.clouds_yaml(self.site, self.secrets, self.directory)
            write_atomically(self.directory / CLOUDS, clouds.decode(), private=True)

    def save_cib(self) -> None:
        """Record in the site directory that the CIB has been deployed."""
        write_atomically(self.directory / DEPLOYED_CIB, etree.tostring(self.wanted, encoding="unicode"), private=True)

    def is_managed(self, service: str) -> bool:
        """Return whether the topology's CIB has *service*, with any agent."""
        return service in self.site.services and bool(configuration.primitive_of(self.wanted, service))


def _describe(change: Change) -> str:
    shows_values = change.action != REMOVED and change.name and change.values
    return f"{change.label} is {change.action}" + (f": {change.values}" if shows_values else "")


def _is_reissued(name: str, files: Collection[str], rotate: Collection[str]) -> bool:
    """Return whether *name* is a certificate that is about to be replaced, and so need not be valid."""
    has_authority = f"{name.partition('/')[0]}/ca-key.pem" in files
    return rotation.CERTIFICATES in rotate and has_authority and name.endswith(".crt")
