"""Which packages a fence agent needs."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.deploy.nodes.fence_packages import fence_packages, fence_tools


@pytest.mark.parametrize(
    ("agent", "release", "packages"),
    [
        ("fence_idrac", 12, ["fence-agents", "ipmitool"]),
        ("fence_idrac", 13, ["fence-agents-ipmilan", "ipmitool"]),
        ("fence_vmware_rest", 13, ["fence-agents-vmware-rest"]),
        ("fence_xvm", 12, ["fence-virt"]),
        ("fence_of_our_own", 13, []),
    ],
)
def test_only_the_named_agent_is_installed(agent: str, release: int, packages: list[str]) -> None:
    assert fence_packages([agent], f"debian {release}") + fence_tools([agent]) == packages
