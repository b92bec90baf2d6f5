"""Decide whether the front end (the floating addresses, DNS aliases and HAProxy's listeners) moves.

Also derive the CIBs that have both the old and the new front end. There is no I/O here.

The old front end is whatever the live CIB and the nodes' haproxy.cfg have beyond the topology. So after an
interruption, a run can lead to any topology. :mod:`..changes.move_front_end` has the steps.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import SplitResult

from lxml import etree
from lxml.builder import E

from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cib.objects import HANDOVER
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.cib.topology.model import Listener, Topology
from quorate.lib.errors import Problem

_TEMPORARY = "quorate-deploy-address-"


@dataclass(frozen=True)
class OldFrontEnd:
    """The *listeners* of HAProxy, and the floating addresses and DNS aliases (*hosts*), that the topology lacks."""

    listeners: tuple[Listener, ...]
    hosts: tuple[str, ...]

    def serves(self, url: SplitResult) -> bool:
        """Return whether *url* stops working when these listeners, addresses and aliases are removed."""
        ports = {listener.socket.rpartition(":")[2] for listener in self.listeners}
        return url.hostname in self.hosts or url.netloc.rpartition(":")[2] in ports

    def added_to(self, topology: Topology) -> Topology:
        """Return a copy of *topology* whose rendered files also serve these listeners, addresses and aliases."""
        frontend = replace(topology.frontend, old_listeners=self.listeners, old_hosts=self.hosts)
        return replace(topology, frontend=frontend)


def old_front_end(
    present: Collection[Listener], wanted: Collection[Listener], live: etree._Element, target: etree._Element
) -> OldFrontEnd:
    """Return the listeners, floating addresses and DNS aliases that are in use, but that the topology lacks.

    This compares the *present* listeners with the *wanted* ones, and the CIB *live* with the CIB *target*.
    """
    services = {listener.service for listener in wanted}
    sockets = {listener.socket for listener in wanted}
    listeners = {old.socket: old for old in sorted(present) if old.service in services and old.socket not in sockets}
    hosts = set(_hosts(live).values()) - set(_hosts(target).values())
    return OldFrontEnd(tuple(listeners.values()), tuple(sorted(hosts)))


def may_end_urls(site: Site, present: Collection[Listener], wanted: Collection[Listener]) -> bool:
    """Return whether an API's URL may stop working.

    That is so if an API loses a socket or changes its protocol, or if the *present* listeners are unknown.
    """
    apis = {service.name for service in site.services.values() if service.is_http}
    before, after = (
        {(socket, "ssl" in options.split()) for service, socket, options in listeners if service in apis}
        for listeners in (present, wanted)
    )
    return not present or not before <= after


def replaces_address(site: Site, live: etree._Element, target: etree._Element) -> bool:
    """Return whether a resource of the front end gets another IP address.

    The catalog cannot show this if its URLs have a host name instead of the address.
    """
    present = _hosts(live)
    ours = dict(site.frontend.addresses).values()
    return any(host in ours and present.get(name, host) != host for name, host in _hosts(target).items())


def catalog_clients(site: Site) -> frozenset[str]:
    """Return the names of the services that keep the URLs which they first find in Keystone's catalog."""
    names = frozenset(service.name for service in site.services.values() if service.project or service.is_http)
    return names - {"keystone"}


def require_free_ports(present: Collection[Listener], wanted: Sequence[Listener]) -> None:
    """Raise Problem if a service is to get a port at which clients still reach another service."""
    services = {listener.service for listener in wanted}
    owners = {listener.socket: listener.service for listener in present if listener.service in services}
    for service, socket, _ in wanted:
        if (owner := owners.get(socket, service)) != service:
            raise Problem(
                f"frontend.ports.{service}: clients still reach {owner} at {socket}, so nothing was changed. "
                f"First deploy {owner} with an unused port, and then this topology"
            )


