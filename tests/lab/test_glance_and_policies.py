"""Glance's TLS and the hypervisors' role, with the rendered files and Debian's packages in one container."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

import pytest

from quorate.admin.workstation.nodeconfig.policies import HYPERVISOR_ROLE
from quorate.cib.topology.tls import CA_FILE
from quorate.lab.docker import engine
from quorate.lab.images import layers
from tests.support.lab.release import RELEASE
from tests.support.lab.rendered import install_rendered
from tests.support.lab.sandbox import Sandbox, open_sandbox
from tests.support.waiting import until

pytestmark = [pytest.mark.stage("cloud"), pytest.mark.timeout(600)]

TOPOLOGY = """
nodes: [{name: n1, address: 127.0.0.1}]
fencing: none
services: {glance-api: {}, placement: {}, neutron-api: {}, cinder-api: {}, nova-conductor: {}}
config:
  openstack:
    glance:
      DEFAULT: {workers: 1, image_cache_driver: sqlite, image_cache_dir: /var/lib/glance/image-cache}
      database: {connection: "sqlite:////var/lib/glance/images.sqlite"}
      paste_deploy: {flavor: caching}
"""
"""That flavor needs no Keystone."""
CURL = f"curl -sS --fail --noproxy '*' --max-time 20 --cacert {CA_FILE}"
IMAGES = "https://127.0.0.1:9292/v2/images"

# Prints the rules that a user of the project `service` with the given roles does not pass for another project's object.
REFUSED = """
import importlib, sys
from oslo_config import cfg
from oslo_policy import policy
project, module, *roles = sys.argv[1:]
cfg.CONF([], project=project)
enforcer = policy.Enforcer(cfg.CONF)
enforcer.suppress_deprecation_warnings = True
rules = list(importlib.import_module(module).list_rules())
enforcer.register_defaults(rules)
user = {"roles": roles, "project_id": "service", "tenant_id": "service", "user_id": "hypervisor"}
other = {"project_id": "other", "tenant_id": "other"}
user["is_admin"] = enforcer.enforce("context_is_admin", user, user)
for rule in rules:
    try:
        is_allowed = enforcer.enforce(enforcer.rules[rule.name], other, user)
    except Exception:
        # Neutron looks up the owner of a parent object in its database, if the role alone has not decided.
        is_allowed = False
    if not is_allowed:
        print("refused", rule.name)
"""
NEEDED = {
    "placement": (
        "placement.policies",
        "placement:resource_providers:create placement:resource_providers:list placement:allocations:manage "
        "placement:resource_providers:inventories:update placement:resource_providers:traits:update "
        "placement:resource_providers:aggregates:list placement:allocations:delete placement:traits:update "
        "placement:resource_providers:allocations:list placement:reshaper:reshape",
    ),
    "neutron": (
        "neutron.conf.policies",
        "get_network get_network:provider:physical_network get_subnet get_floatingip get_port update_port "
        "update_port:binding:host_id update_port:binding:profile get_port:binding:vif_details get_segment",
    ),
    "cinder": ("cinder.policies", "volume:get volume:attachment_update volume:attachment_delete"),
}
"""By project: the module with its default rules, and the rules behind nova-compute's requests."""


@pytest.fixture(scope="module")
def node() -> Iterator[Sandbox]:
    client = engine.connect()
    with open_sandbox(client, layers.ensure(client, RELEASE, profile="full")) as sandbox:
        install_rendered(sandbox, TOPOLOGY)
        yield sandbox


def test_glance_receives_and_serves_an_image_only_with_tls(node: Sandbox) -> None:
    rules = ("add_image", "get_image", "modify_image", "upload_image", "download_image", "set_image_location")
    node.sh(f"printf '%s: \"@\"\\n' {' '.join(rules)} > /etc/glance/policy.d/99-anonymous.yaml")
    node.sh("cd /; runuser -u glance -- glance-manage --config-dir /etc/glance/glance-api.conf.d db_sync")
    node.sh("cd /; setsid runuser -u glance /etc/init.d/glance-api systemd-start > /tmp/glance.log 2>&1 &")
    until(lambda: node.run("sh", "-c", f"{CURL} https://127.0.0.1:9292/").rc == 0, 120)
    assert node.run("sh", "-c", f"{CURL} http://127.0.0.1:9292/").rc != 0
    # A client that never begins its handshake must not block the only worker.
    node.sh("setsid socat -T 60 -u TCP:127.0.0.1:9292 /dev/null > /dev/null 2>&1 &")

    image = "11111111-1111-1111-1111-111111111111"
    fields = f'{{"id": "{image}", "disk_format": "raw", "container_format": "bare"}}'
    node.sh(f"{CURL} {IMAGES} -H 'Content-Type: application/json' -d '{fields}'")
    node.sh("head -c 20M /dev/urandom > /tmp/image")
    # From standard input, curl sends chunks, as the OpenStack clients do.
    node.sh(f"{CURL} {IMAGES}/{image}/file -H 'Content-Type: application/octet-stream' -T - < /tmp/image")
    node.sh(f"{CURL} {IMAGES}/{image}/file | cmp - /tmp/image")


def refused(node: Sandbox, project: str, module: str, *roles: str) -> set[str]:
    output = node.sh(f"python3 -c {shlex.quote(REFUSED)} {project} {module} {' '.join(roles)}")
    return {line.removeprefix("refused ") for line in output.splitlines() if line.startswith("refused ")}


@pytest.mark.parametrize("project", NEEDED)
def test_the_hypervisors_roles_pass_the_rules_that_nova_compute_needs(node: Sandbox, project: str) -> None:
    module, names = NEEDED[project]
    needed = set(names.split())
    assert not needed & refused(node, project, module, HYPERVISOR_ROLE, "service")
    assert not needed & refused(node, project, module, "admin", "service")
    assert needed <= refused(node, project, module, "member", "reader")


def test_the_hypervisors_roles_cannot_change_accounts(node: Sandbox) -> None:
    rules = refused(node, "keystone", "keystone.common.policies", HYPERVISOR_ROLE, "service")
    assert {"identity:create_user", "identity:update_user", "identity:create_grant"} <= rules
