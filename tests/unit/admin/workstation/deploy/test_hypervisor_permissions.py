"""The guide for operators without ``quorate deploy`` gives a hypervisor the same permissions in RabbitMQ."""

from __future__ import annotations

import re
import subprocess

from quorate.admin.workstation.nodeconfig import rabbitmq
from quorate.lab import paths

PRINT_ARGUMENTS = 'rabbitmqctl() { printf "%s\\n" "$*"; }'


def test_the_guide_has_the_permissions_that_deploy_sets() -> None:
    guide = (paths.PROJECT / "docs/guides/compute.md").read_text()
    (commands,) = (block for block in re.findall(r"```sh\n(.*?)```", guide, re.DOTALL) if "set_permissions" in block)
    calls = subprocess.check_output(["sh", "-ec", f"{PRINT_ARGUMENTS}\n{commands}"], text=True).splitlines()
    user = f"--vhost / {rabbitmq.HYPERVISOR_USER}"
    expected = [
        f"set_topic_permissions {user} {exchange} .* {rabbitmq.HYPERVISOR_SUBSCRIBES}"
        for exchange in rabbitmq.SHARED_EXCHANGES
    ]
    declares = rabbitmq.HYPERVISOR_DECLARES
    assert calls == [*expected, f"set_permissions {user} {declares} {declares} {rabbitmq.HYPERVISOR_CONSUMES}"]
