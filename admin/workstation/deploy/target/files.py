"""Render the nodes' files, install them, and put the earlier ones back."""

from __future__ import annotations

import secrets
import time
from collections.abc import Mapping, Sequence

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.services import keystone
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site.directory import CLOUDS
from quorate.admin.workstation.nodeconfig import output, power_key
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.render import Rendered, render
from quorate.cib.topology.model import Topology
from quorate.lib.errors import Failed

BACKUP_NOTE = "This also undoes edits by hand. The old files are kept in /var/backups."

_RELOAD_LOGIND = "! systemctl --quiet is-active systemd-logind || systemctl reload-or-restart systemd-logind"
"""The command that makes systemd-logind read its settings. Debian 12 can only restart it, which keeps the sessions."""


def run_installer(session: Session, node: str, files: Sequence[ConfigFile], options: Sequence[str]) -> None:
    """Run install.sh for *files* on *node*. If the script refuses, it has changed nothing, and this raises Failed."""
    argv = ["sh", "-s", "--", "--from-deploy", *options]
    result = session.cluster.exec(node, argv, stdin=install_script(node, files), timeout=300, check=False)
    if result.rc:
        refusal = result.err.strip().rpartition("\n")[2].removeprefix("install.sh: ")
        raise Failed(f"{node}: {refusal[:1000] or f'install.sh exited with code {result.rc}'}")


class NodeFiles:
    """The files that the topology of *session* asks for.

    Attributes:
        rendered: The result of the last :meth:`render`.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._backup = f"/var/backups/quorate-config.{time.strftime('%Y%m%dT%H%M%S')}.{secrets.token_hex(3)}"
        self.rendered = Rendered({}, ())

    def render(self, values: Mapping[str, bytes], topology: Topology | None = None) -> Rendered:
        """Render with the secrets *values*, generate the missing ones, and write nothing. Raises Problem.

        *topology* is for an intermediate stage of the change.
        """
        site_secrets = self._session.use_secrets(values)
        self.rendered = render(topology or self._session.cluster.topology, site_secrets)
        if "keystone" in self._session.site.services:
            site_secrets.password(keystone.ADMIN_PASSWORD)
        return self.rendered

    def of(self, node: str) -> Sequence[ConfigFile]:
        """Return all rendered files of *node*."""
        return self.rendered.files[node]

    def changing(self, node: NodeDiff) -> list[ConfigFile]:
        """Return the rendered files that differ on *node*."""
        return [file for file in self.of(node.name) if (file.key_store or file.path) in node.files]

    def save(self) -> None:
        """Write the secrets and the rendered files to the site directory. Raises Problem."""
        self._session.directory.save_secrets(self._session.secrets.values)
        output.render_to(self._session.cluster.topology, self._session.directory.path)

    def save_clouds(self) -> None:
        """Write clouds.yaml to the site directory, if there is a Keystone. Raises Problem."""
        session = self._session
        if "keystone" in session.site.services:
            clouds = keystone.clouds_yaml(session.site, session.secrets, session.directory.path)
            session.directory.write(CLOUDS, clouds.decode())

    def validate(self, node: NodeDiff, *, before_outage: bool = False) -> None:
        """Raise Failed if *node* would refuse its files, or if a service's checker rejects one. Changes nothing."""
        self._run(node, ["--dry-run", "--before-outage"] if before_outage else ["--dry-run"])

    def install(self, node: NodeDiff) -> None:
        """Install the files of *node*. The pending restarts are recorded first, so an interruption cannot lose them."""
        if node.replaces_keys:
            self._session.directory.touch_primary_fernet_key()
        self._replace(node, f"--backup={self._backup}")
        if markers.PASSWORDS in node.pending:
            markers.remove(self._session.cluster, [node.name], [markers.PASSWORDS])

    def restore(self, node: NodeDiff) -> None:
        """Put back those files of *node* that this run has replaced. Files that it has created stay."""
        self._replace(node, f"--restore={self._backup}")

    def _replace(self, node: NodeDiff, option: str) -> None:
        cluster = self._session.cluster
        if node.is_running:
            markers.add(cluster, [node.name], [markers.RESTART + name for name in node.restarts])
        self._run(node, [option])
        # Also reload systemd-logind after an interrupted run, which may have installed the power key's file without the
        # reload.
        if power_key.PATH in node.files or markers.RUN in node.pending:
            cluster.exec(node.name, ["sh", "-c", _RELOAD_LOGIND])
        # Also act on the marker: an interrupted run may have installed RabbitMQ's files, which then show no difference.
        was_interrupted = markers.RESTART + "rabbitmq" in node.pending
        if not node.is_running or was_interrupted or any(path.startswith("/etc/systemd/") for path in node.files):
            machines.systemctl(cluster, node.name, "daemon-reload")
            services = projects.services_on(self._session.site, node.name) if node.is_new else node.restarts
            if "rabbitmq" in services:
                machines.systemctl(cluster, node.name, "restart", "epmd.socket")

    def _run(self, node: NodeDiff, options: list[str]) -> None:
        if node.replaces_keys or node.is_new:
            options.append("--replace-keys")
        # Replace passwords only during a rotation, or on a joining machine, which may have old passwords. On any other
        # machine, different passwords show that the site directory is outdated.
        if markers.PASSWORDS in node.pending or self._is_joining(node):
            options.append("--replace-passwords")
        # Pass the unchanged files too: an unchanged file can carry the precondition for a changed file, and a newly
        # installed package can have changed any file.
        files = self.of(node.name) if node.is_complete else self.changing(node)
        if files:
            run_installer(self._session, node.name, files, options)

    def _is_joining(self, node: NodeDiff) -> bool:
        """Return whether *node* is new, or was once removed and is unknown to the nodes that are running."""
        nodelists = [self._session.facts[name].corosync.nodes for name in self._session.running]
        was_removed = bool(nodelists) and all(node.name not in nodelist for nodelist in nodelists)
        return node.is_new or (not node.is_running and was_removed)
