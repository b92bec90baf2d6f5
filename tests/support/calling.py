"""Helpers for running agent actions in tests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Action, Command, Parameter
from quorate.lib.ocf.dispatch import perform
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError, Rc
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


class RecordingLog(Log):
    """A log that collects its messages in *lines*."""

    def __init__(self) -> None:
        super().__init__("test", {})
        self.lines: list[str] = []

    def _write(self, level: int, label: str, message: str) -> None:
        self.lines.append(f"{label}: {message}")


class Service(Daemon):
    """A minimal daemon agent for an HTTP service."""

    name = "service"
    shortdesc = "A service"
    longdesc = "A service of the tests"
    parameters = (
        Parameter("binary", default="/usr/bin/served", shortdesc="Program"),
        Parameter("port", "integer", "8080", shortdesc="Port", minimum=1, maximum=65535),
        Parameter("check_timeout", "time", "2s", shortdesc="Health check timeout", minimum=1, maximum=60),
        Parameter("owner", required=True, shortdesc="A required one"),
    )
    actions = (
        Action("start", 20),
        Action("stop", 20),
        Action("monitor", 20, 10, 0),
        Action("notify", 5),
        Action("validate-all", 5),
        Action("meta-data", 5),
    )
    user = "root"
    helpers = ("helperd",)

    def command(self) -> Command:
        return Command([self.params.text("binary"), "--serve"], user=self.user, log="/var/log/served.log")

    def listens_on(self) -> tuple[str, int]:
        return ("127.0.0.1", self.params.number("port"))

    def check_health(self, deadline: Deadline) -> None:
        status = http.request(self.host, self.listens_on(), "/", deadline).status
        if status >= 500:
            raise HealthCheckError(f"answers with HTTP status {status}")


def context(
    host: Host,
    action: str,
    *,
    instance: str = "r1",
    timeout: float = 20,
    probe: bool = False,
    recurring: bool = False,
    depth: int = 0,
    log: Log | None = None,
    node: str = "",
) -> ActionContext:
    return ActionContext(
        host,
        log or RecordingLog(),
        instance=instance,
        action=action,
        timeout=timeout,
        depth=depth,
        probe=probe,
        recurring=recurring,
        node=node,
        node_id=node and "1",
    )


def run_action(
    agent: type[Agent],
    host: Host,
    action: str,
    given: Mapping[str, str] | None = None,
    *,
    instance: str = "r1",
    timeout: float = 20,
    probe: bool = False,
    recurring: bool = False,
    depth: int = 0,
    log: Log | None = None,
    node: str = "",
) -> tuple[Rc, str]:
    """Run an action and return its code and exit reason. Exceptions other than OcfError propagate."""
    called = context(
        host,
        action,
        instance=instance,
        timeout=timeout,
        probe=probe,
        recurring=recurring,
        depth=depth,
        log=log,
        node=node,
    )
    try:
        return perform(agent, called, dict({"owner": "me"} if given is None else given)), ""
    except OcfError as error:
        return error.rc, error.reason
