"""SshRemote against a real sshd, which ssh starts as its ProxyCommand, so that nothing listens on a port."""

from __future__ import annotations

import getpass
import os
import pwd
import subprocess
import time
from pathlib import Path

import pytest

from quorate.lib.cluster import ssh
from quorate.lib.cluster.remote import TimedOut, Unreachable
from quorate.lib.cluster.ssh import LoginFailed, SshRemote
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result

SSHD = "/usr/sbin/sshd"
ME = getpass.getuser()
TIMEOUT = 60
pytestmark = [
    pytest.mark.skipif(not os.path.exists(SSHD), reason="needs the package openssh-server"),
    pytest.mark.skipif(pwd.getpwnam(ME).pw_shell.endswith(("nologin", "false")), reason="this account cannot log in"),
]


class Server:
    """The host ``node``. Each session runs the shell script ``login``, which stands for the account's profile."""

    def __init__(self, directory: Path) -> None:
        if not os.geteuid():
            os.makedirs("/run/sshd", exist_ok=True)
        self.directory = directory
        self.login = directory / "login"
        self.login.write_text("")
        key = directory / "key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        (directory / "known_hosts").write_text(f"node {key.with_suffix('.pub').read_text()}")
        (directory / "sshd").write_text(
            f"HostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nUsePAM {'no' if os.geteuid() else 'yes'}\n"
            f'ForceCommand . {self.login}; eval "$SSH_ORIGINAL_COMMAND"\n'
        )
        (directory / "ssh").write_text(
            f"IdentityFile {key}\nUserKnownHostsFile {directory}/known_hosts\nKexAlgorithms curve25519-sha256\n"
            f"ProxyCommand sh -c 'echo %r >>{directory}/connections; exec {SSHD} -i -f {directory}/sshd'\n"
            "RemoteCommand tmux\nRequestTTY force\n"
        )
        self.command = f"ssh -F {directory}/ssh"
        self.remote = SshRemote(["node"], self.command)

    def sh(self, script: str, timeout: float = TIMEOUT, stdin: bytes | None = None) -> Result:
        return self.remote.run("node", ["sh", "-c", script], timeout=timeout, stdin=stdin, user=ME)

    def connections(self) -> list[str]:
        return (self.directory / "connections").read_text().split()

    def install(self, program: str, script: str) -> None:
        (self.directory / program).write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / program).chmod(0o755)
        self.login.write_text(f"PATH={self.directory}:$PATH")


@pytest.fixture
def server(tmp_path: Path) -> Server:
    return Server(tmp_path)


def test_output_and_exit_code_are_the_commands_own(server: Server) -> None:
    server.login.write_text("printf Welcome; printf 'No mail' >&2")
    assert server.sh("printf 'a\\r\\n\\nb'; printf c >&2; exit 255") == Result(255, "a\r\n\nb", "c")
    assert server.sh("exit 124") == Result(124, "", "")
    assert server.sh("kill -9 $$").rc == 137
    assert server.remote.run("node", ["no-such-program"], timeout=TIMEOUT, user=ME).rc == 127
    # The wrapper's arguments contain the marker.
    assert server.sh("ps -efww; echo last").out.endswith("\nlast\n")
    assert server.connections() == [ME]


def test_arguments_and_input_arrive_unchanged(server: Server) -> None:
    words = ["", "a b", "'\"", "$(reboot)", "*", "\n", "é"]
    assert server.remote.run("node", ["printf", "%s|", *words], timeout=TIMEOUT, user=ME).out == "|".join([*words, ""])
    data = b"0123456789\n" * 200_000
    assert server.sh("cat", stdin=data).out.encode() == data
    assert server.sh("true", stdin=data).rc == 0


def test_a_daemon_that_keeps_the_output_open_does_not_delay_the_result(server: Server) -> None:
    result = server.sh("sleep 600 & echo $!")
    # This raises ProcessLookupError if the call has waited for the daemon, or has killed it.
    os.kill(int(result.out), 9)
    assert result.rc == 0


