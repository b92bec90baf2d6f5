"""A fence device whose failures Pacemaker ignores. The histories are those that Pacemaker 2.1.5 has recorded."""

from __future__ import annotations

import pytest

from quorate.lib.cluster import crm_mon


@pytest.mark.parametrize(
    ("results", "pending", "is_failing"),
    [
        ([(6, 1), (7, 1), (-1, 193)], "Monitoring", True),
        ([(6, 1), (7, 1), (7, 0)], "", False),
        ([(6, 1), (7, 0), (7, 1)], "", True),
    ],
    ids=["silent from the start", "repaired", "silent again"],
)
def test_the_last_result_counts(results: list[tuple[int, int]], pending: str, is_failing: bool) -> None:
    history = "".join(f'<operation_history call="{call}" rc="{rc}"/>' for call, rc in results)
    status = crm_mon.parse(f"""<pacemaker-result>
      <resources>
        <resource id="bmc" resource_agent="stonith:fence_ipmilan" role="Started" active="true" failed="false"
            failure_ignored="true" pending="{pending}"><node name="n1"/></resource>
      </resources>
      <node_history><node name="n1"><resource_history id="bmc">{history}</resource_history></node></node_history>
    </pacemaker-result>""")
    assert status.failing_devices == ({("bmc", "n1")} if is_failing else set())
    assert not status.has_pending_actions
