"""Run ``quorate backup`` and ``quorate restore`` for a lab, and tell which data it has."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import requests

from quorate.admin.workstation.deploy.services.keystone import User
from quorate.admin.workstation.deploy.session import Session
from quorate.lab.cluster.secrets import SITE
from quorate.lab.docker import state
from quorate.lab.docker.lab import Lab
from tests.support.lab.ssh import WITHOUT_DOCKER, ssh_workstation

ARCHIVE = "backup.tar"
CONSENT = ("--yes", "--allow-outage")
KEPT = "find /var/lib -maxdepth 3 -name '*before-restore-*' -prune"
# Unlike ru_maxrss, this does not inherit the size of pytest.
RECORD_MEMORY = "import atexit, os; atexit.register(os.system, 'cat /proc/$PPID/status >status')"


@dataclass(frozen=True)
class Operator:
    """Runs the commands for *lab* in *directory*, which has the ssh configuration."""

    lab: Lab
    directory: Path

    def start(self, command: str, *arguments: str) -> subprocess.Popen[str]:
        topology = state.topology_file(self.lab.name)
        argv = [sys.executable, "-c", f"{RECORD_MEMORY}; {WITHOUT_DOCKER}", command, str(topology)]
        argv += [*arguments, "--site", str(self.lab.folder / SITE), "--ssh", "ssh -F ssh", "--timeout", "900"]
        return subprocess.Popen(argv, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def run(self, command: str, *arguments: str, code: int = 0) -> str:
        with self.start(command, *arguments) as process:
            assert process.stdout
            output = ""
            for line in process.stdout:
                print(line, end="", flush=True)
                output += line
        assert process.returncode == code, output
        return output

    def refusal(self, archive: str, code: int = 2) -> str:
        output = self.run("restore", archive, *CONSENT, code=code)
        (message,) = (line for line in output.splitlines() if line.startswith("quorate: "))
        return message

    def peak_mib(self) -> int:
        """Return the most memory that the last command has used."""
        return int((self.directory / "status").read_text().partition("VmHWM:")[2].split()[0]) >> 10


@contextmanager
def operating(lab: Lab, directory: Path) -> Iterator[Operator]:
    directory.mkdir()
    with ssh_workstation(lab, directory):
        yield Operator(lab, directory)


def add_user(lab: Lab, user: User | None = None) -> User:
    """Create *user* in Keystone, or else one with a random name, and return it."""
    user = user or User(f"user-{os.urandom(4).hex()}", os.urandom(12).hex(), "demo", ["member"])
    session = Session(lab, lab.folder / SITE)
    session.use_secrets(session.directory.secrets())
    session.keystone.add_users([user])
    return user


def login_statuses(lab: Lab, user: User) -> set[int]:
    """Log in at each node, and return the HTTP status codes."""
    scheme = "https" if lab.ca_file else "http"
    login = {"name": user.name, "password": user.password, "domain": {"id": "default"}}
    body = {"auth": {"identity": {"methods": ["password"], "password": {"user": login}}}}
    with requests.Session() as http:
        http.trust_env = False
        http.verify = lab.ca_file or True
        urls = (f"{scheme}://{lab.address(node)}:5000/v3/auth/tokens" for node in lab.nodes)
        return {http.post(url, json=body, timeout=60).status_code for url in urls}


def remove_kept_data(lab: Lab) -> None:
    for node in lab.nodes:
        lab.exec(node, ["sh", "-c", f"{KEPT} -exec rm -r {{}} +"])
