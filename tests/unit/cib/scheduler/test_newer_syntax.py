"""Pacemaker 3's syntax is translated for an older scheduler."""

from __future__ import annotations

import pytest

from quorate.cib.scheduler.newer_syntax import translate_newer_syntax


@pytest.mark.parametrize("policy", ['name="no-quorum-policy" value="{}"', 'value="{}" name="no-quorum-policy"'])
def test_fence_is_translated_only_as_the_quorum_policy(policy: str) -> None:
    pairs = f'<nvpair name="cluster-name" value="fence"/><nvpair {policy}/>'
    options = f"<crm_config><cluster_property_set>{pairs}</cluster_property_set></crm_config>"
    cib = f"<cib><configuration>{options}</configuration></cib>"
    assert translate_newer_syntax(cib.format("fence")) == cib.format("suicide")
