"""Collect logs and cluster state into a directory or tar archive, with secrets redacted."""

from __future__ import annotations

import re
import shutil
import tarfile
import tempfile
from collections.abc import Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from quorate.agents.openstack.oslo_service import OsloService
from quorate.agents.registry import SERVICE_AGENTS
from quorate.lab.docker.archive import is_safe_path, regular_files
from quorate.lab.docker.lab import Lab
from quorate.lab.logs import files
from quorate.lab.logs.events import PACEMAKER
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
    *sorted({f"/var/log/{agent.project}" for agent in SERVICE_AGENTS if issubclass(agent, OsloService)}),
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


def collect(lab: Lab, target: Path, progress: Progress | None = None) -> Path:
    """Collect into *target*: an archive if it ends in ``.tar``, ``.tar.gz`` or ``.tgz``, otherwise a new directory.

    For an unreachable node, the error is saved instead of the output. Raises Problem if *target* exists or cannot be
    written.
    """
    progress = progress or Progress()
    if target.exists() and (target.is_file() or any(target.iterdir())):
        raise Problem(f"{target} exists already: choose another output path")
    packed = target.name.endswith((".tar", ".tar.gz", ".tgz"))
    secrets = [secret.encode() for secret in lab.secrets.values()]
    try:
        with tempfile.TemporaryDirectory(prefix="quorate-collect-") as folder:
            root = Path(folder) / f"quorate-{lab.name}"
            for node in lab.nodes:
                with progress.step(f"collecting from {node}"):
                    _collect_node(lab, node, root / node)
            _collect_gateway(lab, root)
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


def _collect_node(lab: Lab, node: str, folder: Path) -> None:
    folder.mkdir(parents=True)
    (folder / "boot.log").write_bytes(lab.container(node).logs(timestamps=True))
    for name, command in COMMANDS.items():
        (folder / name).write_text(_command_output(lab, node, command), encoding="utf-8")
    for path in LOGS:
        try:
            stream, _ = lab.container(node).get_archive(path)
        except Exception as error:  # Docker raises many types, e.g. for a missing file or container
            (folder / f"{Path(path).name}.missing").write_text(f"{error}\n", encoding="utf-8")
            continue
        for name, content in regular_files(stream):
            # Compressed logs cannot be redacted.
            if not name.endswith((".gz", ".xz")):
                _write_below(folder / "log", name, content)


def _write_below(folder: Path, name: str, content: bytes) -> None:
    """Write a file whose *name* a node supplied, unless the name leads out of *folder*."""
    if is_safe_path(name):
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


def _command_output(lab: Lab, node: str, command: str) -> str:
    try:
        return lab.exec(node, ["sh", "-c", f"{command} 2>&1"], timeout=_COMMAND_TIMEOUT, check=False).out
    except Failed as failure:
        return f"(not available: {failure})\n"


def _node_state(lab: Lab, node: str) -> dict[str, str]:
    """Return the output of :data:`RUN_COMMANDS` by file name. Uses one exec, which costs more than most commands."""
    mark = "=== quorate: "
    script = "; ".join(f"echo '{mark}{name}'; {COMMANDS[name]} 2>&1" for name in RUN_COMMANDS)
    output = _command_output(lab, node, f"{{ {script}; }}")
    if mark not in output:
        return {"state.txt": output}
    parts = (part.partition("\n") for part in output.split(mark) if part)
    return {name: text for name, _, text in parts}


# -- one run ---------------------------------------------------------------------------------------------------------


def log_offsets(lab: Lab) -> dict[str, dict[str, int]]:
    """Return the current size in bytes of every log, by node and path."""
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        return dict(zip(lab.nodes, pool.map(lambda node: files.sizes(lab, node, LOGS), lab.nodes), strict=True))


def collect_run(lab: Lab, folder: Path, offsets: Mapping[str, Mapping[str, int]], since: float) -> list[str]:
    """Write the redacted logs of one run to ``logs/NODE`` in *folder*, and return an error for each failed node.

    *offsets* is the result of :func:`log_offsets` at Unix time *since*. Each node also gets its current state and
    ``actions.log``, an extract of the resource actions. Empty files are skipped. Takes 1-2 s for three nodes.
    """

    def collect_node(node: str) -> list[str]:
        try:
            _collect_since(lab, node, folder / "logs" / node, offsets.get(node, {}), since)
        except Exception as error:  # whatever the error, still collect from the other nodes
            return [f"the logs of {node} could not be collected: {str(error)[:300] or type(error).__name__}"]
        return []

    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        return [message for errors in pool.map(collect_node, lab.nodes) for message in errors]


def _collect_since(lab: Lab, node: str, folder: Path, offsets: Mapping[str, int], since: float) -> None:
    secrets = [secret.encode() for secret in lab.secrets.values()]
    texts = {
        path.removeprefix("/var/log/"): text for path, text in files.read(lab, node, LOGS, offsets).items() if text
    }
    pacemaker = texts.get(PACEMAKER.removeprefix("/var/log/"), "")
    texts["actions.log"] = "".join(f"{line}\n" for line in pacemaker.splitlines() if _ACTION.match(line))
    texts |= _node_state(lab, node)
    if lab.has_systemd:
        texts["journal.log"] = _command_output(lab, node, f"{_JOURNAL} --since=@{int(since)}")
    texts["boot.log"] = lab.container(node).logs(timestamps=True, since=int(since)).decode("utf-8", "replace")
    for name, text in texts.items():
        if text:
            _write_below(folder, name, mask(text.encode(), secrets))


def _collect_gateway(lab: Lab, root: Path) -> None:
    gateway = lab.client.containers.get(lab.layout.gateway_container)
    (root / "gateway.log").write_bytes(gateway.logs(timestamps=True))


def tail(lab: Lab, node: str, service: str, lines: int) -> list[str]:
    """Return the last *lines* lines of each log of *service* on *node*.

    ``boot`` selects the console output, and ``journal`` systemd's journal.
    """
    if service == "journal":
        return _command_output(lab, node, f"{_JOURNAL} --lines={lines}").splitlines()
    if service == "boot":
        return lab.container(node).logs(tail=lines).decode("utf-8", "replace").splitlines()
    known = [path for path in LOGS if Path(path).stem == service]
    if not known:
        names = ", ".join(["boot", "journal", *(Path(path).stem for path in LOGS)])
        raise Problem(f"there is no log of {service!r} (known: {names})")
    script = 'find "$1" -type f -name "*.log" -exec tail -q -n "$2" {} +'
    return lab.exec(node, ["sh", "-c", script, "tail", known[0], str(lines)], check=False).out.splitlines()
