"""Rules about floating addresses that clients may be unable to reach."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from quorate.agents.network.carrier import attribute_name, parse_addresses
from quorate.cib.lint.rule import WARNING, Context, Violation, rule
from quorate.cib.query.addresses import front_end_addresses
from quorate.cib.query.cluster import CibView
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import locations_of, rule_attributes
from quorate.cib.query.resources import Primitive
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.agent_attributes import agent_attributes
from quorate.lib.system.addresses import numeric


@rule(
    "address-without-link-check",
    WARNING,
    "a floating address stays on a node whose link is down",
    why="IPaddr2 does not check the carrier. If the cable is pulled and Corosync still reaches the node, no client "
    "reaches the address, and Pacemaker reports no failure.",
    fix="list the address under frontend in the topology, or give it a location rule on the attribute of a clone of "
    "ocf:quorate:carrier, ocf:heartbeat:ethmonitor or ocf:pacemaker:ping",
)
def address_without_link_check(context: Context) -> Iterator[Violation]:
    cib = context.cib
    for address in front_end_addresses(cib):
        if set(_placing_attributes(cib, address)).isdisjoint(_link_attributes(cib, address)):
            yield Violation(address.element, f"no location rule moves {address.id} off an interface without a carrier")


def _placing_attributes(cib: CibView, address: Primitive) -> Iterator[str]:
    """Yield the node attributes in the location rules of *address*, and of the resources that it must run with."""
    primaries = [edge.then for edge in cib.colocations if edge.first == address.id and edge.score >= INFINITY]
    for resource in (address.id, *primaries):
        for location in locations_of(cib, resource):
            yield from rule_attributes(cib, location)


def _link_attributes(cib: CibView, address: Primitive) -> Iterator[str]:
    """Yield the node attributes in which a clone reports the state of a link that *address* may use."""
    ip = numeric(value(address.parameters, "ip") or "")
    interface = value(address.parameters, "nic")
    for check in cib.primitives:
        if check.agent == "ocf:quorate:carrier" and cib.clone_of(check.id):
            # With an invalid parameter, the agent checks nothing.
            with suppress(ValueError):
                if ip in parse_addresses(value(check.parameters, "addresses") or ""):
                    yield attribute_name(ip)
    for attribute in agent_attributes(cib):
        check = cib.by_id[attribute.resource]
        watches_interface = check.type == "ethmonitor" and interface in (None, value(check.parameters, "interface"))
        if cib.clone_of(check.id) and (watches_interface or check.type in ("ping", "pingd")):
            yield attribute.name


RULES = (address_without_link_check,)
