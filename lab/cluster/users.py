"""The accounts that the lab's clients use besides those of a deployment."""

from __future__ import annotations

from quorate.admin.workstation.deploy.services.accounts import add_broker_user, add_hypervisor_user
from quorate.admin.workstation.nodeconfig.rabbitmq import AMQP_USER, hypervisor_login
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lab.cluster.secrets import load_or_generate
from quorate.lab.cluster.under_test import ClusterUnderTest


def ensure_amqp_user(cluster: ClusterUnderTest, node: str) -> bool:
    """Create the AMQP users again if a scenario has lost them, and return whether they were missing."""
    secrets = load_or_generate(cluster.folder)
    was_missing = add_broker_user(cluster, node, AMQP_USER, secrets.amqp_password)
    site = Site(cluster.topology)
    if was_missing and site.manages_brokers:
        add_hypervisor_user(cluster, node, *hypervisor_login(site, Secrets(secrets.files)))
    return was_missing
