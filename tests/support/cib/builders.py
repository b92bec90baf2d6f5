"""Builders for small CIBs with a status section."""

from __future__ import annotations

DUMMY = '<primitive id="{}" class="ocf" provider="pacemaker" type="Dummy">{}</primitive>'


def primitive(id: str = "p", children: str = "") -> str:
    """Return a Dummy primitive that contains the XML *children*."""
    return DUMMY.format(id, children)


def meta(id: str, pairs: str, tag: str = "meta_attributes") -> str:
    """Return an nvpair set for space-separated ``name=value`` *pairs*. Each nvpair gets the id ID-NAME."""
    found = "".join(
        f'<nvpair id="{id}-{name}" name="{name}" value="{value}"/>'
        for name, _, value in (item.partition("=") for item in pairs.split())
    )
    return f'<{tag} id="{id}-{tag}">{found}</{tag}>'


def cib(resources: str = primitive(), constraints: str = "", *, properties: str = "") -> str:
    """Return a quorate CIB with n1 and n2 online. Fencing is disabled unless *properties* enables it."""
    options = properties if "stonith-enabled" in properties else f"stonith-enabled=false {properties}"
    online = 'in_ccm="true" crmd="online" join="member" expected="member"'
    return f"""<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0" crm_feature_set="3.16.1"
      have-quorum="1" dc-uuid="1"><configuration>
      <crm_config>{meta("o", options, "cluster_property_set")}</crm_config>
      <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
      <resources>{resources}</resources><constraints>{constraints}</constraints></configuration>
      <status><node_state id="1" uname="n1" {online}/><node_state id="2" uname="n2" {online}/></status></cib>"""
