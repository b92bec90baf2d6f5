"""The check for what the agents would warn of, or refuse, at the next start."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import TIMEOUT, Node, Service
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.rc import OcfError


class _SilentLog(Log):
    def _write(self, level: int, label: str, message: str) -> None:
        """Discard the message, which would describe a start that has not happened."""


def _inspect(node: Node) -> Iterator[Finding]:
    for service in node.services():
        if service.is_ours:
            yield from _validate(node, service)


def _validate(node: Node, service: Service) -> Iterator[Finding]:
    name = service.resource.id
    context = ActionContext(
        node.host, _SilentLog(name, {}), instance=name, action="start", timeout=TIMEOUT, node=node.name
    )
    agent = type(service.agent)(context, service.agent.params)
    try:
        agent.validate()
    except (OcfError, OSError, KeyError) as error:
        # A stopped service may not be set up yet, and may even lack its account. The agent reports this error when
        # Pacemaker starts the service.
        if isinstance(agent, Daemon) and agent.processes.main():
            message = f"{name} is running, but its next start would be refused: {error}"
            yield Finding(name, message, "correct that before the service fails or is restarted", Severity.WARNING)
    for problem, fix in context.advice.items():
        yield Finding(name, f"{name}: {problem}", fix, Severity.WARNING)


AGENTS = Check("agents", _inspect)
