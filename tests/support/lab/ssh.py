"""A workstation that reaches the lab's nodes only through their sshd, as it would reach a real cluster."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from quorate.lab.docker.lab import Lab

OPERATOR = "quorate-operator"
"""An account that may use sudo without a password."""
GUEST = "quorate-guest"
"""An account that may not use sudo."""

_SET_UP = f"""
install -d -m 700 ~/.ssh; install -m 600 /dev/stdin ~/.ssh/id_ed25519
ssh-keygen -yf ~/.ssh/id_ed25519 >~/.ssh/authorized_keys; echo "* $(cat ~/.ssh/authorized_keys)" >~/.ssh/known_hosts
for user in {OPERATOR} {GUEST}; do
    id $user >/dev/null 2>&1 || useradd --create-home --shell /bin/bash --password '*' $user
    install -d -m 700 -o $user /home/$user/.ssh; install -m 600 -o $user ~/.ssh/authorized_keys /home/$user/.ssh/
    echo 'printf Welcome; printf "No mail" >&2' >/home/$user/.bashrc
done
echo '{OPERATOR} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/{OPERATOR}; chmod 440 /etc/sudoers.d/{OPERATOR}
cp -p ~/.ssh/id_ed25519 /etc/ssh/ssh_host_ed25519_key
# systemd 257 forgets a running server when 'enable' adds the unit's alias.
systemctl enable ssh; systemctl start systemd-user-sessions ssh
"""
# A shared connection may still be open, so userdel needs --force.
_CLEAN_UP = f"""
systemctl disable --now ssh; rm -r ~/.ssh /etc/ssh/ssh_host_ed25519_key /etc/sudoers.d/{OPERATOR}
userdel --force --remove {OPERATOR}; userdel --force --remove {GUEST}
"""
# None in sys.modules makes every import of that package fail.
WITHOUT_DOCKER = "import sys; sys.modules['docker'] = None; from quorate.cli.main import main; main()"


class SshWorkstation:
    """Runs ``quorate`` in *directory*, which has the ssh configuration ``ssh``. Its default user is root."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def quorate(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the command in a process that cannot import ``docker``. CIB backups go to ``state/``."""
        argv = ["env", f"XDG_STATE_HOME={self.directory}/state", sys.executable, "-c", WITHOUT_DOCKER, *arguments]
        argv += ["--ssh", "ssh -F ssh"]
        return subprocess.run(argv, cwd=self.directory, capture_output=True, text=True, timeout=600, check=False)


@contextmanager
def ssh_workstation(lab: Lab, directory: Path) -> Iterator[SshWorkstation]:
    """Run sshd on the nodes, for root, OPERATOR and GUEST. Root can also log in from one node to another."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"], check=True)
    (directory / "known_hosts").write_text(f"* {(directory / 'key.pub').read_text()}")
    hosts = "".join(f"Host {node}\nHostName {lab.address(node)}\n" for node in lab.nodes)
    # The default key exchange takes much more CPU time.
    options = "User root\nIdentityFile key\nUserKnownHostsFile known_hosts\nKexAlgorithms curve25519-sha256\n"
    (directory / "ssh").write_text(options + hosts)
    try:
        for node in lab.nodes:
            lab.exec(node, ["sh", "-ec", _SET_UP], stdin=(directory / "key").read_text())
        yield SshWorkstation(directory)
    finally:
        for node in lab.nodes:
            lab.exec(node, ["sh", "-c", _CLEAN_UP], check=False)
