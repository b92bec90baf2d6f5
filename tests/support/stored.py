"""The files that earlier releases wrote. tests/conformance/stored/README.md describes them."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from tests.support.deploy.machines import Files, Machine, Process, State
from tests.support.deploy.workstation import Snapshot, Workstation

FILES = Path(__file__).parents[1] / "conformance/stored/files"


def unpack(name: str, directory: Path) -> Path:
    """Unpack the archive *name* into *directory*, and return that."""
    directory.mkdir(exist_ok=True)
    subprocess.run(["tar", "--no-same-owner", "-xf", FILES / f"{name}.tar.xz", "-C", directory], check=True)
    return directory


def contents(directory: Path) -> dict[str, bytes]:
    """Return all files below *directory*, by their relative names."""
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def lasting_secrets(site: Path) -> dict[str, bytes]:
    """Return the secrets of *site* without the certificates of its nodes, which can be issued again."""
    return {name: value for name, value in contents(site / "secrets").items() if not name.endswith(".crt")}


def old_cluster(database: str, directory: Path) -> tuple[Workstation, str]:
    """Return a workstation in *directory* from which 0.4.0 has deployed *database*, and its topology."""
    unpack(f"{database}-with-throw-away-secrets", directory)
    saved = json.loads((directory / "machines.json").read_text())
    state = State(**saved | {"machines": {name: _machine(fields) for name, fields in saved["machines"].items()}})
    workstation = Workstation(directory, Snapshot(state, contents(directory / "site")))
    return workstation, (directory / "topology.yaml").read_text()


def _machine(fields: dict[str, Any]) -> Machine:
    converted = {name: set(fields[name]) for name in ("packages", "markers", "failed", "drained")} | {
        "files": _files(fields["files"]),
        "backups": {name: _files(files) for name, files in fields["backups"].items()},
        "corosync": fields["corosync"].encode("latin-1"),
        "processes": {
            name: Process(process["settings"].encode("latin-1"), process["ready_at"])
            for name, process in fields["processes"].items()
        },
    }
    return Machine(**fields | converted)


def _files(saved: dict[str, list[str]]) -> Files:
    return {path: (content.encode("latin-1"), access) for path, (content, access) in saved.items()}
