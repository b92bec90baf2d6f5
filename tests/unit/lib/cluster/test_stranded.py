"""Resources that have nowhere else to run, according to the real scheduler."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

import pytest

from quorate.lib.cluster import stranded
from quorate.lib.errors import Failed
from quorate.lib.system.host import RealHost, Result

VIP = '<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"/>'
BAN = '<rsc_location id="cli-ban" rsc="{}" node="n2" score="-INFINITY"/>'
RULE = """<rsc_location id="pin" rsc="vip"><rule id="pin-rule" score="-INFINITY">
<expression id="e" attribute="#uname" operation="ne" value="n1"/></rule></rsc_location>"""
WITH_PROXY = '<rsc_colocation id="c" rsc="vip" with-rsc="proxies" score="INFINITY"/>'
ONE = '<meta_attributes id="m"><nvpair id="m1" name="clone-max" value="1"/></meta_attributes>'
STOPPED = """<lrm_resource id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
<lrm_rsc_op id="vip_last_0" operation="stop" call-id="3" rc-code="0" op-status="0" interval="0"
 transition-key="1:1:0:xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"/></lrm_resource>"""
CIB = """<cib validate-with="pacemaker-3.0" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1"
 crm_feature_set="3.16.0">
<configuration><crm_config/><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
<resources>{vip}<primitive id="fence" class="stonith" type="fence_ipmilan"/>
<clone id="proxies"><primitive id="proxy" class="ocf" provider="heartbeat" type="Dummy"/></clone></resources>
<constraints><rsc_location id="f" rsc="fence" node="n2" score="-INFINITY"/>
<rsc_location id="home" rsc="vip" node="n1" score="100"/>{constraints}</constraints></configuration><status>
<node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member">
<transient_attributes id="2"><instance_attributes id="s"><nvpair id="a" name="{name}" value="{value}"/>
</instance_attributes></transient_attributes><lrm id="2"><lrm_resources>{history}</lrm_resources></lrm>
</node_state></status></cib>"""


@pytest.mark.parametrize(
    ("vip", "constraints", "attribute", "cause"),
    [
        (VIP, WITH_PROXY, "a=b", ""),
        (VIP, BAN.format("proxies"), "a=b", ""),
        (VIP, BAN.format("vip"), "a=b", "cli-ban bans it from n2"),
        (f'<group id="g">{VIP}</group>', BAN.format("g"), "a=b", "cli-ban bans it from n2"),
        (f'<clone id="g">{ONE}{VIP}</clone>', BAN.format("g"), "a=b", "cli-ban bans it from n2"),
        (f'<clone id="g">{ONE}{VIP}</clone>', "", "a=b", ""),
        (VIP, RULE, "a=b", "the constraint pin"),
        (VIP, WITH_PROXY + BAN.format("proxies"), "a=b", "would not start it on n2"),
        (VIP, '<rsc_order id="o" first="proxies" then="vip"/>' + BAN.format("proxies"), "a=b", "would not start"),
        (VIP, "", "standby=on", "n2 is in standby"),
        (VIP, "", "fail-count-vip#start_0=INFINITY", "fail count on n2"),
    ],
    ids=[
        "free",
        "clone",
        "ban",
        "group",
        "passive",
        "free-passive",
        "rule",
        "colocation",
        "order",
        "standby",
        "fail-count",
    ],
)
def test_the_cause_is_named(tmp_path: Path, vip: str, constraints: str, attribute: str, cause: str) -> None:
    name, value = attribute.split("=")
    live = tmp_path / "cib.xml"
    environment = {"PATH": os.environ["PATH"], "CIB_file": str(live), "CIB_shadow_dir": str(tmp_path)}
    run = partial(RealHost().run, timeout=60, env=environment)
    cib = CIB.format(vip=vip, constraints=constraints, name=name, value=value, history=STOPPED)
    assert run(["crm_simulate", "--xml-pipe", "--simulate", f"--save-output={live}"], stdin=cib.encode()).rc == 0
    before = live.read_text()
    causes = stranded.find(run, 60)
    assert list(causes) == (["vip"] if cause else [])
    assert cause in causes.get("vip", "")
    assert live.read_text() == before
    with pytest.raises(Failed, match="cannot simulate the loss of n1"):
        stranded.find(lambda argv: Result(124, "", "") if argv[0] == "sh" else run(argv), 60)
