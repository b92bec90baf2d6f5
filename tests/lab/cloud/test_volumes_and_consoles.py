"""A user attaches and detaches a volume, and opens a console, with only the rendered settings."""

from __future__ import annotations

import base64
import http.client
import os
import socket
import ssl
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any
from urllib.parse import SplitResult, parse_qs, urlsplit

import pytest
from keystoneauth1.adapter import Adapter
from openstack.connection import Connection

from quorate.lab.cluster import catalog, cloud
from quorate.lab.docker.lab import Lab
from quorate.lab.layout import HYPERVISOR

# The first test also creates the lab.
pytestmark = [pytest.mark.stage("cloud"), pytest.mark.timeout(2700)]

TIMEOUT = 180
# The first version that has /attachments.
CINDER_VERSION = {"OpenStack-API-Version": "volume 3.27"}
NOVA_VERSION = {"OpenStack-API-Version": "compute 2.6"}
VNC_GREETING = b"RFB 003.008\n"
BINARY_FRAME = 0x82


@pytest.fixture
def user(lab: Lab) -> Iterator[Connection]:
    with cloud.connection(lab) as connection:
        yield connection


@pytest.fixture
def server(user: Connection) -> Iterator[str]:
    """The id of an active server."""
    compute: Any = user.compute
    created = compute.create_server(
        name="with-devices",
        image_id=user.image.find_image(cloud.IMAGE, ignore_missing=False).id,
        flavor_id=compute.find_flavor(cloud.FLAVOR, ignore_missing=False).id,
        networks=[{"uuid": user.network.find_network(cloud.NETWORK, ignore_missing=False).id}],
    )
    try:
        compute.wait_for_server(created, wait=TIMEOUT)
        yield created.id
    finally:
        compute.delete_server(created)


def api(lab: Lab, user: Connection, kind: str) -> Adapter:
    """Return a client that uses an address, because this host cannot resolve the catalog's aliases."""
    (url,) = (entry.numeric for entry in catalog.entries(lab.topology) if entry.type == kind)
    return Adapter(user.session, endpoint_override=url % {"project_id": user.current_project_id})


def test_nova_attaches_and_detaches_a_volume_and_its_owner_cannot_bypass_nova(
    lab: Lab, user: Connection, server: str
) -> None:
    if "cinder-volume-clone" not in lab.clones():
        pytest.skip("the profile has no Cinder")
    cinder = api(lab, user, "volumev3")
    nova = api(lab, user, "compute")
    volume = cinder.post("/volumes", json={"volume": {"size": 1}}).json()["volume"]["id"]

    def attachments_when(status: str) -> list[dict[str, str]]:
        def problems() -> list[str]:
            found = cinder.get(f"/volumes/{volume}").json()["volume"]["status"]
            assert not found.startswith("error"), found
            return [] if found == status else [f"the volume is {found}, not {status}"]

        lab.wait_for(problems, TIMEOUT)
        return list(cinder.get(f"/volumes/{volume}").json()["volume"]["attachments"])

    assert attachments_when("available") == []
    in_nova = f"/servers/{server}/os-volume_attachments"
    nova.post(in_nova, json={"volumeAttachment": {"volumeId": volume}})
    (attachment,) = attachments_when("in-use")
    assert attachment["server_id"] == server

    # nova-compute sends the same request with the same user's token, and adds its service token (CVE-2023-2088).
    refusal = cinder.delete(f"/attachments/{attachment['attachment_id']}", headers=CINDER_VERSION, raise_exc=False)
    assert refusal.status_code == HTTPStatus.CONFLICT, refusal.text

    nova.delete(f"{in_nova}/{volume}")
    assert attachments_when("available") == []
    cinder.delete(f"/volumes/{volume}")


def connect(lab: Lab, address: str, url: SplitResult) -> http.client.HTTPConnection:
    """Connect to *address*, and verify that its certificate is valid for the host in *url*."""
    assert url.port is not None
    plain = socket.create_connection((address, url.port), timeout=60)
    connection = http.client.HTTPConnection(url.netloc)
    connection.sock = ssl.create_default_context(cafile=lab.ca_file).wrap_socket(plain, server_hostname=url.hostname)
    return connection


def test_a_console_url_leads_to_the_hypervisor_through_each_address(lab: Lab, user: Connection, server: str) -> None:
    request = {"remote_console": {"protocol": "vnc", "type": "novnc"}}
    answer = api(lab, user, "compute").post(f"/servers/{server}/remote-consoles", json=request, headers=NOVA_VERSION)
    url = urlsplit(answer.json()["remote_console"]["url"])
    assert url.scheme == "https"
    resolved = lab.exec(HYPERVISOR, ["getent", "ahostsv4", str(url.hostname)]).out
    addresses = {line.split()[0] for line in resolved.splitlines()}
    assert addresses == set(dict(lab.topology.frontend.addresses).values())

    # As noVNC does in a browser: load the page, and open a WebSocket to the path in the page's query.
    (path,) = parse_qs(url.query)["path"]
    upgrade = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Origin": f"https://{url.netloc}",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        "Sec-WebSocket-Protocol": "binary",
        "Sec-WebSocket-Version": "13",
    }
    for address in sorted(addresses):
        page = connect(lab, address, url)
        page.request("GET", f"{url.path}?{url.query}")
        assert b"noVNC" in page.getresponse().read()
        page.close()

        console = connect(lab, address, url)
        console.request("GET", f"/{path}", headers=upgrade)
        with console.getresponse() as response:
            assert response.status == HTTPStatus.SWITCHING_PROTOCOLS
            frame = bytes([BINARY_FRAME, len(VNC_GREETING)]) + VNC_GREETING
            assert response.fp.read(len(frame)) == frame
        console.close()
