"""The lab's containers as Power and Machines, on a mock of the Docker client."""

from __future__ import annotations

from unittest.mock import MagicMock

import docker.errors
import pytest
import requests.exceptions

from quorate.lab import paths
from quorate.lab.cluster.power import OFF, PAUSED, RUNNING
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab
from quorate.lab.faults import helpers
from quorate.lab.layout import read_topology
from quorate.lib.errors import Failed, Unavailable


@pytest.fixture
def client() -> MagicMock:
    return MagicMock()


@pytest.fixture
def lab(client: MagicMock) -> Lab:
    return Lab("unit", read_topology(paths.DEFAULT_TOPOLOGY), client)


def container(name: str, status: str, address: str = "") -> MagicMock:
    attributes = {"State": {"StartedAt": "then"}, "NetworkSettings": {"Networks": {"unit-net": {"IPAddress": address}}}}
    label = engine.ROLE_LABEL if name == "gateway" else engine.NODE_LABEL
    return MagicMock(status=status, labels={label: name}, attrs=attributes)


def refusal(status: int) -> docker.errors.APIError:
    return docker.errors.APIError("", MagicMock(status_code=status), "no")


@pytest.mark.parametrize(("status", "expected"), [("running", RUNNING), ("paused", PAUSED), ("exited", OFF)])
def test_container_status_is_the_power_state(lab: Lab, client: MagicMock, status: str, expected: str) -> None:
    client.containers.get.return_value = container("n1", status)
    assert lab.power.state("n1") == (expected, "then")


def test_missing_container_is_off_and_cannot_be_powered_on(lab: Lab, client: MagicMock) -> None:
    client.containers.get.side_effect = docker.errors.NotFound("")
    assert lab.power.state("n1").status == OFF
    with pytest.raises(Failed, match="does not exist"):
        lab.power.on("n1")


def test_power_off_is_idempotent_but_reports_a_refusal(lab: Lab, client: MagicMock) -> None:
    node = client.containers.get.return_value = container("n1", "exited")
    node.attrs["Image"] = "image"
    node.kill.side_effect = refusal(500)
    client.api.wait.return_value = {"StatusCode": 0}
    lab.power.off("n1")
    node.status = "running"
    with pytest.raises(Failed, match="node n1 cannot be powered off: no"):
        lab.power.off("n1")


def test_lost_engine_is_not_mistaken_for_an_unhealthy_cluster(lab: Lab, client: MagicMock) -> None:
    client.containers.get.side_effect = requests.exceptions.ConnectionError()
    with pytest.raises(Unavailable):
        lab.health_problems()


def test_running_nodes_are_found_without_running_a_command(lab: Lab, client: MagicMock) -> None:
    statuses = {"n2": "paused", "n3": "running"}
    existing = {lab.layout.container(node): container(node, status) for node, status in statuses.items()}

    def get(name: str) -> MagicMock:
        if name not in existing:
            raise docker.errors.NotFound(name)
        return existing[name]

    client.containers.get.side_effect = get
    assert lab.running() == ("n3",)
    assert lab.any_node() == "n3"
    client.api.exec_create.assert_not_called()


@pytest.mark.parametrize(
    ("status", "message"),
    [("exited", "gateway is exited"), ("running", "the fencing gateway does not answer (refused)")],
)
def test_missing_and_misaddressed_containers_are_reported(
    lab: Lab, client: MagicMock, monkeypatch: pytest.MonkeyPatch, status: str, message: str
) -> None:
    monkeypatch.setattr("socket.create_connection", MagicMock(side_effect=OSError("refused")))
    client.containers.list.return_value = [
        container("n1", "running", "172.30.77.11"),
        container("n2", "running"),
        container("gateway", status, "172.30.77.2"),
    ]
    assert lab.require_machines().problems() == (
        "n2 has the address (none) in the lab, not 172.30.77.12",
        "n3 does not exist",
        message,
    )


def test_freeze_is_retried(lab: Lab, client: MagicMock) -> None:
    node = client.containers.get.return_value = container("n1", "running")
    node.pause.side_effect = [refusal(500), None]
    helpers.freeze(lab, "n1")
    node.status = "paused"
    helpers.freeze(lab, "n1")
    assert node.pause.call_count == 2
