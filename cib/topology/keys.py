"""What may stand in a topology file: every key, with what it takes. :mod:`quorate.cib.topology.shape` says what for."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.agents.registry import AGENTS
from quorate.cib import options
from quorate.cib.options import Kind
from quorate.cib.topology.shape import TEXT, VALUE, Either, Key, Record, Scalar, Sequence, Shape, Table
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Parameter

_WORD = Scalar(pattern="[A-Za-z_][A-Za-z0-9_.-]*")
_NAMES = Sequence(TEXT)
_FLAG = options.FLAG
_COUNT = Scalar(("integer",))


def values(kinds: Mapping[str, Kind], what: str) -> Record:
    """A record of Pacemaker's own options."""
    return Record({name: Key(kind) for name, kind in kinds.items()}, what)


RESOURCE_META = values(options.RESOURCE_META, "meta attribute")
CLONE_META = values(options.CLONE_META, "meta attribute")
ANY_CLONE_META = values(options.ANY_CLONE_META, "meta attribute")
PROMOTABLE_META = values(options.PROMOTABLE_META, "meta attribute")
OPERATION = values(options.OPERATION, "operation attribute")
CLUSTER_OPTIONS = values(options.CLUSTER, "cluster option")

CLUSTER = Record(
    {
        "name": Key(_WORD, "Written as cluster-name."),
        "options": Key(CLUSTER_OPTIONS, "Cluster properties of Pacemaker, by their own names."),
        "resource-defaults": Key(RESOURCE_META, "Meta attributes of every resource."),
        "operation-defaults": Key(OPERATION, "Attributes of every operation."),
    }
)

_PLACE = {
    "roles": Key(_NAMES, "What the node is for; a service or resource may say `on: [role]`."),
    "attributes": Key(Table(VALUE), "Node attributes, for rules of your own."),
    "utilization": Key(Table(_COUNT), "What the node has, for placement-strategy."),
}
NODE = Record(
    {
        "name": Key(TEXT, "What `uname -n` prints.", must=True),
        "address": Key(TEXT, "The node's IP address.", must=True),
        **_PLACE,
    }
)
_TIMES = Record(
    {"interval": Key(options.TIME, "How often a monitor comes."), "timeout": Key(options.TIME)},
    "key of an operation",
)
REMOTE = Record(
    {
        "name": Key(TEXT, "A name, or several: compute[001-300].", must=True),
        "address": Key(TEXT, "An address, or as many: 10.0.[0-1].[1-150], or 10.0.0.1-10.0.1.44; left out: the name."),
        "parameters": Key(Table(VALUE), "Parameters of ocf:pacemaker:remote, such as port and reconnect_interval."),
        "operations": Key(Record({name: Key(_TIMES) for name in ("monitor", "start", "stop")}, "operation")),
        "meta": Key(RESOURCE_META),
        **_PLACE,
    }
)

TEMPLATES = ("ipmi", "redfish", "sbd", "watchdog", "libvirt", "external")
DEVICE = Record(
    {
        "name": Key(
            _WORD, "The resource's id; with a template of one device a node, the beginning of each id.", must=True
        ),
        "agent": Key(TEXT, "A fence agent by its bare name, such as fence_ipmilan."),
        "template": Key(Scalar(choices=TEMPLATES), "A kind of device whose agent and parameters are known."),
        "nodes": Key(_NAMES, "The nodes that it can switch off; left out: all."),
        "hosts": Key(Table(VALUE), "For a template: per node, the board's address, the domain or the plug."),
        "timeout": Key(options.TIME, "For watchdog: stonith-watchdog-timeout."),
        "parameters": Key(Table(VALUE), "The agent's own parameters. Never a secret: passwd_script, password_file."),
        "operations": Key(
            Record(
                {"monitor": Key(_TIMES), "start": Key(Record({"timeout": Key(options.TIME)}))},
                "operation of a fencing device",
            )
        ),
        "meta": Key(RESOURCE_META),
    }
)
LEVEL = Record(
    {
        "nodes": Key(_NAMES, "For these nodes; left out, and without pattern and attribute: for every node."),
        "pattern": Key(TEXT, "For the nodes whose names match this regular expression."),
        "attribute": Key(TEXT, "For the nodes on which this attribute has the value `value`."),
        "value": Key(TEXT),
        "devices": Key(
            Sequence(Sequence(TEXT, least=1), least=1),
            "The levels in turn, each a list of devices that work together; {node} stands for the node's name.",
            must=True,
        ),
    }
)

