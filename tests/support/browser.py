"""Open every panel that Horizon offers to a user, in Chromium."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from docker import DockerClient

from quorate.admin.workstation.cluster import File
from quorate.lab.docker import archive
from quorate.lab.images import layers
from tests.support.lab.sandbox import Sandbox

_CRAWLER = Path(__file__).with_name("scripts") / "crawl_horizon.py"


def check_horizon(
    docker_client: DockerClient,
    network: str,
    url: str,
    *,
    user: str,
    password: str,
    dns: str | Sequence[str] | None = None,
    image: str = "",
) -> list[str]:
    """Log in at *url*, which ends in ``/horizon/``, and return the panels on offer, such as ``project/instances``.

    Asserts that the page after the login and each panel load without an error message or a failed request. The
    browser runs in a temporary container on the Docker *network*, with the name servers *dns*, and accepts any
    certificate. The default *image* is Debian 12's ``clients``, which is built if it is missing.
    """
    container = docker_client.containers.run(
        image or layers.ensure_clients(docker_client),
        ["sleep", "infinity"],
        detach=True,
        init=True,
        network_mode=network,
        dns=[dns] if isinstance(dns, str) else list(dns or ()),
        shm_size="256m",
        labels={layers.IMAGE_LABEL: "sandbox"},
    )
    try:
        login = json.dumps({"url": f"{url.rstrip('/')}/", "user": user, "password": password})
        files = [File("/root/crawl.py", _CRAWLER.read_bytes()), File("/root/login", login.encode(), mode=0o600)]
        archive.put_files(container, files, archive.read_accounts(container))
        output = Sandbox(container).sh("timeout 1500 python3 /root/crawl.py </root/login")
    finally:
        container.remove(force=True, v=True)
    report = json.loads(output.splitlines()[-1])
    assert not report["errors"], "\n".join([f"Horizon fails for {user}:", *report["errors"]])
    return report["panels"]
