"""Run agent actions manually on lab nodes, usually in maintenance mode so that Pacemaker does not react."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from xml.etree import ElementTree

from quorate.admin.node.cleanup import pending_operations
from quorate.agents.registry import BY_NAME
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result

NODE = "n3"


@contextmanager
def maintenance_mode(lab: Lab) -> Iterator[None]:
    """Run the block in maintenance mode with no monitor in progress, then let Pacemaker recover every service."""
    first = lab.nodes[0]
    lab.exec(first, ["crm_attribute", "--name", "maintenance-mode", "--update", "true"])
    try:
        await_idle(lab)
        yield
    finally:
        # Reprobe before the recurring monitors resume. A later refresh would erase a pending monitor, and Pacemaker
        # would wait 90 s for its result.
        lab.exec(first, ["crm_resource", "--refresh"], timeout=60, check=False)
        try:
            lab.settle(180)
        finally:
            lab.exec(first, ["crm_attribute", "--name", "maintenance-mode", "--delete"])
        lab.wait_healthy(240)
        health.wait_serving(lab)


def await_idle(lab: Lab, timeout: float = 150.0) -> None:
    """Wait until pending operations have finished and maintenance mode has cancelled the recurring monitors.

    A DC ignores a cancellation that a previous DC initiated ("Foreign event" in its log). It then blocks for the
    operation's timeout plus cluster-delay (60 s).
    """
    deadline = time.monotonic() + timeout
    while busy := _active_operations(lab.cib()):
        assert time.monotonic() < deadline, (
            f"still pending after {timeout:.0f} s in maintenance mode: {', '.join(busy)}"
        )
        time.sleep(0.5)


def parameters(lab: Lab, name: str) -> dict[str, str]:
    """Return the minimal resource parameters that the agent *name* needs in this lab."""
    # All NDB nodes must use the same parameters. RabbitMQ gets no credentials, because it would then cache its results.
    is_ndb = name.startswith("ndb-")
    params = {
        key: value for item in lab.topology.services if is_ndb and item.name == name for key, value in item.parameters
    }
    for item in lab.topology.services:
        if item.name == name:
            params |= {key: value for key, value in item.parameters if key in ("ca_file", "port", "tls_port")}
    if any(parameter.fill == "peers" for parameter in BY_NAME[name].parameters):
        params["peers"] = " ".join(f"{node}={lab.address(node)}" for node in lab.nodes)
        params |= {parameter.name: "true" for parameter in BY_NAME[name].parameters if parameter.fill == "true"}
    return params


def run_action(
    lab: Lab,
    name: str,
    action: str,
    *,
    depth: int | None = None,
    params: Mapping[str, str] | None = None,
    node: str = NODE,
) -> Result:
    """Run one agent action on *node* with the environment that Pacemaker would set, plus the parameters *params*."""
    env = {
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RESOURCE_INSTANCE": name,
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESKEY_CRM_meta_timeout": str(int(BY_NAME[name].action_timeout(action, depth or 0) * 1000)),
        "OCF_RESKEY_CRM_meta_interval": "10000" if action == "monitor" else "0",
        **({"OCF_CHECK_LEVEL": str(depth)} if depth is not None else {}),
        **{f"OCF_RESKEY_{key}": value for key, value in {**parameters(lab, name), **(params or {})}.items()},
    }
    return lab.exec(node, [f"/usr/lib/ocf/resource.d/quorate/{name}", action], env=env, timeout=320, check=False)


def pid_of(lab: Lab, name: str, node: str = NODE) -> str:
    """Return the pid in the agent's pid file, or an empty string if there is none."""
    return lab.exec(node, ["cut", "-d ", "-f1", f"/run/quorate/{name}.pid"], check=False).out.strip()


def exit_reason(result: Result) -> str:
    """Return the last exit reason that the agent printed, or an empty string."""
    lines = [line for line in result.err.splitlines() if line.startswith("ocf-exit-reason:")]
    return lines[-1].removeprefix("ocf-exit-reason:") if lines else ""


def ocf_tester_command(name: str, parameters: Mapping[str, str]) -> list[str]:
    """Return the ``ocf-tester`` command line. It starts and stops the service several times."""
    # By default ocf-tester passes a timeout of 20 s to every action, regardless of the metadata.
    options = {**parameters, "CRM_meta_timeout": "240000"}
    params = [argument for key, value in options.items() for argument in ("-o", f"{key}={value}")]
    return ["ocf-tester", "-n", name, *params, f"/usr/lib/ocf/resource.d/quorate/{name}"]


def assert_ocf_tester_passes(
    lab: Lab, name: str, timeout: float = 400, params: Mapping[str, str] | None = None
) -> None:
    command = ocf_tester_command(name, {**parameters(lab, name), **(params or {})})
    result = lab.exec(NODE, command, timeout=timeout, check=False)
    assert result.rc == 0, result.out + result.err
    assert "passed all tests" in result.out


def assert_monitor_detects_sigstop(lab: Lab, name: str) -> None:
    """Assert that the monitor fails while the main process is suspended by SIGSTOP, and passes after SIGCONT."""
    pid = pid_of(lab, name)
    assert run_action(lab, name, "monitor").rc == SUCCESS
    lab.exec(NODE, ["kill", "-STOP", pid])
    try:
        started_at = time.monotonic()
        # The sentinel's health lease ends with its next check.
        while (result := run_action(lab, name, "monitor")).rc == SUCCESS and time.monotonic() - started_at < 5:
            time.sleep(0.5)
        assert result.rc == ERR_GENERIC
        assert "suspended by SIGSTOP" in exit_reason(result)
        assert time.monotonic() - started_at < 10
    finally:
        lab.exec(NODE, ["kill", "-CONT", pid])
    assert run_action(lab, name, "monitor").rc == SUCCESS


def _active_operations(cib: str) -> list[str]:
    """Return the pending operations, and the recurring ones that can run again. Fence devices are ignored."""
    root = ElementTree.fromstring(cib)
    resources = [each for each in root.iter("lrm_resource") if each.get("class") != "stonith"]
    names = {each.get("id") for each in resources}
    found = [str(each) for each in pending_operations(root) if each.resource in names]
    for resource in resources:
        calls = {op.get("id", ""): int(op.get("call-id") or 0) for op in resource.iterfind("lrm_rsc_op")}
        last = calls.get(f"{resource.get('id')}_last_0", 0)
        found += [name for name, call in calls.items() if call > last and "_last_" not in name]
    return found
