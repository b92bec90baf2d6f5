"""The peer's settings, and what a scenario expects of it."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import read_topology
from quorate.lab import paths
from quorate.lab.chaos import keepalived
from quorate.lib.errors import Problem


def test_no_setting_that_speeds_up_our_proxy_is_left():
    topology = read_topology(paths.LAB / "topologies" / "vip.yaml")
    files = render(topology, Secrets({})).files["n1"]
    ours = next(file.content.decode() for file in files if file.path == "/etc/haproxy/haproxy.cfg")
    lines = [line.strip() for line in keepalived.with_kolla_settings(ours).splitlines()]
    settings = "\n".join(line for line in lines if not line.startswith("#"))
    for word in (
        "retry-on",
        "random(",
        "unchecked:",
        "fastinter",
        "slowstart",
        "tcp-ut",
        "srvtcpka-",
        "on-error",
        "-writer/",
    ):
        assert word in ours
        assert word not in settings
    assert {line for line in lines if line.startswith(("timeout connect", "timeout check", "default-server"))} == {
        "timeout connect 10s",
        "timeout check 10s",
        "default-server inter 2000 rise 2 fall 5",
    }


def test_a_topology_with_dns_aliases_is_refused():
    with pytest.raises(Problem, match="needs virtual IPs"):
        keepalived.require_virtual_ips(read_topology(paths.DEFAULT_TOPOLOGY))
