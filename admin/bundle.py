"""Collect logs and cluster state into a directory or tar archive, with secrets redacted."""

from __future__ import annotations

import re
import shutil
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.layout import GATEWAY
from quorate.lab.logs import files
from quorate.lab.logs.events import PACEMAKER
from quorate.lab.paths import is_safe_path
from quorate.lab.progress import Progress
from quorate.lib.errors import Failed, Problem
from quorate.lib.redact import REDACTED, redact

_JOURNAL = "journalctl --quiet --merge --no-pager --output=short-iso-precise"
COMMANDS = {
    "crm_mon.txt": "crm_mon -1 --inactive --show-detail --failcounts --operations",
    "cib.xml": "cibadmin --query",
    "corosync-quorumtool.txt": "corosync-quorumtool -s",
    "corosync-cfgtool.txt": "corosync-cfgtool -s",
    "stonith-history.txt": "stonith_admin --history='*' --verbose",
    "processes.txt": "ps axo pid,ppid,stat,lstart,rss,pcpu,user:12,comm",
    "sockets.txt": "ss -tanp",
    "iptables.txt": "iptables -S",
    "grastate.txt": "cat /var/lib/mysql/grastate.dat",
    "journal.log": _JOURNAL,
    "units.txt": "systemctl list-units --type=service --all",
    "packages.txt": "dpkg-query -W",
}
"""Commands to run on each node, by output file. Service configuration is omitted because it contains passwords."""

LOGS = (
    "/var/log/pacemaker",
    "/var/log/corosync",
    "/var/log/rabbitmq",
    "/var/log/mysql",
    *sorted({f"/var/log/{agent.project}" for agent in SERVICE_AGENTS if issubclass(agent, (ApiService, RpcService))}),
    "/var/log/apache2",
    "/var/log/quorate",
)

RUN_COMMANDS = ("crm_mon.txt", "corosync-quorumtool.txt", "stonith-history.txt", "processes.txt", "iptables.txt")
"""The subset of :data:`COMMANDS` that is collected after each chaos run."""

REMOVED = REDACTED.encode()
_COMMAND_TIMEOUT = 20.0

# Matches the lines in which Pacemaker and the agents log the start and result of a resource action.
_ACTION = re.compile(
    r"\S+ +\d+ [\d:.]+ (?:\S+ pacemaker-(?:execd|controld) .*(?:local execution|Result of|executing - |log_finished)"
    r"|[\w-]+\([\w:-]+\)\[\d+\])"
)


def collect(cluster: ClusterUnderTest, target: Path, progress: Progress | None = None) -> Path:
    """Collect into *target*: an archive if it ends in ``.tar``, ``.tar.gz`` or ``.tgz``, otherwise a new directory.

    For an unreachable node, the error is saved instead of the output. Raises Problem if *target* exists or cannot be
    written.
    """
    progress = progress or Progress()
    if target.exists() and (target.is_file() or any(target.iterdir())):
        raise Problem(f"{target} exists already: choose another output path")
    packed = target.name.endswith((".tar", ".tar.gz", ".tgz"))
    secrets = [secret.encode() for secret in cluster.secrets.values()]
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-collect-") as folder:
            root = Path(folder) / f"quorate-{cluster.name}"
            for node in cluster.nodes:
                with progress.step(f"collecting from {node}"):
                    _collect_node(cluster, node, root / node)
            if cluster.machines:
                (root / "gateway.log").write_text(cluster.machines.console(GATEWAY), encoding="utf-8")
            clean(root, secrets)
            target.parent.mkdir(parents=True, exist_ok=True)
            if packed:
                with tarfile.open(target, "w" if target.suffix == ".tar" else "w:gz") as archive:
                    archive.add(root, root.name)
            else:
                shutil.copytree(root, target, dirs_exist_ok=True)
    except OSError as error:
        raise Problem(f"cannot write {target}: {error.strerror or error}") from error
    return target


def mask(content: bytes, secrets: Iterable[bytes] = ()) -> bytes:
    """Redact the given *secrets* (if at least 8 bytes long) and anything that looks like a secret."""
    for secret in secrets:
        if len(secret) >= 8:
            content = content.replace(secret, REMOVED)
    return redact(content.decode("utf-8", "surrogateescape")).encode("utf-8", "surrogateescape")


def clean(root: Path, secrets: Iterable[bytes]) -> int:
    """Apply :func:`mask` to every file below *root* in place, and return the number of files changed."""
    changed = 0
    known = list(secrets)
    for path in root.rglob("*"):
        if path.is_file() and not path.is_symlink():
            before = path.read_bytes()
            content = mask(before, known)
            if content != before:
                path.write_bytes(content)
                changed += 1
    return changed


def _collect_node(cluster: ClusterUnderTest, node: str, folder: Path) -> None:
    folder.mkdir(parents=True)
    if cluster.machines:
        (folder / "boot.log").write_text(cluster.machines.console(node), encoding="utf-8")
    for name, command in COMMANDS.items():
        (folder / name).write_text(_command_output(cluster, node, command), encoding="utf-8")
    for path in LOGS:
        try:
            for name, content in files.download(cluster, node, path):
                _write_below(folder / "log", name.removeprefix("/var/log/"), content)
        except Failed as failure:
            (folder / f"{Path(path).name}.missing").write_text(f"{failure}\n", encoding="utf-8")


def _write_below(folder: Path, name: str, content: bytes) -> None:
    """Write a file whose *name* a node supplied, unless the name leads out of *folder*."""
    if is_safe_path(name):
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def _command_output(cluster: ClusterUnderTest, node: str, command: str) -> str:
    try:
        return cluster.exec(node, ["sh", "-c", f"{command} 2>&1"], timeout=_COMMAND_TIMEOUT, check=False).out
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


# -- one run ---------------------------------------------------------------------------------------------------------


def log_offsets(cluster: ClusterUnderTest) -> dict[str, dict[str, int]]:
    """Return the current size in bytes of every log, by node and path."""
    with ThreadPoolExecutor(len(cluster.nodes)) as pool:
        return dict(
            zip(cluster.nodes, pool.map(lambda node: files.sizes(cluster, node, LOGS), cluster.nodes), strict=True)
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
    secrets = [secret.encode() for secret in cluster.secrets.values()]
    texts = {
        path.removeprefix("/var/log/"): text for path, text in files.read(cluster, node, LOGS, offsets).items() if text
    }
    pacemaker = texts.get(PACEMAKER.removeprefix("/var/log/"), "")
    texts["actions.log"] = "".join(f"{line}\n" for line in pacemaker.splitlines() if _ACTION.match(line))
    texts |= _node_state(cluster, node)
    if cluster.has_systemd:
        texts["journal.log"] = _command_output(cluster, node, f"{_JOURNAL} --since=@{int(since)}")
    if cluster.machines:
        texts["boot.log"] = cluster.machines.console(node, since=since)
    for name, text in texts.items():
        if text:
            _write_below(folder, name, mask(text.encode(), secrets))
