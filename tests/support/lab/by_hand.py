"""Agents called by hand on a lab's nodes, in maintenance mode, so that Pacemaker does not take part."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from quorate.agents.registry import BY_NAME
from quorate.lab.cluster import health
from quorate.lab.cluster.crm_mon import pending_operations
from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.exec import ExecResult
from quorate.lib.rc import ERR_GENERIC, SUCCESS

NODE = "n3"


@contextmanager
def maintained(lab: Lab) -> Iterator[None]:
    """The lab in maintenance mode, with no monitor under way; afterwards every service is made to run again, by
    Pacemaker."""
    first = lab.nodes[0]
    lab.exec(first, ["crm_attribute", "--name", "maintenance-mode", "--update", "true"])
    try:
        await_rest(lab)
        yield
    finally:
        # Pacemaker looks at what is really there instead of believing what it knew. That is done before its monitors
        # begin again: it would wait a minute and a half for one that it forgets.
        lab.exec(first, ["crm_resource", "--refresh"], timeout=60, check=False)
        lab.settle()
        lab.exec(first, ["crm_attribute", "--name", "maintenance-mode", "--delete"])
        lab.wait_healthy(240)
        health.wait_serving(lab)


def await_rest(lab: Lab, patience: float = 150.0) -> None:
    """Until the last operation of Pacemaker has ended and its monitors are cancelled, as maintenance mode does.

    A DC that hears of a cancellation which another one had begun ("Foreign event" in its log) takes no note of it, and
    stands still until the operation's timeout and cluster-delay (60 s) are over.
    """
    until = time.monotonic() + patience
    while busy := pending_operations(lab.cib()):
        assert time.monotonic() < until, f"still under way after {patience:.0f} s of maintenance: {', '.join(busy)}"
        time.sleep(0.5)


def parameters(lab: Lab, name: str) -> dict[str, str]:
    """What the CIB gives the agent, so far as it cannot do without."""
    # The nodes of a MySQL Cluster must agree on all of them. With its login RabbitMQ's agent remembers its judgements.
    own = name.startswith("ndb-")
    given = {key: value for one in lab.topology.services if own and one.name == name for key, value in one.parameters}
    if any(parameter.fill == "peers" for parameter in BY_NAME[name].parameters):
        given["peers"] = " ".join(f"{node}={lab.address(node)}" for node in lab.nodes)
    return given


def act(
    lab: Lab,
    name: str,
    action: str,
    *,
    depth: int | None = None,
    given: Mapping[str, str] | None = None,
    node: str = NODE,
) -> ExecResult:
    """One action of the agent that is installed on *node*, called as Pacemaker does."""
    env = {
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RESOURCE_INSTANCE": name,
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESKEY_CRM_meta_timeout": str(int(BY_NAME[name].action_timeout(action, depth or 0) * 1000)),
        "OCF_RESKEY_CRM_meta_interval": "10000" if action == "monitor" else "0",
        **({"OCF_CHECK_LEVEL": str(depth)} if depth is not None else {}),
        **{f"OCF_RESKEY_{key}": value for key, value in {**parameters(lab, name), **(given or {})}.items()},
    }
    return lab.exec(node, [f"/usr/lib/ocf/resource.d/quorate/{name}", action], env=env, timeout=320, check=False)


def pid_of(lab: Lab, name: str, node: str = NODE) -> str:
    """The main process of a service, by the agent's record; empty if there is none."""
    return lab.exec(node, ["cut", "-d ", "-f1", f"/run/quorate/{name}.pid"], check=False).out.strip()


def reason(result: ExecResult) -> str:
    """What Pacemaker would show."""
    lines = [line for line in result.err.splitlines() if line.startswith("ocf-exit-reason:")]
    return lines[-1].removeprefix("ocf-exit-reason:") if lines else ""


def tester(name: str, parameters: Mapping[str, str]) -> list[str]:
    """The call of the known test of agents, which starts and stops the service several times."""
    # ocf-tester claims 20 s for every action, whatever the agent advises.
    options = {**parameters, "CRM_meta_timeout": "240000"}
    given = [word for key, value in options.items() for word in ("-o", f"{key}={value}")]
    return ["ocf-tester", "-n", name, *given, f"/usr/lib/ocf/resource.d/quorate/{name}"]


def pass_the_tester(lab: Lab, name: str, patience: float = 400) -> None:
    result = lab.exec(NODE, tester(name, parameters(lab, name)), timeout=patience, check=False)
    assert result.rc == 0, result.out + result.err
    assert "passed all tests" in result.out


def fails_while_held(lab: Lab, name: str) -> None:
    """A service whose process is held by a signal has failed, however open its sockets are."""
    pid = pid_of(lab, name)
    assert act(lab, name, "monitor").rc == SUCCESS
    lab.exec(NODE, ["kill", "-STOP", pid])
    try:
        begun = time.monotonic()
        # For four seconds a sentinel's word counts that it was well a moment ago.
        while (result := act(lab, name, "monitor")).rc == SUCCESS and time.monotonic() - begun < 5:
            time.sleep(0.5)
        assert result.rc == ERR_GENERIC
        assert "suspended by SIGSTOP" in reason(result)
        assert time.monotonic() - begun < 10
    finally:
        lab.exec(NODE, ["kill", "-CONT", pid])
    assert act(lab, name, "monitor").rc == SUCCESS
