"""Give the instances of a clone new parameters one node at a time. There is no I/O here.

Pacemaker restarts all instances together when a parameter changes that their agent cannot reload. During a change, each
node therefore has its own values, in a set with a rule for its name (Pacemaker Explained, "Using Rules to Control
Resource Options"). These sets also tell a repeated run which nodes remain. The sets are removed when all nodes have the
same values.

Invariant: a node keeps its values until its instance has been stopped.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Mapping

from lxml import etree
from lxml.builder import E

from quorate.admin.workstation.deploy.cib import objects
from quorate.cib.plan.nvsets import Editor, unset
from quorate.cib.plan.reloading import builtin_reloadable_parameters

_SETS = "instance_attributes"
_NODE_SET = "quorate-deploy-parameters"
_SHARED = ("peers", "replicas", "nodename", "partition_handling", "tls", "data_datadir")
"""The parameters that must have the same value on all instances. The same holds for every port parameter."""
_DATA = {"galera": "datadir", "ndb-data": "datadir", "rabbitmq": "home"}
"""The parameter with the data directory of each agent. Changing it does not move a member's data."""


def outdated(live: etree._Element, target: etree._Element, resource: str, nodes: Collection[str]) -> list[str]:
    """Return those *nodes* on which the primitive *resource* must restart to get from the CIB *live* to *target*.

    The result is empty if the instances cannot change in turn, or if the agent is not one of Quorate's.
    """
    old = _primitive(live, resource)
    new = _primitive(target, resource)
    if old is None or new is None or old.get("type") != new.get("type") or objects.is_address(live, resource):
        return []
    changes = {node: {name for name, _ in _values(old, node).items() ^ _values(new, node).items()} for node in nodes}
    if any(_is_shared(new.get("type", ""), name) for names in changes.values() for name in names):
        return []
    return [node for node, names in changes.items() if names]


def keeping(target: etree._Element, source: etree._Element, kept: Mapping[str, Collection[str]]) -> etree._Element:
    """Return a copy of the CIB *target* in which some instances keep their parameters from the CIB *source*.

    *kept* maps each node to the ids of the primitives that keep their parameters there. It must list every node, also
    the nodes that keep nothing. Reloadable parameters are not affected.
    """
    result = copy.deepcopy(target)
    for resource in {resource for resources in kept.values() for resource in resources}:
        old = _primitive(source, resource)
        new = _primitive(result, resource)
        if old is not None and new is not None:
            _assign(new, {node: _values(old if resource in kept[node] else new, node) for node in kept})
    return result


def restored(live: etree._Element, before: etree._Element, resources: Collection[str]) -> etree._Element:
    """Return a copy of the CIB *live* in which the primitives *resources* have their parameters from *before*."""
    result = copy.deepcopy(live)
    for resource in resources:
        old = _primitive(before, resource)
        new = _primitive(result, resource)
        if old is not None and new is not None:
            new[:] = [*copy.deepcopy(old.findall(_SETS)), *(child for child in new if child.tag != _SETS)]
    return result


def _is_shared(agent: str, name: str) -> bool:
    is_port = name.rpartition("_")[2] == "port" and name != "metrics_port"
    return is_port or name in (*_SHARED, _DATA.get(agent))


def _primitive(cib: etree._Element, resource: str) -> etree._Element | None:
    """Return the cloned primitive *resource*, or None if its parameters cannot change one node at a time.

    The primitive must have one of Quorate's agents, and no rules or id references that the operator has added.
    """
    path = "configuration/resources/clone//primitive[@id=$id][@provider='quorate']"
    foreign = f"{_SETS}[rule or descendant-or-self::*/@id-ref][not(starts-with(@id, '{_NODE_SET}'))]"
    return next(iter(cib.xpath(f"{path}[not({foreign})]", id=resource)), None)


def _values(primitive: etree._Element, node: str) -> dict[str, str]:
    """Return the parameters on *node* that the agent cannot reload."""
    reloadable = builtin_reloadable_parameters(f"ocf:quorate:{primitive.get('type')}") or ()
    pairs = primitive.xpath(f"{_SETS}[not(rule) or rule/expression/@value=$node]/nvpair", node=node)
    return {pair.get("name"): pair.get("value", "") for pair in reversed(pairs) if pair.get("name") not in reloadable}


def _assign(primitive: etree._Element, by_node: Mapping[str, Mapping[str, str]]) -> None:
    """Give *primitive* the parameters in *by_node*.

    Each node gets its own attribute set for the parameters that differ, because one set cannot remove a parameter of
    another set, and Pacemaker counts an explicit default value as a change too.
    """
    names = {name for node, values in by_node.items() for name, _ in values.items() ^ _values(primitive, node).items()}
    unset(primitive, _SETS, names)
    editor = Editor(next(primitive.iterancestors("configuration")))
    common = set.intersection(*(set(values.items()) for values in by_node.values()))
    for name, value in sorted(pair for pair in common if pair[0] in names):
        editor.set(primitive, _SETS, name, value)
        names.remove(name)
    for number, (node, values) in enumerate(by_node.items(), 1):
        prefix = f"{_NODE_SET}-{primitive.get('id')}-{number}"
        expression = E.expression(id=f"{prefix}-node", attribute="#uname", operation="eq", value=node)
        pairs = [E.nvpair(id=f"{prefix}-{name}", name=name, value=values[name]) for name in sorted(names & set(values))]
        if pairs:
            primitive.append(E(_SETS, E.rule(expression, id=f"{prefix}-rule", score="0"), *pairs, id=prefix))