def require_same_records(live: etree._Element, target: etree._Element, nodes: Collection[str]) -> None:
    """Raise Problem if an alias loses an address of one of *nodes*, as it would in a move of the front end."""
    present = _values(live, "dns-alias", "addresses")
    for alias, addresses in _values(target, "dns-alias", "addresses").items():
        lost = set(present.get(alias, "").split()) - set(addresses.split())
        if any(pair.partition("=")[0] in nodes for pair in lost):
            raise Problem(
                f"frontend.dns.aliases: {_hosts(target)[alias]} cannot lead to both the old and the new front end, so "
                "nothing was changed. First deploy the new front end with another name for that alias. Then delete "
                "the records of the old name, and deploy this topology"
            )


def resources(cib: etree._Element) -> dict[str, str]:
    """Map the primitive of each floating address and DNS alias in *cib* to its top-level resource."""
    tops = objects.primitives(cib)
    return {name: tops[name] for name in _hosts(cib)}


def beside(live: etree._Element, topology: Topology, new_services: Collection[str]) -> etree._Element:
    """Return a CIB for *topology* whose new floating addresses can run beside those of the CIB *live*.

    No existing address is changed or defined twice. A new address gets a temporary resource while its final resource
    still holds the old address. The aliases of *new_services* are left out, because they would have no address to
    publish.
    """
    present = _hosts(objects.without_handover(live))
    ours = dict(topology.frontend.addresses).values()
    postponed = {resource.top_id for resource in topology.resources if resource.alias_of in new_services}
    temporary = []
    for resource in topology.resources:
        address = dict(resource.primitives[0].parameters).get("ip", "")
        if address not in ours or present.get(resource.name) == address:
            continue
        if address in present.values():
            postponed.add(resource.name)
        elif resource.name in present:
            postponed.add(resource.name)
            name = _TEMPORARY + address.replace(":", "_")
            temporary.append(replace(resource, name=name, primitives=(replace(resource.primitives[0], id=name),)))
    both = replace(topology, resources=(*topology.resources, *temporary))
    return objects.without(parse(render_cib(build(both))), postponed)


def holders(live: etree._Element, wanted: etree._Element) -> dict[str, str]:
    """Map each address and alias of the CIB *wanted* to the primitive that has it in the CIB *live*, if any."""
    present = {host: name for name, host in _hosts(live).items()}
    return {name: present[host] for name, host in _hosts(wanted).items() if host in present}


def add_handover(cib: etree._Element, predecessors: Mapping[str, str], ending: Collection[str]) -> None:
    """Add constraints to *cib* that hand each address over from its old resource to its new resource.

    *predecessors* maps each new resource to the old resource that must stop first. The constraints also stop the old
    resources in *ending*. Pacemaker cannot rename a resource. If the old resource were only deleted, its stop could
    come last, and would then remove the address from the interface.
    """
    (constraints,) = cib.findall("configuration/constraints")
    for name, predecessor in predecessors.items():
        prefix = f"{HANDOVER}-{name}"
        actions = {"first": predecessor, "first-action": "stop", "then": name, "then-action": "start"}
        constraints.append(E.rsc_order(actions, id=f"{prefix}-order", kind="Optional", symmetrical="false"))
        if predecessor in ending:
            everywhere = E.expression(id=f"{prefix}-nodes", attribute="#uname", operation="defined")
            rule = E.rule(everywhere, id=f"{prefix}-rule", score="-INFINITY")
            constraints.append(E.rsc_location(rule, id=f"{prefix}-stop", rsc=predecessor))


def _hosts(cib: etree._Element) -> dict[str, str]:
    return _values(cib, "IPaddr2", "ip") | _values(cib, "dns-alias", "name")


def _values(cib: etree._Element, agent: str, parameter: str) -> dict[str, str]:
    """Return the *parameter* of each primitive with *agent*, by its id. The front end has no groups."""
    path = "configuration/resources//primitive[@type=$agent][not(parent::group)]/instance_attributes/*[@name=$name]"
    pairs = cib.xpath(path, agent=agent, name=parameter)
    return {pair.getparent().getparent().get("id"): pair.get("value", "") for pair in pairs}
