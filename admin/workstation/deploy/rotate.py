"""``quorate rotate``: replace secrets, and change nothing else. No package, CIB or stopped node is ever touched."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from quorate.admin.workstation.deploy import configuration, keys, markers, preflight, rotation
from quorate.admin.workstation.deploy.change import Change
from quorate.admin.workstation.deploy.configuration_files import ConfigurationFiles, run_installer
from quorate.admin.workstation.deploy.keys import FERNET_KEYS
from quorate.admin.workstation.deploy.node_updates import NodeUpdates
from quorate.admin.workstation.deploy.plan import NodePlan, Plan
from quorate.admin.workstation.deploy.rollout import PEER_TIMEOUT, Rollout, restart_outages
from quorate.admin.workstation.deploy.survey import Questions, fingerprint
from quorate.admin.workstation.nodeconfig import openstack
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import Rendered, require_deployable
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem


class Rotation:
    """Replaces the *kinds* of secret, which are among ``rotation.KINDS``.

    :meth:`plan` changes nothing and raises Problem. :meth:`apply` raises Failed at the first node that fails.
    """

    def __init__(self, change: Change, kinds: Collection[str]) -> None:
        self._change = change
        self._kinds = set(kinds)
        self._restarts_services = bool(self._kinds - {FERNET_KEYS})
        self._files = ConfigurationFiles(change)

    def plan(self) -> Plan:
        """Identify the cluster, and return what the new secrets change on it."""
        change = self._change
        require_deployable(change.site)
        if FERNET_KEYS in self._kinds and "keystone" not in change.site.services:
            raise Problem("there are no Fernet keys to rotate: the topology must have keystone")
        with change.progress.step("examining the machines"):
            stored = change.use_secrets(change.directory.secrets()).values
            # Fernet keys need nothing else to be rendered, so not even an expired certificate stops their timer.
            if self._restarts_services:
                self._render_present(stored)
            change.identify(self._questions)
            change.require_deployed(may_be_stopped=() if self._restarts_services else change.cluster.nodes)
            plan, secrets = Plan(()), stored
            if self._restarts_services:
                plan = self._plan_restarts(stored)
                secrets = change.secrets.values
            if FERNET_KEYS in self._kinds:
                plan = replace(plan, rotation=(*self._plan_fernet_keys(secrets), *plan.rotation))
        return plan

    def _render_present(self, stored: Mapping[str, bytes]) -> Rendered:
        """Render what the nodes should have now. Certificates that are about to be replaced may have expired."""
        secrets = dict(stored)
        if rotation.CERTIFICATES in self._kinds and stored:
            rotation.rotate_certificates(secrets)
        return self._files.render(secrets)

    def _questions(self, node: str) -> Questions:
        files = list(self._files.of(node)) if self._restarts_services else []
        if node not in self._keystone_hosts():
            return Questions(files)
        config = self._change.site.services["keystone"].parameters["config"]
        return Questions([*files, *self._fernet_files()], options=[config, f"{config}.d/{openstack.FRAGMENT}"])

    def _keystone_hosts(self) -> list[str]:
        return list(self._change.site.services["keystone"].hosts) if FERNET_KEYS in self._kinds else []

    def _fernet_files(self) -> list[ConfigFile]:
        return list(openstack.key_repository(self._change.site, "fernet_tokens", self._change.secrets))

    def _plan_fernet_keys(self, secrets: Mapping[str, bytes]) -> list[str]:
        change = self._change
        installed = {node: change.facts[node].keys.get(FERNET_KEYS, {}) for node in self._keystone_hosts()}
        if not any(installed.values()):
            raise Problem("no node has Fernet keys, so nothing was changed: run `quorate deploy` first")
        self._require_all_keystones()
        own = keys.repository(secrets, FERNET_KEYS)
        chosen = keys.choose(FERNET_KEYS, own, installed)
        values = keys.with_repository(secrets, FERNET_KEYS, chosen)
        if any(present.get(keys.STAGED) != chosen.get(keys.STAGED) for present in installed.values()):
            # A node without the staged key would reject the tokens of those that have made it their primary.
            description = "Finish the last rotation of the Fernet keys, which has not reached every node."
        else:
            options = [option for node in installed for option in change.facts[node].options.values()]
            ages = change.directory.fernet_key_ages() if own == chosen else {}
            description = rotation.rotate_fernet_keys(values, ages, rotation.token_lifetime(change.site, options))
        change.use_secrets(values)
        return [description, f"Replace {self._fernet_files()[0].key_store} on {', '.join(installed)}."]

    def _require_all_keystones(self) -> None:
        """A Keystone that is left out would reject all tokens after the second rotation."""
        if not self._change.running:
            return
        pacemaker = self._change.pacemaker
        resource = configuration.primitive_of(pacemaker.cib(), "keystone")
        for instance in pacemaker.status().instances:
            if instance.resource == resource and instance.node not in ("", *self._keystone_hosts()):
                raise Problem(
                    f"services.keystone: it also runs on {instance.node}, so nothing was changed. "
                    "Use the topology that was deployed"
                )

    def _plan_restarts(self, stored: Mapping[str, bytes]) -> Plan:
        change = self._change
        if any(markers.RUN in facts.pending for facts in change.facts.values()):
            raise Problem("an earlier change has not finished, so nothing was changed: run `quorate deploy` first")
        preflight.require_managed(change.pacemaker.status(), change.cluster.nodes)
        present, secrets = self._files.rendered, change.secrets.values
        if new := sorted(secrets.keys() - stored.keys()):
            raise _other_difference(f"the topology needs the new secret {new[0]}")
        if renamed := rotation.renamed_certificates(stored, secrets):
            raise Problem(
                f"the topology lacks a name or an address of secrets/{renamed[0]}, so nothing was changed. Use the "
                "current topology. To drop that name, delete the certificates that have it, and run `quorate deploy`"
            )
        descriptions, pending = [], {markers.RUN}
        if rotation.CERTIFICATES in self._kinds:
            descriptions.append(rotation.rotate_certificates(secrets))
        reissued = self._files.render(secrets)
        if rotation.PASSWORDS in self._kinds:
            secrets = change.secrets.values
            descriptions.append(rotation.rotate_passwords(secrets))
            pending |= {markers.PASSWORDS, markers.OLD_ACCOUNTS}
            self._files.render(secrets)
        nodes = tuple(self._plan_node(node, present, reissued, frozenset(pending)) for node in change.cluster.nodes)
        call_each(self._files.rehearse, nodes)
        outages = restart_outages(change.pacemaker, change.site, {name for node in nodes for name in node.restarts})
        return Plan(nodes, rotation=tuple(descriptions), outages=outages)

    def _plan_node(self, node: str, present: Rendered, reissued: Rendered, pending: frozenset[str]) -> NodePlan:
        """*reissued* differs from *present* only in its certificates, and from the new files only in its passwords."""
        installed = self._change.facts[node].files
        changing = []
        for old, between, new in zip(present.files[node], reissued.files[node], self._files.of(node), strict=True):
            is_authority = rotation.CERTIFICATES in self._kinds and new.path.endswith("ca.pem")
            if is_authority and installed.get(new.path) != fingerprint(new):
                raise _other_difference(f"{new.path} on {node} differs from the site's CA")
            if new.content == old.content:
                continue
            has_password = new.content != between.content
            if new.path not in installed or (has_password and installed[new.path] != fingerprint(old)):
                raise _other_difference(f"{new.path} on {node} differs from the topology")
            changing.append(new)
        restarts = frozenset(name for file in changing for name in file.read_by)
        return NodePlan(node, files=tuple(file.path for file in changing), restarts=restarts, pending=pending)

    def apply(self, plan: Plan) -> None:
        """Save the new secrets in the site directory, and then install them on one node at a time."""
        change = self._change
        change.record_revision()
        if self._restarts_services:
            # The markers come first: the next run may replace passwords only if it finds one.
            markers.add(change.cluster, change.cluster.nodes, plan.nodes[0].pending)
            self._files.save()
        else:
            change.directory.save_secrets(change.secrets.values)
        if FERNET_KEYS in self._kinds:
            self._install_fernet_keys()
        if self._restarts_services:
            updates = NodeUpdates(change, self._files)
            # Old and new secrets work side by side, so even a service without a peer needs only its restart.
            updates.rollout = Rollout(change.pacemaker, change.site, keeps_quorum=not plan.outages)
            updates.roll_out(replace(plan, outages={}))
            updates.remove_old_accounts(plan)
            change.pacemaker.clear_failures()
            markers.remove(change.cluster, change.cluster.nodes, [markers.RUN, markers.PASSWORDS])

    def _install_fernet_keys(self) -> None:
        change = self._change
        resource, ready = "", set()
        if change.running:
            resource = configuration.primitive_of(change.pacemaker.cib(), "keystone")
            ready = {row.node for row in change.pacemaker.report().rows if row.resource == resource and not row.verdict}
        for node in reversed(self._keystone_hosts()):
            with change.progress.step(f"replacing the Fernet keys on {node}"):
                change.directory.touch_primary_fernet_key()
                # Backups would pile up for years, and would keep the keys that the rotation is meant to retire.
                run_installer(change, node, self._fernet_files(), ["--replace-keys", "--no-backup"])
                if node in ready:
                    change.pacemaker.wait_node_ready(node, [resource], PEER_TIMEOUT)


def _other_difference(difference: str) -> Problem:
    return Problem(
        f"{difference}, and a rotation applies no other change, so nothing was changed. "
        "Use the topology that was deployed, or run `quorate deploy` first"
    )