def test_the_timeout_ends_the_command_and_its_children(server: Server) -> None:
    server.sh("true")
    with pytest.raises(TimedOut):
        server.sh(f"sleep 600 & echo $! >{server.directory}/pid; wait", timeout=3)
    command_line = Path("/proc", (server.directory / "pid").read_text().strip(), "cmdline")
    deadline = time.monotonic() + TIMEOUT
    while command_line.exists() and command_line.read_bytes():
        assert time.monotonic() < deadline
        time.sleep(0.1)


def test_a_lost_connection_is_not_an_exit_code(server: Server) -> None:
    server.login.write_text("export SSHD=$PPID")
    with pytest.raises(Unreachable, match="the connection was lost"):
        server.sh("sleep 1; kill -9 $SSHD; sleep 1")
    assert server.sh("echo again").out == "again\n"


def test_output_is_bounded(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssh, "MAX_OUTPUT", 1 << 20)
    with pytest.raises(Unreachable, match="printed more than 1 MiB"):
        server.sh("yes")


def test_a_login_other_than_root_uses_sudo(server: Server) -> None:
    server.install("id", "echo 1000")
    server.install("sudo", 'echo "sudo: $1 $4 $5 $6: a password is required" >&2; exit 1')
    with pytest.raises(LoginFailed, match=r"sudo: -n sh -c .*: a password is required"):
        server.remote.run("node", ["true"], timeout=TIMEOUT)
    with pytest.raises(LoginFailed, match="sudo: -n runuser -u mysql"):
        server.remote.run("node", ["true"], timeout=TIMEOUT, user="mysql")
    server.install("sudo", 'shift 3; VIA=sudo exec "$@"')
    assert server.remote.run("node", ["printenv", "VIA"], timeout=TIMEOUT).out == "sudo\n"


@pytest.mark.root
def test_root_can_run_a_command_as_another_user(server: Server) -> None:
    assert server.remote.run("node", ["id", "-un"], timeout=TIMEOUT, user="nobody").out == "nobody\n"


def test_ssh_config_and_host_keys_apply(server: Server) -> None:
    with pytest.raises(LoginFailed, match="Host key verification failed"):
        SshRemote(["stranger"], server.command).run("stranger", ["true"], timeout=TIMEOUT)
    with (server.directory / "ssh").open("a") as config:
        config.write("User configured\n")
    for targets in (["node"], ["named@node"]):
        with pytest.raises(LoginFailed, match="Permission denied"):
            SshRemote(targets, server.command).run("node", ["true"], timeout=TIMEOUT)
    assert server.connections() == [ME, "configured", "named"]


def test_a_login_that_hangs_has_a_deadline(server: Server) -> None:
    server.login.write_text("cat >/dev/null; sleep 4")
    with pytest.raises(LoginFailed, match=r"no answer within 0\.1 s"):
        server.sh("true", timeout=0.1)


@pytest.mark.parametrize(
    "name", ["prod1.example.com", "-oProxyCommand=reboot", "a b", "a;b", "$(a)", "root@a", "a\n", ""]
)
def test_a_name_from_a_node_never_reaches_ssh(name: str) -> None:
    with pytest.raises(LoginFailed, match="is not one of the hosts"):
        SshRemote(["n1"], "true").run(name, ["true"], timeout=TIMEOUT)


@pytest.mark.parametrize("options", ["", "-A", "-oForwardAgent=yes"])
def test_the_agent_is_never_forwarded(server: Server, options: str) -> None:
    with (server.directory / "ssh").open("a") as config:
        config.write("ForwardAgent yes\n")
    remote = SshRemote(["node"], f"ssh-agent {server.command} {options}")
    assert remote.run("node", ["printenv", "SSH_AUTH_SOCK"], timeout=TIMEOUT, user=ME).out == ""


def test_a_port_forwarding_opens_nothing_else(server: Server) -> None:
    with pytest.raises(Failed, match="not a host name"):
        server.remote.forward("node", 1, "a]:1:[b", 1)
    with pytest.raises(Failed, match="RemoteForward"):
        SshRemote(["node"], f"{server.command} -R /tmp/there:/tmp/agent").forward("node", 1, "localhost", 1)
