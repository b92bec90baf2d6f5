"""Keystone's users and catalog, and the ``clouds.yaml`` with which an operator reaches them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import SplitResult, urlsplit

import yaml

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import projects, shell
from quorate.admin.workstation.nodeconfig import openstack, policies
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Location, Site
from quorate.cib.topology.model import Node
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.addresses import bracketed
from quorate.lib.untrusted import printable

ADMIN_PASSWORD = "admin-password"
"""The name of the secret with the password of Keystone's user ``admin``."""
MOVE = "change the {} endpoint {} to {}"
"""How scripts/keystone_admin.py reports an endpoint's interface, old URL and new URL."""
WRONG_PASSWORD = 3
"""The exit code of scripts/keystone_admin.py if Keystone refuses the administrator's login."""


class User(NamedTuple):
    """A Keystone user with its *roles* in one *project*."""

    name: str
    password: str
    project: str
    roles: Sequence[str]


class Keystone:
    """The Keystone of *site*, reached from a node of *cluster*. The methods raise Failed if it does not answer."""

    def __init__(self, cluster: Cluster, site: Site, secrets: Secrets) -> None:
        self._cluster = cluster
        self._site = site
        self._secrets = secrets

    def service_users(self) -> list[User]:
        """Return the users with which the services and the hypervisors log in."""
        users = []
        for project in self._projects():
            name, password = openstack.service_login(self._secrets, project)
            role = policies.HYPERVISOR_ROLE if project == openstack.HYPERVISOR_ACCOUNT else "admin"
            users.append(User(name, password, "service", (role, "service")))
        return users

    def _projects(self) -> list[str]:
        names = {service.project for service in self._site.services.values()} - {"", "keystone"}
        if "nova-conductor" in self._site.services:
            names.add(openstack.HYPERVISOR_ACCOUNT)
        return sorted(names)

    def add_users(self, users: Sequence[User]) -> None:
        """Create those of *users*, their projects and their roles that are missing."""
        self._run(applies=True, users=[user._asdict() for user in users])

    def register(self, *, applies: bool, may_bypass: bool = False) -> list[str]:
        """Compare Keystone's users and endpoints with the topology, and return the necessary changes as text.

        With *applies*, also make the changes. With *may_bypass*, ask Keystone's instances directly if the front end is
        not yet where the topology puts it.
        """
        services = [
            {
                "name": self._site.services[name].project,
                "kind": self._site.services[name].agent.catalog_type,
                "urls": urls,
            }
            for name, urls in projects.catalog(self._site).items()
        ]
        users = [user._asdict() for user in self.service_users()]
        run = partial(self._run, applies=applies, users=users, services=services)
        try:
            return run()
        except Failed:
            for instance in self._instances() if may_bypass else ():
                with suppress(Failed):
                    return run(instance)
            raise

    def disable_old_users(self) -> None:
        """Disable the services' users from before the last rotation of their passwords."""
        rotated = [project for project in self._projects() if project not in openstack.TRUSTEES]
        self._run(applies=True, disable=[name for account in rotated for name in self._secrets.old_accounts(account)])

    def use_endpoints(self, services: Sequence[str]) -> list[str]:
        """Log in, send a request through each registered endpoint of *services*, and return those URLs."""
        agents = [service.agent for name, service in self._site.services.items() if name in services]
        requests = {agent.catalog_type: projects.endpoint_request(agent) for agent in agents}
        return self._run(requests={kind: path for kind, path in requests.items() if path})

    def use_dashboard(self) -> None:
        """Log in to Horizon as ``admin`` at its users' URL, and load the page that follows.

        A site with single sign-on has no login form, and says so with another ``probe_path``. Nothing is done then.
        """
        dashboard = self._site.services["dashboard"]
        if not dashboard.parameters["probe_path"].endswith("/auth/login/"):
            return
        location = self._site.external_endpoint(dashboard)
        request = {
            "url": location.url,
            "ca_file": location.ca_file or projects.ca_file(self._site),
            "password": self._secrets.password(ADMIN_PASSWORD),
        }
        node = (*self._nodes(), self._site.topology.nodes[0])[0].name
        argv = shell.python_command("horizon_login")
        result = self._cluster.exec(node, argv, stdin=json.dumps(request), timeout=300, check=False)
        if result.rc:
            raise Failed(f"{node}: {result.last_line()}; see /var/log/apache2/error.log on the dashboard's nodes")

    def _nodes(self) -> list[Node]:
        hosts = self._site.services["keystone"].hosts
        return [node for node in self._site.topology.nodes if node.name in hosts and node.name in self._cluster.nodes]

    def _instances(self) -> Iterator[tuple[Node, Location]]:
        """Yield each node with the location of its own Keystone.

        That Keystone still has its old protocol, HTTP or HTTPS, until TLS has been switched.

        The password stays on that node, so trying plain HTTP does not reveal it.
        """
        for node in self._nodes():
            wanted = self._site.services["keystone"].location(bracketed(node.address))
            yield node, wanted
            yield node, Location(wanted.server) if wanted.tls else Location(wanted.server, tls=True, ca_file=CA_FILE)

    def _run(self, instance: tuple[Node, Location] | None = None, **request: Any) -> list[str]:
        """Run keystone_admin.py with *request*, against the front end or directly against one Keystone *instance*."""
        first = (*self._nodes(), self._site.topology.nodes[0])[0]
        node, location = instance or (first, self._site.endpoint(self._site.services["keystone"], first))
        request |= {
            "url": f"{location.url}/v3",
            "ca_file": location.ca_file if instance else projects.ca_file(self._site),
            "password": self._secrets.password(ADMIN_PASSWORD),
            "region": projects.REGION,
        }
        argv = shell.python_command("keystone_admin")
        result = self._cluster.exec(node.name, argv, stdin=json.dumps(request), timeout=300, check=False)
        if result.rc == WRONG_PASSWORD:
            raise Problem(
                f"Keystone refuses the user admin: put its password into secrets/{ADMIN_PASSWORD} of the site"
            )
        if result.rc:
            raise Failed(f"{node.name}: {result.last_line()}")
        return [printable(line) for line in shell.decode(node.name, result.out, list[str])]


