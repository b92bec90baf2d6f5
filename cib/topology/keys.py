"""Declarations of all topology keys. The descriptions appear in the output of ``quorate cib schema``."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.agents.registry import SERVICE_AGENTS, load
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.options import Kind
from quorate.cib.topology.compute_keys import COMPUTE
from quorate.cib.topology.declaration_keys import FACTS
from quorate.cib.topology.model import NdbCommits, TlsMode
from quorate.cib.topology.shape import TEXT, VALUE, Either, Key, Record, Scalar, Sequence, Shape, Table
from quorate.cib.topology.workers import WORKERS
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import Parameter

_ID = Scalar(pattern="[A-Za-z_][A-Za-z0-9_.-]*")
_NAMES = Sequence(TEXT)
_FLAG = options.FLAG
_COUNT = Scalar(("integer",))


def is_proxied(agent: type[Agent]) -> bool:
    """Return whether HAProxy can offer the service."""
    return bool(agent.proxy_port) or any(parameter.name == "probe_path" for parameter in agent.parameters)


def _options_record(kinds: Mapping[str, Kind], label: str) -> Record:
    """Return the record for a table of Pacemaker options."""
    return Record({name: Key(kind) for name, kind in kinds.items()}, label)


RESOURCE_META = _options_record(options.RESOURCE_META, "meta attribute")
SERVICE_META = _options_record(options.SERVICE_META, "meta attribute")
ANY_CLONE_META = _options_record(options.ANY_CLONE_META, "meta attribute")
PROMOTABLE_META = _options_record(options.PROMOTABLE_META, "meta attribute")
OPERATION = _options_record(options.OPERATION, "operation attribute")
CLUSTER_OPTIONS = _options_record(options.CLUSTER, "cluster option")

CLUSTER = Record(
    {
        "name": Key(_ID, "Value of the cluster-name property."),
        "options": Key(CLUSTER_OPTIONS, "Pacemaker cluster properties."),
        "resource-defaults": Key(RESOURCE_META, "Default meta attributes (rsc_defaults)."),
        "operation-defaults": Key(OPERATION, "Default operation attributes (op_defaults)."),
    }
)

_NODE_PROPERTIES = {
    "roles": Key(_NAMES, "Labels that services and resources select with `on: [role]`."),
    "attributes": Key(Table(VALUE), "Permanent node attributes."),
}
NODE = Record(
    {
        "name": Key(TEXT, "Node name, as printed by `uname -n`.", required=True),
        "address": Key(TEXT, "The node's IP address.", required=True),
        "ring1-address": Key(TEXT, "Its IP address on a second network, for a redundant Corosync link."),
        **_NODE_PROPERTIES,
    },
)
_TIMING = Record(
    {"interval": Key(options.TIME, "Monitor interval."), "timeout": Key(options.TIME)},
    "operation attribute",
)
REMOTE = Record(
    {
        "name": Key(TEXT, "Node name, or a range such as compute[001-300].", required=True),
        "address": Key(TEXT, "One address per name: 10.0.[0-1].[1-150] or 10.0.0.1-10.0.1.44. Default: the name."),
        "parameters": Key(Table(VALUE), "Parameters of ocf:pacemaker:remote, such as port and reconnect_interval."),
        "operations": Key(Record({name: Key(_TIMING) for name in ("monitor", "start", "stop")}, "operation")),
        "meta": Key(RESOURCE_META),
        **_NODE_PROPERTIES,
    },
)

TEMPLATES = ("ipmi", "redfish", "sbd", "watchdog", "libvirt", "external")
DEVICE = Record(
    {
        "name": Key(_ID, "Resource id. The ipmi and redfish templates append -NODE.", required=True),
        "agent": Key(TEXT, "Fence agent without the stonith: prefix, such as fence_ipmilan."),
        "template": Key(Scalar(choices=TEMPLATES), "Preset agent and parameters for a common device type."),
        "nodes": Key(_NAMES, "Nodes that the device can fence. Default: all."),
        "hosts": Key(Table(VALUE), "With a template: the BMC address, libvirt domain or plug of each node."),
        "timeout": Key(options.TIME, "With the watchdog template: stonith-watchdog-timeout."),
        "parameters": Key(Table(VALUE), "Fence agent parameters. For secrets, use passwd_script or password_file."),
        "operations": Key(
            Record(
                {"monitor": Key(_TIMING), "start": Key(Record({"timeout": Key(options.TIME)}))},
                "fencing device operation",
            )
        ),
        "meta": Key(_options_record(options.DEVICE_META, "meta attribute")),
    }
)
LEVEL = Record(
    {
        "nodes": Key(_NAMES, "Target nodes. Default: all nodes, unless `pattern` or `attribute` is set."),
        "pattern": Key(TEXT, "Target the nodes whose names match this regular expression."),
        "attribute": Key(TEXT, "Target the nodes on which this attribute has the value `value`."),
        "value": Key(TEXT),
        "devices": Key(
            Sequence(Sequence(TEXT, min_items=1), min_items=1),
            "Levels in the order they are tried, each a list of devices. {node} is replaced by the node name.",
            required=True,
        ),
    }
)

_ORDERING = Scalar(choices=("optional", "mandatory"))
_PLACEMENT = {
    "on": Key(_NAMES, "Nodes it may run on: roles, `members` or `remotes`. Default: members."),
    "prefers": Key(Table(options.SCORE), "Location scores by node name."),
    "after": Key(_NAMES, "Services or resources that start before this one."),
    "ordering": Key(_ORDERING, "Kind of the order constraints created by `after`."),
}
SERVICE = Record(
    {
        "id": Key(_ID, "Id of the primitive."),
        "clone_id": Key(_ID, "Id of the clone. Default: ID-clone."),
        "parameters": Key(Table(VALUE), "Agent parameters, as listed by `quorate agent show NAME`."),
        "operations": Key(
            Table(_options_record({**options.OPERATION, "interval": options.TIME}, "operation attribute"))
        ),
        "meta": Key(SERVICE_META, "Meta attributes of the clone."),
        **_PLACEMENT,
    },
)
_AGENT = Scalar(pattern="(ocf:[^:]+|systemd|service|lsb):[^:]+")
RESOURCE_OPERATION = _options_record(
    {**options.OPERATION, "interval": options.TIME, "role": options.ROLE, "depth": options.COUNT}, "operation attribute"
)
_OPERATIONS = Table(RESOURCE_OPERATION)
_PRIMITIVE = {
    "agent": Key(_AGENT, "standard:provider:type, such as ocf:heartbeat:IPaddr2 or systemd:haproxy."),
    "parameters": Key(Table(VALUE), "Agent parameters. Validated if the agent is installed locally."),
    "operations": Key(_OPERATIONS, "Operations by name. Name additional monitors monitor-SUFFIX."),
    "meta": Key(RESOURCE_META),
}
GROUP_MEMBER = Record({"name": Key(_ID, "The primitive's id.", required=True), **_PRIMITIVE})
RESOURCE = Record(
    {
        **_PRIMITIVE,
        "group": Key(Sequence(GROUP_MEMBER, min_items=1), "Primitives that run together, started in this order."),
        "clone": Key(Either((_FLAG, ANY_CLONE_META)), "Clone the resource: true, or the clone's meta attributes."),
        "promotable": Key(Either((_FLAG, PROMOTABLE_META)), "A clone whose instances can be promoted."),
        **_PLACEMENT,
        "with": Key(_NAMES, "Services or resources to colocate with. NAME:promoted selects the promoted instance."),
    },
)

PROXY = Record({key: _PRIMITIVE[key] for key in ("agent", "parameters", "operations")})
FRONTEND_KINDS = ("local", "virtual-ip", "round-robin")
ADDRESS = Record(
    {
        "address": Key(TEXT, "IP address, optionally followed by /PREFIX.", required=True),
        "prefix": Key(_COUNT, "Network prefix length."),
        "interface": Key(TEXT, "The network interface."),
        "parameters": Key(Table(VALUE), "Further parameters of ocf:heartbeat:IPaddr2."),
    }
)
PORTS = Record(
    {agent.name: Key(_COUNT) for agent in SERVICE_AGENTS if is_proxied(agent)}, "proxied service", declared=_COUNT
)
ALIAS = Record(
    {
        "service": Key(TEXT, "The service or cloned resource that the name leads to.", required=True),
        "port": Key(_COUNT, "TCP port that a published address must accept, or 0. Default: the HTTP port."),
    }
)
DNS = Record(
    {
        "server": Key(TEXT, "IP address of the zone's primary server.", required=True),
        "port": Key(_COUNT, "The server's port. Default: 53."),
        "zone": Key(TEXT, "The zone to update.", required=True),
        "ttl": Key(options.TIME, "TTL of the records. Default: 5s."),
        "key_file": Key(TEXT, "The TSIG key on the nodes. Default: /etc/quorate/dns-alias.key."),
        "check_timeout": Key(options.TIME, "How long to wait for the server or a service. Default: 3s."),
        "aliases": Key(Table(Either((TEXT, ALIAS))), "NAME: SERVICE. Names are relative to the zone.", required=True),
    }
)
FRONTEND = Record(
    {
        "kind": Key(
            Scalar(choices=FRONTEND_KINDS),
            "HAProxy on the loopback address only, floating addresses, or one address per node for round-robin DNS.",
            required=True,
        ),
        "addresses": Key(
            Table(Either((TEXT, ADDRESS, Sequence(Either((TEXT, ADDRESS)), min_items=1)))),
            "virtual-ip: NAME: ADDRESS; round-robin: NODE: ADDRESS. A list gives several, such as IPv4 and IPv6.",
        ),
        "prefix": Key(_COUNT, "Default network prefix length."),
        "interface": Key(TEXT, "Default network interface."),
        "parameters": Key(Table(VALUE), "Further parameters of ocf:heartbeat:IPaddr2, for all addresses."),
        "ports": Key(PORTS, "The ports that HAProxy listens on, by service."),
        "names": Key(_NAMES, "DNS names that clients use, for Horizon's ALLOWED_HOSTS."),
        "dns": Key(DNS, "Round-robin DNS names that lead to the nodes where a service is usable."),
        "certificate": Key(Scalar(pattern="/.+"), "PEM file on the nodes, with which HAProxy serves HTTPS."),
        "haproxy": Key(
            Either((_FLAG, PROXY)),
            "The proxy that the addresses are colocated with (default agent: ocf:quorate:haproxy), or false.",
        ),
        "serves": Key(_NAMES, "With `haproxy: false`: the services that the addresses are colocated with."),
        "on": _PLACEMENT["on"],
    }
)

QUEUE_TYPES = ("transient", "mirrored", "quorum")
CONFIG = Record(
    {
        "ndb-archive": Key(TEXT, "The archive of MySQL Cluster that `quorate deploy` installs, relative to this file."),
        "ndb-commits": Key(
            Scalar(choices=tuple(kind.value for kind in NdbCommits)),
            "Required with MySQL Cluster. `replicated` can lose the last seconds if the whole database fails. "
            "`durable` waits for the disks, is much slower, and needs a restore after 3.4 years.",
        ),
        "nova-purge-days": Key(
            _COUNT, "Archive and purge the rows that Nova deleted more than this many days ago. By default, they stay."
        ),
        "corosync": Key(Table(VALUE), "Options of the totem section of corosync.conf."),
        "haproxy": Key(Table(VALUE), "Keywords of the global section of haproxy.cfg."),
        "galera": Key(Table(VALUE), "MariaDB server options."),
        "rabbitmq": Key(Table(VALUE), "Settings of rabbitmq.conf."),
        "rabbitmq-env": Key(Table(VALUE), "Variables of rabbitmq-env.conf."),
        "memcached": Key(Table(VALUE), "Long options of memcached, if a clone in `resources` runs it."),
        "openstack": Key(Table(Table(Table(VALUE))), "oslo.config options, by project and section."),
        "queues": Key(
            Scalar(choices=QUEUE_TYPES),
            "The type of OpenStack's queues. By default, RabbitMQ's version decides between `mirrored` and `quorum`, "
            "and a new site that is only rendered gets `quorum`. `transient` queues are mirrored too, but not durable.",
        ),
        "other-services": Key(_NAMES, "Services to configure on every node although other agents manage them."),
    }
)

INVARIANTS = Record(
    {
        "active": Key(Table(_COUNT), "Minimum active instances after a fault, by service name or `default`."),
        "undisturbed": Key(_FLAG, "No healthy instance is restarted or moved."),
        "fencing": Key(_FLAG, "No more nodes are fenced than have failed."),
        "unique": Key(_FLAG, "A single-instance resource is never active on two nodes."),
        "recovery": Key(_FLAG, "All instances run again after the fault ends."),
        "ordered": Key(_FLAG, "A resource that runs with a promoted instance starts after the promotion."),
        "progress": Key(_FLAG, "Every action that the scheduler plans can begin."),
        "traffic": Key(_FLAG, "Floating addresses leave a lost node even if it cannot be fenced."),
    }
)


def _parameter_shape(parameter: Parameter) -> Shape:
    if parameter.type == "boolean":
        return _FLAG
    if parameter.type == "select":
        return Scalar(choices=tuple(parameter.choices))
    return VALUE


def _service_record(agent: type[Agent]) -> Record:
    """Return :data:`SERVICE` with its parameters restricted to those of *agent*."""
    parameters = {
        parameter.name: Key(_parameter_shape(parameter), " ".join(parameter.shortdesc.split()))
        for parameter in agent.parameters
    }
    return Record({**SERVICE.keys, "parameters": Key(Record(parameters, f"parameter of {agent.name}"))})


def _declaration_record(generic: str) -> Record:
    """Return the keys of a service that the agent *generic* runs."""
    agent = Key(Scalar(choices=(generic,)), "The generic agent that runs the service.", required=True)
    usual = {name: key for name, key in _service_record(load(generic)).keys.items() if name != "id"}
    removed = {"id": "is not allowed for a declared service, whose id is its name"}
    return Record({"agent": agent, **FACTS[generic], **usual}, removed=removed)


DECLARATIONS = {generic: _declaration_record(generic) for generic in FACTS}
SERVICES = Record(
    {agent.name: Key(_service_record(agent), agent.shortdesc) for agent in SERVICE_AGENTS},
    "service",
    declared=Either(tuple(DECLARATIONS.values())),
)

TOPOLOGY = Record(
    {
        "base": Key(TEXT, "Topology file that this file is merged into, relative to this file."),
        "cluster": Key(CLUSTER, "Name, cluster properties, defaults."),
        "nodes": Key(Sequence(NODE, min_items=1), "Cluster nodes, in corosync node id order.", required=True),
        "remotes": Key(Sequence(REMOTE), "pacemaker_remote nodes."),
        "fencing": Key(
            Either((Scalar(choices=("none", "existing")), Sequence(DEVICE, min_items=1))),
            "Fencing devices, `existing` to keep the cluster's own, or `none` to disable fencing.",
            required=True,
        ),
        "levels": Key(Sequence(LEVEL), "Fencing levels: the order in which devices are tried."),
        "services": Key(SERVICES, "Services managed by ocf:quorate agents. Each becomes a clone.", required=True),
        "ordering": Key(_ORDERING, "Default kind of order constraints."),
        "resources": Key(Table(RESOURCE), "Resources managed by other agents."),
        "frontend": Key(FRONTEND, "Client-facing IP addresses and HAProxy."),
        "compute": Key(COMPUTE, "Settings to keep in place on the hypervisors."),
        "tls": Key(
            Scalar(choices=tuple(map(str, TlsMode))),
            "Which connections use TLS. Default: services, but a site that was set up without TLS keeps sst.",
        ),
        "workers": Key(WORKERS, "Processes on each node, for all services or by service. Default: by the node's size."),
        "config": Key(CONFIG, "Settings for `quorate config render`. They do not affect the CIB."),
        "invariants": Key(INVARIANTS, "Properties that `quorate cib prove` checks."),
        "extra": Key(
            Record({"resources": Key(Scalar()), "constraints": Key(Scalar())}, "section"),
            "Raw XML to copy into the CIB.",
        ),
    },
)
