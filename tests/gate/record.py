"""What the stages have shown about one state of the code. A later run resumes from this record."""

from __future__ import annotations

import hashlib
import json
import os
import re
import secrets
import subprocess
from dataclasses import asdict, dataclass, field
from pathlib import Path

_DOCUMENTATION = re.compile(r"\.md$|^docs/(images|results)/|^mkdocs\.yml$")


@dataclass(frozen=True)
class Checkout:
    """*code* is a digest of the files on disk except the documentation, whether or not they are committed."""

    commit: str
    code: str
    is_committed: bool


def read_checkout(root: Path) -> Checkout:
    """Raises CalledProcessError if *root* is not a Git repository with a commit."""

    def git(*arguments: str) -> str:
        # The gate runs as root, usually in another account's clone. Git must not rewrite that account's index.
        argv = ["git", "-c", f"safe.directory={root}", "--no-optional-locks", *arguments]
        return subprocess.check_output(argv, cwd=root, text=True)

    def code_among(names: list[str]) -> list[str]:
        return sorted({name for name in names if name and not _DOCUMENTATION.search(name)})

    commit = git("rev-parse", "HEAD")[:8]
    digest = hashlib.sha256()
    for name in code_among(git("ls-files", "-z", "--cached", "--others", "--exclude-standard").split("\0")):
        path = root / name
        if path.is_symlink():
            digest.update(f"{name}\0link\0{path.readlink()}\0".encode())
        elif path.is_file():
            content = hashlib.sha256(path.read_bytes()).hexdigest()
            digest.update(f"{name}\0{os.access(path, os.X_OK)}\0{content}\0".encode())
    status = git("status", "--porcelain", "-z", "--no-renames", "--untracked-files=all").split("\0")
    return Checkout(commit, digest.hexdigest(), is_committed=not code_among([line[3:] for line in status]))


@dataclass(frozen=True)
class Attempt:
    """One run of a stage to its end. *problem* is empty if the stage passed."""

    seconds: float
    problem: str = ""
    passed: int = 0
    skipped: int = 0


@dataclass
class Record:
    """The *attempts* of each stage on *code*, oldest first. The *seed* stays, so a repeat draws the same faults."""

    code: str
    seed: int = field(default_factory=lambda: secrets.randbelow(10**6))
    attempts: dict[str, list[Attempt]] = field(default_factory=dict)

    @classmethod
    def load(cls, file: Path, code: str) -> Record:
        """Return the record in *file* if it is about *code*, and otherwise a new one.

        Raises ValueError if the file is damaged.
        """
        if not file.exists():
            return cls(code)
        try:
            stored = json.loads(file.read_text())
            if stored["code"] != code:
                return cls(code)
            attempts = {name: [Attempt(**each) for each in runs] for name, runs in stored["attempts"].items()}
            return cls(code, stored["seed"], attempts)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise ValueError(f"{file} is damaged ({error!r}): remove it to start again") from error

    def save(self, file: Path) -> None:
        new = file.with_suffix(".new")
        new.write_text(json.dumps(asdict(self), indent=1))
        new.replace(file)

    def last(self, stage: str) -> Attempt | None:
        return self.attempts[stage][-1] if stage in self.attempts else None

    def has_passed(self, stage: str) -> bool:
        last = self.last(stage)
        return last is not None and not last.problem
