"""The Pacemaker behaviour behind the rule failure-timeout-in-start."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

# A monitor failed at {then}, and the start that Pacemaker began for the recovery is still pending.
CIB = """
<cib validate-with="pacemaker-3.0" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1" dc-uuid="1">
<configuration><crm_config/><nodes><node id="1" uname="n1"/></nodes>
 <resources><primitive id="r" class="ocf" provider="pacemaker" type="Dummy">
  <meta_attributes id="m"><nvpair id="f" name="failure-timeout" value="{timeout}s"/></meta_attributes>
 </primitive></resources><constraints/></configuration>
<status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
 <transient_attributes id="1"><instance_attributes id="status-1">
  <nvpair id="a" name="fail-count-r#monitor_10000" value="1"/>
  <nvpair id="b" name="last-failure-r#monitor_10000" value="{then}"/>
 </instance_attributes></transient_attributes>
 <lrm id="1"><lrm_resources><lrm_resource id="r" class="ocf" provider="pacemaker" type="Dummy">
  <lrm_rsc_op id="r_monitor_10000" operation="monitor" interval="10000" call-id="5" rc-code="0" op-status="0"
   last-rc-change="1" transition-key="2:2:0:x" transition-magic="0:0;2:2:0:x"/>
  <lrm_rsc_op id="r_last_failure_0" operation="monitor" interval="10000" call-id="5" rc-code="7" op-status="0"
   last-rc-change="{then}" transition-key="2:2:0:x" transition-magic="0:7;2:2:0:x"/>
  <lrm_rsc_op id="r_last_0" operation="start" interval="0" call-id="-1" rc-code="193" op-status="-1"
   last-rc-change="{then}" transition-key="4:4:0:x" transition-magic="-1:193;4:4:0:x"/>
 </lrm_resource></lrm_resources></lrm>
</node_state></status></cib>
"""


@pytest.mark.parametrize(("timeout", "shown"), [(120, "Started"), (360, "FAILED")])
def test_expiry_during_a_start_shows_a_dead_resource_as_started(tmp_path: Path, timeout: int, shown: str) -> None:
    path = tmp_path / "cib.xml"
    path.write_text(CIB.format(timeout=timeout, then=int(time.time()) - 130), encoding="utf-8")
    output = subprocess.run(["crm_simulate", "--xml-file", path], capture_output=True, text=True, check=True).stdout
    assert f"{shown} n1" in output
