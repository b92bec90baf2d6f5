"""Small CIBs for ``quorate cib why``: a configuration and a state, from a few words."""

from __future__ import annotations

from collections.abc import Mapping

DUMMY = '<primitive id="{}" class="ocf" provider="pacemaker" type="Dummy">{}</primitive>'
WRITTEN = 1_700_000_000
"""When everything happened (s since 1970)."""


def p(id: str = "p", more: str = "") -> str:
    """A primitive."""
    return DUMMY.format(id, more)


def meta(id: str, pairs: str, tag: str = "meta_attributes") -> str:
    """``name=value`` … as a set with the id ID-m; each nvpair is called ID-NAME."""
    found = "".join(
        f'<nvpair id="{id}-{name}" name="{name}" value="{value}"/>'
        for name, _, value in (item.partition("=") for item in pairs.split())
    )
    return f'<{tag} id="{id}-{tag}">{found}</{tag}>'


def clone(id: str, inner: str, pairs: str = "") -> str:
    return f'<clone id="{id}">{meta(id, pairs)}{inner}</clone>'


def ran(
    id: str, operation: str = "start", rc: int = 0, *, interval: int = 0, call: int = 5, kind: str = "Dummy"
) -> str:
    """The history of one operation."""
    key = f"{id}_{operation}_{interval}"
    return (
        f'<lrm_resource id="{id}" class="ocf" provider="pacemaker" type="{kind}">'
        f'<lrm_rsc_op id="{id}_last" operation_key="{key}" operation="{operation}" crm_feature_set="3.16.1"'
        f' transition-key="1:1:0:xx" transition-magic="0:{rc};1:1:0:xx" exit-reason="it said why" call-id="{call}"'
        f' rc-code="{rc}" op-status="{4 if rc not in (0, 7) else 0}" interval="{interval}" last-rc-change="{WRITTEN}"'
        ' op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/></lrm_resource>'
    )


def state(name: str, lrm: str = "", transient: str = "", *, how: str = "online") -> str:
    """The state of one node: online, offline, unclean or pending."""
    number = name[1:]
    given = {
        "online": 'in_ccm="true" crmd="online" join="member" expected="member"',
        "offline": 'in_ccm="false" crmd="offline" join="down" expected="down"',
        "unclean": 'in_ccm="false" crmd="offline" join="member" expected="member"',
        "pending": 'in_ccm="true" crmd="online" join="down" expected="down"',
    }[how]
    attributes = f'<transient_attributes id="{number}">{meta(f"s{number}", transient, "instance_attributes")}'
    attributes += "</transient_attributes>"
    history = f'<lrm id="{number}"><lrm_resources>{lrm}</lrm_resources></lrm>'
    return f'<node_state id="{number}" uname="{name}" {given}>{history}{attributes}</node_state>'


def cib(
    resources: str = p(),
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
    """A CIB of n1 and n2, both online with quorum, without fencing unless *properties* say otherwise.

    *nodes* has what is in a node's element, *states* whole node_state elements that replace the usual ones.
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
