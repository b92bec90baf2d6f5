"""Save the redacted logs that the nodes have written during one chaos run."""

from __future__ import annotations

import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorate.admin.workstation.bundle import COMMANDS, JOURNAL, LOGS, command_output, mask, write_below
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.logs import files
from quorate.lab.logs.events import PACEMAKER
from quorate.lib.errors import Failed

RUN_COMMANDS = ("crm_mon.txt", "corosync-quorumtool.txt", "stonith-history.txt", "processes.txt", "iptables.txt")
"""The subset of the support bundle's commands that is collected after each chaos run."""

# Matches the lines in which Pacemaker and the agents log the start and result of a resource action.
_ACTION = re.compile(
    r"\S+ +\d+ [\d:.]+ (?:\S+ pacemaker-(?:execd|controld) .*(?:local execution|Result of|executing - |log_finished)"
    r"|[\w-]+\([\w:-]+\)\[\d+\])"
)


def _log_paths(cluster: ClusterUnderTest) -> tuple[str, ...]:
    declared = (f"/var/log/{service.agent.project}" for service in cluster.topology.declared)
    return tuple(dict.fromkeys((*LOGS, *declared)))


def log_offsets(cluster: ClusterUnderTest) -> dict[str, dict[str, int]]:
    """Return the current size in bytes of every log, by node and path."""
    paths = _log_paths(cluster)
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        return dict(
            zip(cluster.nodes, pool.map(lambda node: files.sizes(cluster, node, paths), cluster.nodes), strict=True)
        )


def collect_run(
    cluster: ClusterUnderTest, folder: Path, offsets: Mapping[str, Mapping[str, int]], since: float
) -> list[str]:
    """Write the redacted logs of one run to ``logs/NODE`` in *folder*, and return an error for each failed node.

    *offsets* is the result of :func:`log_offsets` at Unix time *since*. Each node also gets its current state and
    ``actions.log``, an extract of the resource actions. Empty files are skipped. Takes 1-2 s for three nodes.
    """

    def collect_node(node: str) -> list[str]:
        try:
            _collect_since(cluster, node, folder / "logs" / node, offsets.get(node, {}), since)
        except Exception as error:  # whatever the error, still collect from the other nodes
            return [f"the logs of {node} could not be collected: {str(error)[:300] or type(error).__name__}"]
        return []

    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        return [message for errors in pool.map(collect_node, cluster.nodes) for message in errors]


def _collect_since(
    cluster: ClusterUnderTest, node: str, folder: Path, offsets: Mapping[str, int], since: float
) -> None:
    secrets = cluster.secrets.values()
    logs = files.read(cluster, node, _log_paths(cluster), offsets)
    texts = {path.removeprefix("/var/log/"): text for path, text in logs.items() if text}
    pacemaker = texts.get(PACEMAKER.removeprefix("/var/log/"), "")
    texts["actions.log"] = "".join(f"{line}\n" for line in pacemaker.splitlines() if _ACTION.match(line))
    texts |= _node_state(cluster, node)
    if cluster.has_systemd:
        texts["journal.log"] = _command_output(
            cluster, node, f"{JOURNAL} --since=@{int(since + cluster.clock(node)[0])}"
        )
    if cluster.machines:
        texts["boot.log"] = cluster.machines.console(node, since=since)
    for name, text in texts.items():
        if text:
            write_below(folder, name, mask(text, secrets))


def _command_output(cluster: ClusterUnderTest, node: str, command: str) -> str:
    try:
        return command_output(cluster.remote, node, command)
    except Failed as failure:
        return f"(not available: {failure})\n"


def _node_state(cluster: ClusterUnderTest, node: str) -> dict[str, str]:
    """Return the output of :data:`RUN_COMMANDS` by file name. Uses one exec, which costs more than most commands."""
    mark = "=== quorate: "
    script = "; ".join(f"echo '{mark}{name}'; {COMMANDS[name]} 2>&1" for name in RUN_COMMANDS)
    output = _command_output(cluster, node, f"{{ {script}; }}")
    if mark not in output:
        return {"state.txt": output}
    parts = (part.partition("\n") for part in output.split(mark) if part)
    return {name: text for name, _, text in parts}
