"""The doctor, the import and the drill recognise a service under another agent in the same way."""

from __future__ import annotations

import pytest

from quorate.agents.equivalents import service_of_type


@pytest.mark.parametrize(
    ("resource_type", "service"),
    [
        ("mariadb.service", "galera"),
        ("rabbitmq-server-ha", "rabbitmq"),
        ("openstack-nova-api", "nova-api"),
        ("placement-api", "placement"),
        ("httpd", "dashboard"),
        # Redis has a daemon of this name.
        ("sentinel", ""),
    ],
)
def test_service_of_type(resource_type: str, service: str) -> None:
    assert service_of_type(resource_type) == service