_ORDERING = Scalar(choices=("optional", "mandatory"))
_PLACEMENT = {
    "on": Key(_NAMES, "Roles, or members, or remotes: the nodes that it may run on."),
    "prefers": Key(Table(options.SCORE), "Scores of single nodes."),
    "utilization": Key(Table(_COUNT), "What an instance needs of its node."),
    "after": Key(_NAMES, "What starts first."),
    "ordering": Key(_ORDERING, "The kind of the orders towards `after`."),
}
SERVICE = Record(
    {
        "id": Key(_WORD, "Id of the primitive."),
        "parameters": Key(Table(VALUE), "The agent's parameters: `quorate agent show NAME`."),
        "operations": Key(Table(values({**options.OPERATION, "interval": options.TIME}, "operation attribute"))),
        "meta": Key(CLONE_META, "Meta attributes of the clone."),
        **_PLACEMENT,
    }
)
_AGENT = Scalar(pattern="(ocf:[^:]+|systemd|service|lsb):[^:]+")
RESOURCE_OPERATION = values(
    {**options.OPERATION, "interval": options.TIME, "role": options.ROLE, "depth": options.COUNT}, "operation attribute"
)
_OPERATIONS = Table(RESOURCE_OPERATION)
_PRIMITIVE = {
    "agent": Key(_AGENT, "standard:provider:type, such as ocf:heartbeat:IPaddr2 or systemd:haproxy."),
    "parameters": Key(Table(VALUE), "Checked against the agent's metadata where it is installed."),
    "operations": Key(_OPERATIONS, "By name; a second monitor as monitor-WORD."),
    "meta": Key(RESOURCE_META),
    "utilization": _PLACEMENT["utilization"],
}
GROUP_MEMBER = Record({"name": Key(_WORD, "The primitive's id.", must=True), **_PRIMITIVE})
RESOURCE = Record(
    {
        **_PRIMITIVE,
        "group": Key(Sequence(GROUP_MEMBER, least=1), "Primitives that run together, started in this order."),
        "clone": Key(
            Either((_FLAG, ANY_CLONE_META)), "An instance on every node it may run on: true, or meta attributes."
        ),
        "promotable": Key(Either((_FLAG, PROMOTABLE_META)), "A clone whose instances can be promoted."),
        **_PLACEMENT,
        "with": Key(_NAMES, "Runs where these run; NAME:promoted where it is promoted."),
    }
)

PROXY = Record({key: _PRIMITIVE[key] for key in ("agent", "parameters", "operations")})
FRONTEND = Record(
    {
        "kind": Key(
            Scalar(choices=("virtual-ip", "round-robin")), "One address that moves, or one for each node.", must=True
        ),
        "addresses": Key(Table(TEXT), "virtual-ip: NAME: ADDRESS; round-robin: NODE: ADDRESS.", must=True),
        "prefix": Key(_COUNT, "Length of the network's prefix."),
        "interface": Key(TEXT, "The network interface."),
        "haproxy": Key(
            Either((_FLAG, PROXY)),
            "The proxy beside every address: its agent (default systemd:haproxy), or false for none.",
        ),
        "serves": Key(_NAMES, "Without a proxy: the services that must run where an address is."),
        "on": _PLACEMENT["on"],
    }
)

