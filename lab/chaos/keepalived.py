"""Turn a lab with virtual IPs into a common alternative to Quorate: keepalived and HAProxy.

The timings are those of Kolla-Ansible's roles ``loadbalancer`` and ``haproxy-config``. This is not Kolla itself. The
database, the broker and their clients keep Quorate's settings, so only the APIs can be compared. Pacemaker is in
maintenance mode while a fault lasts, and afterwards restarts what has failed.
"""

from __future__ import annotations

import re
from dataclasses import replace

from quorate.cib.topology.model import SENTINEL, Topology
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.roles import holders, virtual_ips
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem
from quorate.lib.scripts import read_script

NAME = "keepalived"
_INSTALL = read_script(__name__, "install_keepalived.sh")
_TIMEOUT = 180.0
_HAPROXY_CFG = "/etc/haproxy/haproxy.cfg"
_HAPROXY_EDITS = {
    # Kolla does not retry requests. It has no backend of last resort, no slow start, no keepalives and no selected
    # writer.
    r"(retry-on|http-request disable-l7-retry|server unchecked:|srvtcpka-|use-server \S+ if \S+ \S+-writer/).*": "",
    r"default-server (inter \d+s|slowstart \d+s)$": "",
    r"balance random.*": "balance roundrobin",
    r" tcp-ut \d+s": "",
    r"default-server inter \S+ fastinter .*": "default-server inter 2000 rise 2 fall 5",
    r"timeout (connect|check) .*": r"timeout \1 10s",
    r"timeout queue .*": "timeout queue 1m",
    r"option redispatch .*": "option redispatch",
}
_KEEPALIVED_CONF = """\
vrrp_script haproxy_answers {{
    script "/etc/keepalived/haproxy_answers"
    user root
    interval 2
    fall 2
    rise 10
}}
vrrp_instance api {{
    state BACKUP
    nopreempt
    interface {interface}
    virtual_router_id 51
    priority {priority}
    advert_int 1
    unicast_peer {{
        {peers}
    }}
    virtual_ipaddress {{
        {address}/{prefix} dev {interface}
    }}
    track_script {{
        haproxy_answers
    }}
}}
"""


def require_virtual_ips(topology: Topology) -> None:
    """Raises Problem if *topology* has no address for keepalived to take."""
    if not any(virtual_ips(topology)):
        raise Problem(f"--peer {NAME} needs virtual IPs: use --topology lab/topologies/vip.yaml")


def against_peer(scenario: Scenario) -> Scenario:
    """Return *scenario* with its fault and its load, but without the checks that apply only to Quorate."""
    return replace(
        scenario, peer=NAME, audit=False, checkers=(), restriction=None, requires_fencing=False, samples_status=False
    )


def with_kolla_settings(haproxy_cfg: str) -> str:
    """Return Quorate's *haproxy_cfg* with Kolla-Ansible's checks, timeouts and retries."""
    for pattern, replacement in _HAPROXY_EDITS.items():
        haproxy_cfg = re.sub(pattern, replacement, haproxy_cfg, flags=re.MULTILINE)
    return haproxy_cfg


def take_over(lab: ClusterUnderTest) -> None:
    """Replace the sentinels and Pacemaker's floating address with keepalived, unless keepalived already runs.

    The first node gets the address. Raises Failed.
    """
    first, *others = lab.nodes
    (resource,) = (resource for resource, address in virtual_ips(lab.topology) if address == lab.client_address)
    if resource in lab.exec(first, ["crm_resource", "--list-raw"]).out.split():
        # crmsh removes a clone with its primitive. Deleting the clone instead would leave the primitive.
        unwanted = [resource, SENTINEL] if f"{SENTINEL}-clone" in lab.clones() else [resource]
        lab.exec(first, ["crm", "--wait", "resource", "stop", *unwanted], timeout=_TIMEOUT)
        lab.exec(first, ["crm", "--force", "configure", "delete", *unwanted], timeout=_TIMEOUT)
        _install(lab, resource)
    if holders(lab, lab.client_address) == [first]:
        return
    call_each(lambda node: lab.exec(node, ["systemctl", "stop", NAME]), lab.nodes)
    lab.exec(first, ["systemctl", "start", NAME])
    lab.wait_for(lambda: () if holders(lab, lab.client_address) else ("no node has the address",), _TIMEOUT)
    call_each(lambda node: lab.exec(node, ["systemctl", "start", NAME]), others)


def _install(lab: ClusterUnderTest, resource: str) -> None:
    (parameters,) = (dict(each.primitives[0].parameters) for each in lab.topology.resources if each.name == resource)
    show = ["ip", "-brief", "address", "show", "dev", parameters["nic"]]
    own = {node: lab.exec(node, show).out.split()[2].partition("/")[0] for node in lab.nodes}

    def install(node: str) -> None:
        settings = _KEEPALIVED_CONF.format(
            interface=parameters["nic"],
            priority=lab.nodes.index(node) + 1,
            peers="\n        ".join(address for peer, address in own.items() if peer != node),
            address=parameters["ip"],
            prefix=parameters["cidr_netmask"],
        )
        proxy = with_kolla_settings(lab.exec(node, ["cat", _HAPROXY_CFG]).out)
        lab.exec(node, ["sh", "-ec", _INSTALL, "sh", settings], stdin=proxy, timeout=_TIMEOUT)

    call_each(install, lab.nodes)
    lab.exec(lab.nodes[0], ["crm_resource", "--restart", "--resource", "haproxy-clone"], timeout=_TIMEOUT)
