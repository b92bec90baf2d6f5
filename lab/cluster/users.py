"""The accounts that the lab's clients use besides those of a deployment."""

from __future__ import annotations

from quorate.admin.workstation.deploy.services.accounts import add_broker_user
from quorate.admin.workstation.nodeconfig.rabbitmq import AMQP_USER
from quorate.lab.cluster.secrets import load_or_generate
from quorate.lab.cluster.under_test import ClusterUnderTest


def ensure_amqp_user(cluster: ClusterUnderTest, node: str) -> bool:
    """Create the services' AMQP user again if a scenario has lost it, and return whether it was missing."""
    return add_broker_user(cluster, node, AMQP_USER, load_or_generate(cluster.folder).amqp_password)
