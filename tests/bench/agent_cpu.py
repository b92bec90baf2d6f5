"""Measure the CPU time of the meta-data and monitor actions, relative to starting Python.

Each action runs on a lab node against the real service. It alternates with the baseline command, so that background
load affects both sides of the ratio equally.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from quorate.admin.workstation.progress import Progress
from quorate.agents.registry import AGENTS
from quorate.cib.topology.tls import CA_FILE
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from tests.bench.results import Table
from tests.support.lab import sentinels

PROVIDERS_DIR = "/usr/lib/ocf/resource.d"
BASELINE = ("/usr/bin/python3", "-I", "-S", "-c", "pass")
RUNS = 40
HEARTBEAT_RUNS = 5
META_DATA_LIMIT = 3.0
MONITOR_LIMIT = 2.0
# agents/launcher uses a health lease only if the check level is the string "0". The agent parses "00" as depth 0 too.
IGNORE_LEASE = {"OCF_CHECK_LEVEL": "00"}

_SCRIPT = read_script(__name__, "time_action.py")


@dataclass(frozen=True)
class Cost:
    """Median CPU time of one action, and its median ratio to the baseline.

    *limit* is the highest acceptable ratio, or 0 if there is none.
    """

    action: str
    cpu_ms: float
    baseline_ms: float
    ratio: float
    limit: float

    @property
    def within_limit(self) -> bool:
        return not self.limit or self.ratio <= self.limit


@dataclass(frozen=True)
class _Invocation:
    """One action to measure. *agent* has the form ``PROVIDER/TYPE``."""

    agent: str
    action: str
    env: Mapping[str, str]
    limit: float = 0.0
    expected_rc: int = 0
    runs: int = RUNS
    label_suffix: str = ""


def measure(lab: ClusterUnderTest, progress: Progress) -> list[Cost]:
    """Measure every Quorate agent, and the ocf:heartbeat monitors of the same services, on a healthy lab.

    Raises Failed if an action returns an unexpected exit code.
    """
    node = lab.nodes[0]
    costs = []
    for call in (*_quorate_invocations(lab), *_heartbeat_invocations(lab)):
        label = f"{call.agent} {call.action}{call.label_suffix}"
        argv = [f"{PROVIDERS_DIR}/{call.agent}", call.action]
        work = json.dumps({"baseline": BASELINE, "argv": argv, "env": call.env, "runs": call.runs})
        with progress.step(label):
            result = json.loads(lab.exec(node, ["/usr/bin/python3", "-c", _SCRIPT], stdin=work, timeout=300).out)
        if result["rc"] != call.expected_rc:
            raise Failed(f"node {node}: cannot measure {label}: exit code {result['rc']}, expected {call.expected_rc}")
        costs.append(
            Cost(
                action=label,
                cpu_ms=result["cpu_ms"],
                baseline_ms=result["baseline_ms"],
                ratio=result["ratio"],
                limit=call.limit,
            )
        )
    return costs


def table(costs: Iterable[Cost]) -> Table:
    """Return one row per action."""
    rows = []
    for cost in costs:
        limit = f"{cost.limit:g}" if cost.limit else ""
        rows.append([cost.action, f"{cost.cpu_ms:.1f}", f"{cost.baseline_ms:.1f}", f"{cost.ratio:.2f}", limit])
    headings = ("action", "CPU (ms)", "baseline (ms)", "ratio", "limit")
    return Table(f"CPU time per call, compared with `{' '.join(BASELINE)}`", headings, rows)


def _monitor_environment(lab: ClusterUnderTest, instance: str, parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the environment that Pacemaker passes to a recurring monitor."""
    return {
        "OCF_ROOT": "/usr/lib/ocf",
        "OCF_RA_VERSION_MAJOR": "1",
        "OCF_RA_VERSION_MINOR": "1",
        "OCF_RESOURCE_INSTANCE": instance,
        "OCF_RESKEY_CRM_meta_timeout": "20000",
        "OCF_RESKEY_CRM_meta_interval": "10000",
        "OCF_RESKEY_CRM_meta_on_node": lab.nodes[0],
        **{f"OCF_RESKEY_{name}": value for name, value in parameters.items()},
    }


def _quorate_invocations(lab: ClusterUnderTest) -> Iterator[_Invocation]:
    peers = " ".join(f"{name}={lab.address(name)}" for name in lab.nodes)
    clones = lab.clones()
    for agent in AGENTS:
        needs_peers = any(parameter.fill == "peers" for parameter in agent.parameters)
        given = {"peers": peers} if needs_peers else {}
        if agent.name == "carrier":
            given["addresses"] = " ".join(address for _, address in lab.topology.frontend.addresses)
        env = _monitor_environment(lab, agent.name, given)
        path = f"quorate/{agent.name}"
        clone = f"{agent.name}-clone"
        yield _Invocation(path, "meta-data", env, META_DATA_LIMIT)
        if clone in clones:
            yield _Invocation(path, "monitor", env | IGNORE_LEASE, MONITOR_LIMIT)
            if sentinels.CLONE in clones and clone not in (sentinels.CLONE, "carrier-clone"):
                yield _Invocation(path, "monitor", env, label_suffix=" (health lease)")


def _heartbeat_invocations(lab: ClusterUnderTest) -> Iterator[_Invocation]:
    galera = {
        "wsrep_cluster_address": f"gcomm://{','.join(lab.nodes)}",
        "check_user": "root",
        "pid": "/run/mysqld/mysqld.pid",
        "socket": "/run/mysqld/mysqld.sock",
    }
    scheme = "https" if lab.ca_file else "http"
    apache = {"configfile": "/etc/apache2/apache2.conf", "statusurl": f"{scheme}://127.0.0.1/horizon/auth/login/"}
    clones = lab.clones()
    for clone, agent, parameters, expected_rc in (
        ("rabbitmq-clone", "rabbitmq-cluster", {}, 0),
        ("galera-clone", "galera", galera, 8),  # OCF_RUNNING_PROMOTED
        ("dashboard-clone", "apache", apache, 0),
    ):
        if clone in clones:
            env = _monitor_environment(lab, agent, parameters) | {"CURL_CA_BUNDLE": CA_FILE}
            yield _Invocation(f"heartbeat/{agent}", "monitor", env, expected_rc=expected_rc, runs=HEARTBEAT_RUNS)
