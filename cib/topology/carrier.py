"""Build the clone of ``ocf:quorate:carrier``, and the rules that keep floating addresses on a working interface."""

from __future__ import annotations

from quorate.agents.network.carrier import Carrier, attribute_name
from quorate.cib.generate.model import Expression, GeneratedLocation, GeneratedPrimitive, GeneratedRule, OrderKind
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology.model import Placement, Resource
from quorate.cib.topology.services import read_operations

_SCORE = "20000"
"""This score outweighs the sum of stickiness, the preferred node and the sentinel's rule.

Equal scores have no effect.
"""


def carrier_check(addresses: list[Resource], placement: Placement) -> Resource:
    """Return the clone that checks the interfaces of all *addresses* on the nodes of *placement*."""
    words = []
    for address in addresses:
        parameters = dict(address.primitives[0].parameters)
        # IPaddr2 also accepts INTERFACE:LABEL.
        interface = parameters.get("nic", "").partition(":")[0]
        words.append(f"{parameters['ip']}@{interface}" if interface else parameters["ip"])
    primitive = GeneratedPrimitive(
        id=Carrier.name,
        standard="ocf",
        provider=QUORATE_PROVIDER,
        type=Carrier.name,
        parameters=(("addresses", " ".join(words)),),
        operations=read_operations(Carrier, None, with_sentinel=False),
    )
    return Resource(
        name=Carrier.name,
        primitives=(primitive,),
        grouped=False,
        meta=(),
        clone=Carrier.meta,
        placement=Placement(placement.on),
        after=(),
        ordering=OrderKind.OPTIONAL,
        colocated_with=(),
    )


def carrier_location(resource: str, address: str) -> GeneratedLocation:
    """Return the constraint for the *resource* with *address*. A node on which no check runs counts as connected."""
    rule = GeneratedRule((Expression(attribute_name(address), "not_defined"),), _SCORE)
    return GeneratedLocation(f"{resource}-needs-carrier", resource, rule=rule)
