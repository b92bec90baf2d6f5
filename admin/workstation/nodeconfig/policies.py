"""The policy overrides with which nova-compute works without Keystone's role ``admin``.

That role counts in every service, so a captured hypervisor could create users and change any server. nova-compute logs
in only to Placement, Neutron and Cinder, whose default policies do not give the role ``service`` what it needs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.admin.workstation.nodeconfig.templating import render_template

HYPERVISOR_ROLE = "hypervisor"
_ADMIN = f"role:admin or role:{HYPERVISOR_ROLE}"
RULES = {
    # Only Zed has these rules. Since 2023.2, the role `service` suffices.
    "placement": {"system_admin_api": _ADMIN, "system_reader_api": _ADMIN},
    # Nova binds any project's ports, and reads its subnets, floating IPs and provider attributes.
    "neutron": {"context_is_admin": _ADMIN},
    # Nova's periodic tasks have no user's token, and detach any project's volumes.
    "cinder": {
        "context_is_admin": _ADMIN,
        "xena_system_admin_or_project_reader": f"{_ADMIN} or (role:reader and project_id:%(project_id)s)",
        "xena_system_admin_or_project_member": f"{_ADMIN} or (role:member and project_id:%(project_id)s)",
    },
}
"""The overridden rules by project. Each is the default with the hypervisors' role beside ``admin``."""


def files(site: Site, services: Sequence[Deployed]) -> Iterator[ConfigFile]:
    """Yield the overrides for the *services* of one project on one node, if the site has hypervisors."""
    rules = RULES.get(services[0].project)
    if not rules or "nova-conductor" not in site.services:
        return
    content = render_template("policy.yaml", rules=rules)
    names = tuple(service.name for service in services)
    # The operator's policy_dirs replaces oslo.policy's default.
    policy_dir = site.config.options("openstack", services[0].project, "oslo_policy").get("policy_dirs") or "policy.d"
    for directory in sorted({PurePosixPath(service.parameters["config"]).parent for service in services}):
        yield ConfigFile(str(directory / policy_dir / "60-quorate.yaml"), content, read_by=names)