CALENDAR = Record(
    {
        name: Key(options.RANGE)
        for name in ("hours", "monthdays", "weekdays", "yeardays", "months", "weeks", "years", "weekyears")
    }
)
WHEN = Record(
    {
        "calendar": Key(CALENDAR, "Local time: hours: 9-16, weekdays: 1-5 (1 is Monday)."),
        "from": Key(TEXT, "A date and time, ISO 8601."),
        "until": Key(TEXT, "A date and time, ISO 8601."),
        "agent": Key(TEXT, "For resources of this agent: ocf:heartbeat:IPaddr2, systemd:haproxy."),
        "operation": Key(TEXT, "For operations of this name."),
        "interval": Key(options.TIME, "And this interval."),
    }
)
DEFAULTS = Record(
    {
        "name": Key(_WORD, "Id of the set.", must=True),
        "for": Key(Scalar(choices=("resources", "operations")), must=True),
        "when": Key(WHEN, "All of these must hold.", must=True),
        "values": Key(Either((RESOURCE_META, OPERATION)), "Meta attributes, or attributes of operations.", must=True),
    }
)
RECIPIENT = Record({"value": Key(VALUE, must=True), "attributes": Key(Table(VALUE))})
ALERT = Record(
    {
        "name": Key(_WORD, "Id of the alert.", must=True),
        "path": Key(Scalar(pattern="/.+"), "The program that is told, the same on every node.", must=True),
        "parameters": Key(Table(VALUE), "Environment of the program."),
        "meta": Key(values(options.ALERT_META, "meta attribute")),
        "events": Key(
            Sequence(Scalar(choices=("nodes", "fencing", "resources", "attributes"))), "Left out: all but attributes."
        ),
        "attributes": Key(_NAMES, "Only these node attributes."),
        "recipients": Key(Sequence(Either((VALUE, RECIPIENT)))),
    }
)
INVARIANTS = Record(
    {
        "active": Key(Table(_COUNT), "The least number of instances after a fault, by service, and `default`."),
        "undisturbed": Key(_FLAG, "No healthy instance is restarted or moved."),
        "fencing": Key(_FLAG, "No more nodes are fenced than have failed."),
        "unique": Key(_FLAG, "What runs once never runs twice."),
        "recovery": Key(_FLAG, "Everything is back when the fault is gone."),
        "even_split": Key(_FLAG, "`active` holds after a split into two equal halves, too (default false)."),
    }
)


def _parameter(parameter: Parameter) -> Shape:
    if parameter.type == "boolean":
        return _FLAG
    if parameter.type == "select":
        return Scalar(choices=tuple(parameter.choices))
    return VALUE


def service(agent: type[Agent]) -> Record:
    """The declaration of one service: that of all, with the agent's own parameters."""
    parameters = {each.name: Key(_parameter(each), " ".join(each.shortdesc.split())) for each in agent.parameters}
    return Record({**SERVICE.keys, "parameters": Key(Record(parameters, f"parameter of {agent.name}"))})


SERVICES = Record({agent.name: Key(service(agent), agent.shortdesc) for agent in AGENTS}, "service")

TOPOLOGY = Record(
    {
        "base": Key(TEXT, "Another topology file that this one changes."),
        "cluster": Key(CLUSTER, "Name, cluster properties, defaults."),
        "nodes": Key(Sequence(NODE, least=1), "The members, in the order of corosync's node ids.", must=True),
        "remotes": Key(Sequence(REMOTE), "pacemaker_remote nodes."),
        "fencing": Key(
            Either((Scalar(choices=("none",)), Sequence(DEVICE, least=1))),
            "What cuts a node's power, or the word none.",
            must=True,
        ),
        "levels": Key(Sequence(LEVEL), "Which devices are tried in turn."),
        "services": Key(SERVICES, "Our agents, each a clone.", must=True),
        "ordering": Key(_ORDERING, "The kind of all start orders."),
        "resources": Key(Table(RESOURCE), "Resources of any other provider."),
        "frontend": Key(FRONTEND, "What clients connect to."),
        "defaults": Key(Sequence(DEFAULTS), "Defaults that hold at some times or for some resources."),
        "tags": Key(Table(Sequence(TEXT, least=1)), "Names for several resources."),
        "alerts": Key(Sequence(ALERT), "Programs that are told of events."),
        "invariants": Key(INVARIANTS, "What `quorate cib prove` holds this topology to."),
        "extra": Key(
            Record({"resources": Key(Scalar()), "constraints": Key(Scalar())}, "place"), "XML for what is not modelled."
        ),
    }
)