def moved_endpoints(changes: Sequence[str], interface: str) -> list[tuple[SplitResult, SplitResult]]:
    """Return the old and the new URL of each moved endpoint of *interface*.

    *changes* is the result of :meth:`Keystone.register`.
    """
    pattern = MOVE.format(interface, r"(\S+)", r"(\S+)")
    matches = filter(None, (re.fullmatch(pattern, change) for change in changes))
    try:
        return [(urlsplit(move[1]), urlsplit(move[2])) for move in matches]
    except ValueError as error:
        raise Problem(f"Keystone's catalog has an invalid {interface} endpoint ({error}); correct it first") from None


def catalog_details(changes: Sequence[str]) -> list[str]:
    """Return a line of a plan for each of the *changes* from :meth:`Keystone.register`."""
    return [f"In Keystone, {change}." for change in changes]


def clouds_yaml(site: Site, secrets: Secrets, directory: Path) -> bytes:
    """Return a ``clouds.yaml`` with the cloud ``admin`` and its password, for the site in *directory*."""
    auth = {
        "auth_url": projects.catalog(site)["keystone"]["public"],
        "username": "admin",
        "password": secrets.password(ADMIN_PASSWORD),
        "project_name": "admin",
        "user_domain_id": "default",
        "project_domain_id": "default",
    }
    cloud: dict[str, Any] = {"auth": auth, "region_name": projects.REGION}
    if site.tls_everywhere and not site.frontend.certificate:
        cloud["cacert"] = str(directory.absolute() / "secrets/service-tls/ca.pem")
    return yaml.safe_dump({"clouds": {"admin": cloud}}).encode()
