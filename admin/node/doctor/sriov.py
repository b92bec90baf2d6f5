"""The check for the SR-IOV capability and the IOMMU that the ``sriov-vfs`` resources of a node need."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node
from quorate.admin.node.doctor.resources import QUORATE, Resource
from quorate.agents.compute.setting import TIMER_SCRIPT
from quorate.agents.compute.sriov_vfs import SriovVfs
from quorate.agents.compute.values import pci_address
from quorate.lib.ocf.dispatch import PREFIX
from quorate.lib.ocf.params import Params
from quorate.lib.rc import OcfError
from quorate.lib.system.sriov import PciDevice


def timer_resources(script: str) -> Iterator[Resource]:
    """Yield the resources in the *script* that ``quorate config render`` writes for a host without Pacemaker."""
    for line in script.replace("\\\n", " ").splitlines():
        if line.lstrip().startswith('"$1" '):
            _, name, agent, *assignments = shlex.split(line)
            yield Resource(
                name, QUORATE + agent, dict(assignment.removeprefix(PREFIX).split("=", 1) for assignment in assignments)
            )


def _inspect(node: Node) -> Iterator[Finding]:
    for resource in (*node.resources, *timer_resources(node.read(TIMER_SCRIPT))):
        if resource.agent != QUORATE + SriovVfs.name:
            continue
        try:
            params = Params(SriovVfs.parameters, resource.parameters)
            device = PciDevice(node.host.files, pci_address(params.text("device")))
        except (OcfError, ValueError) as error:
            yield Finding(resource.id, f"{resource.id}: {error}", "correct the parameter")
            continue
        exists = node.host.files.exists(device.path)
        if resource.optional and not exists:
            continue
        problems = (
            (device.capability_problem(params.number("count")), Severity.ERROR),
            # A missing IOMMU can be only a warning, because the host itself can use virtual functions without an IOMMU.
            (device.iommu_problem() if exists else "", Severity.ERROR if params.flag("vfio") else Severity.WARNING),
        )
        for problem, severity in problems:
            if problem:
                cause, _, fix = problem.partition(": ")
                yield Finding(device.address, f"{resource.id}: {cause}", fix, severity)


SRIOV = Check("sriov", _inspect)
