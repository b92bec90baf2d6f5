"""Builders for small CIBs with a status section."""

from __future__ import annotations

from collections.abc import Mapping

DUMMY = '<primitive id="{}" class="ocf" provider="pacemaker" type="Dummy">{}</primitive>'
OPERATION_TIME = 1_700_000_000
"""The Unix time of every recorded operation."""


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


def clone(id: str, inner: str, pairs: str = "") -> str:
    return f'<clone id="{id}">{meta(id, pairs)}{inner}</clone>'


def history(
    id: str, operation: str = "start", rc: int = 0, *, interval: int = 0, call: int = 5, kind: str = "Dummy"
) -> str:
    """Return an ``lrm_resource`` with one recorded operation."""
    key = f"{id}_{operation}_{interval}"
    return (
        f'<lrm_resource id="{id}" class="ocf" provider="pacemaker" type="{kind}">'
        f'<lrm_rsc_op id="{id}_last" operation_key="{key}" operation="{operation}" crm_feature_set="3.16.1"'
        f' transition-key="1:1:0:xx" transition-magic="0:{rc};1:1:0:xx" exit-reason="test reason" call-id="{call}"'
        f' rc-code="{rc}" op-status="{4 if rc not in (0, 7) else 0}" interval="{interval}"'
        f' last-rc-change="{OPERATION_TIME}" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/></lrm_resource>'
    )


def state(name: str, lrm: str = "", transient: str = "", *, membership: str = "online") -> str:
    """Return a ``node_state``. *membership* is online, offline, unclean or pending."""
    number = name[1:]
    given = {
        "online": 'in_ccm="true" crmd="online" join="member" expected="member"',
        "offline": 'in_ccm="false" crmd="offline" join="down" expected="down"',
        "unclean": 'in_ccm="false" crmd="offline" join="member" expected="member"',
        "pending": 'in_ccm="true" crmd="online" join="down" expected="down"',
    }[membership]
    attributes = f'<transient_attributes id="{number}">{meta(f"s{number}", transient, "instance_attributes")}'
    attributes += "</transient_attributes>"
    history = f'<lrm id="{number}"><lrm_resources>{lrm}</lrm_resources></lrm>'
    return f'<node_state id="{number}" uname="{name}" {given}>{history}{attributes}</node_state>'


def cib(
    resources: str = primitive(),
    constraints: str = "",
    *,
    properties: str = "",
    defaults: str = "",
    nodes: Mapping[str, str] | None = None,
    states: Mapping[str, str] | None = None,
    tickets: str = "",
    quorum: bool = True,
    written: str = "",
) -> str:
    """Return a quorate CIB with n1 and n2 online. Fencing is disabled unless *properties* enables it.

    *nodes* maps node names to the content of their ``node`` element; *states* overrides ``node_state`` elements.
    """
    given = {"n1": "", "n2": "", **(nodes or {})}
    found = {name: state(name) for name in given} | dict(states or {})
    options = properties if "stonith-enabled" in properties else f"stonith-enabled=false {properties}"
    members = "".join(f'<node id="{name[1:]}" uname="{name}">{inner}</node>' for name, inner in given.items())
    return f"""<cib validate-with="pacemaker-3.7" admin_epoch="0" epoch="1" num_updates="0" crm_feature_set="3.16.1"
      have-quorum="{int(quorum)}" dc-uuid="1" cib-last-written="{written or "Tue Nov 14 22:13:20 2023"}"><configuration>
      <crm_config>{meta("o", options, "cluster_property_set")}</crm_config><nodes>{members}</nodes>
      <resources>{resources}</resources><constraints>{constraints}</constraints>
      <rsc_defaults>{meta("d", defaults)}</rsc_defaults></configuration>
      <status>{"".join(found.values())}{f"<tickets>{tickets}</tickets>" if tickets else ""}</status></cib>"""
