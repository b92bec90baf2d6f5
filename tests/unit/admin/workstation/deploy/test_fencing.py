"""A deployment prepares the nodes for their fence devices, times each device, and checks the nodes' interfaces."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.nodeconfig import power_key
from quorate.lib.system.host import Result
from tests.support.deploy.sites import build
from tests.support.deploy.workstation import Snapshot, Workstation, described


def answer_after(workstation: Workstation, monkeypatch: pytest.MonkeyPatch, *seconds: float) -> None:
    """Make the fence agent's calls take *seconds*, in turn. The last value stays."""
    remaining = list(seconds)

    def intercept(node: str, words: Sequence[str]) -> Result | None:
        if words[-1] == "fence_ipmilan":
            workstation.machines.state.now += remaining.pop(0) if len(remaining) > 1 else remaining[0]
        return None

    monkeypatch.setattr(preflight, "time", workstation.machines)
    workstation.machines.intercept = intercept


def with_parameters(parameters: str, **sections: str) -> str:
    return described(**sections).replace("username: f", f"username: f, {parameters}")


@pytest.mark.parametrize(
    ("seconds", "topology", "message"),
    [
        (14.1, with_parameters("privlvl: operator"), "a reboot would take about 80 s, but Pacemaker gives up after 60"),
        (14.1, with_parameters("privlvl: operator"), "the parameter 'cipher'"),
        (1, with_parameters("delay: 50"), "about 64 s"),
        (1, with_parameters("power_wait: 27"), "about 64 s"),
        (3, with_parameters("pcmk_reboot_timeout: 20s"), "gives up after 20 s"),
        (3, described(cluster="{options: {stonith-timeout: 20s}}"), "gives up after 20 s"),
        (25, with_parameters("cipher: 3, pcmk_reboot_timeout: 300s"), "operations.monitor.timeout"),
    ],
    ids=["slow", "cipher", "delay", "power_wait", "own timeout", "cluster's timeout", "monitor"],
)
def test_a_device_that_would_time_out_is_not_loaded(
    seconds: float, topology: str, message: str, workstation: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer_after(workstation, monkeypatch, seconds)
    before = workstation.machines.state.cib
    assert message in " ".join(workstation.run("deploy --yes", topology, code=1).split())
    assert workstation.machines.state.cib == before


@pytest.mark.parametrize(("seconds", "timeout"), [((14.1,), "80s"), ((30, 1), "60s")], ids=["always", "once"])
def test_a_slow_device_with_enough_time_is_loaded(
    seconds: tuple[float, ...], timeout: str, workstation: Workstation, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer_after(workstation, monkeypatch, *seconds)
    workstation.run(
        "deploy --yes", with_parameters("cipher: 3", cluster=f"{{options: {{stonith-timeout: {timeout}}}}}")
    )
    assert 'name="cipher"' in workstation.machines.state.cib


def test_the_program_that_an_installed_agent_runs_is_installed(workstation: Workstation) -> None:
    workstation.machines["n2"].packages.remove("ipmitool")
    workstation.run("deploy --yes")
    assert "ipmitool" in workstation.machines["n2"].packages


@pytest.mark.parametrize(
    ("fencing", "ignores_the_key"),
    [
        ("[{name: power, agent: fence_redfish}]", True),
        ("existing", True),
        ("[{name: power, agent: fence_virsh}]", False),
        ("none", False),
    ],
)
def test_the_power_key_is_ignored_where_a_device_may_press_it(fencing: str, ignores_the_key: bool) -> None:
    assert (power_key.PATH in build(fencing=fencing).files["n1"]) == ignores_the_key


def test_a_running_node_gets_the_power_key_without_a_restart_of_its_services(workstation: Workstation) -> None:
    machines = workstation.machines
    del machines["n2"].files[power_key.PATH]
    workstation.run("deploy --yes")
    assert b"\nHandlePowerKey=ignore\n" in machines["n2"].read(power_key.PATH)
    assert sum("reload-or-restart systemd-logind" in words[-1] for words, _ in machines.commands) == 1
    assert machines.events == []


def test_an_interface_that_one_node_lacks_is_refused(unused: Snapshot, tmp_path: Path) -> None:
    workstation = Workstation(tmp_path, unused)
    workstation.machines["n2"].interfaces = ("eth0", "eno2")
    frontend = "{kind: virtual-ip, addresses: {public: {address: 203.0.113.10/28, interface: eth1}}}"
    assert "n2 has no interface eth1" in workstation.refusal("deploy", described(frontend=frontend))


def test_the_survey_finds_only_interfaces_that_exist() -> None:
    argv = shell.command("survey", "interface=lo", "interface=missing0")
    answers = json.loads(subprocess.run(argv, capture_output=True, check=True).stdout)["answers"]
    assert list(map(bool, answers)) == [True, False]
