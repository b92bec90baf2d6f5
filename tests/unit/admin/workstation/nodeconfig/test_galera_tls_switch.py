"""install.sh refuses another TLS mode for a running Galera server, unless an outage follows."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.templating import render_template

# The check runs every program through timeout(1).
FAKE_NODE = """set -eu
fail() { exit 2; }
timeout() {
    case $* in
        *SELECT*) [ -n "$running" ] && echo "$options" ;;
        *--print-defaults) echo "$options" ;;
        *my_print_defaults*) echo "$sst_options" ;;
    esac
}
"""


def check(datadir: Path, old: str, new: str, *, running: bool = True, before_outage: bool = False) -> int:
    """Return the exit code of the check for the mode *new*, on a node that has the mode *old*."""
    (datadir / "grastate.dat").touch()
    script = render_template(
        "galera-tls.sh",
        mode=new,
        datadir=str(datadir),
        user="mysql",
        socket="/socket",
        binary="mariadbd",
        certificate="",
    )
    environment = {
        "PATH": "/usr/bin:/bin",
        "keys": "refuse",
        "before_outage": "yes" if before_outage else "",
        "running": "yes" if running else "",
        "options": "socket.ssl_cert = /galera.crt;" if old == "all" else "gcache.size = 1G;",
        "sst_options": "" if old == "none" else "--tca=/galera-ca.pem",
    }
    return subprocess.run(["sh", "-c", FAKE_NODE + script.decode()], env=environment, check=False).returncode


@pytest.mark.parametrize("mode", ["none", "sst", "all"])
def test_the_same_mode_needs_no_outage(tmp_path: Path, mode: str) -> None:
    assert check(tmp_path, mode, mode) == 0


@pytest.mark.parametrize(
    ("old", "new"), [("none", "sst"), ("none", "all"), ("sst", "all"), ("all", "sst"), ("all", "none")]
)
def test_another_mode_needs_an_outage(tmp_path: Path, old: str, new: str) -> None:
    assert check(tmp_path, old, new) == 2
    assert check(tmp_path, old, new, before_outage=True) == 0
    assert check(tmp_path, old, new, running=False) == 0
