"""Find the value of ``tls`` that matches the resources of an existing cluster."""

from __future__ import annotations

from lxml import etree

from quorate.agents import registry
from quorate.cib.topology.model import SERVICE_NAMES, TlsMode
from quorate.cib.topology.tls import parameters_with_tls


def tls_of_cluster(cib: etree._Element, without_services: TlsMode = TlsMode.SERVICES) -> TlsMode:
    """Return the TLS mode that the services of *cib* already use. A CIB does not show Galera's replication settings.

    *without_services* is returned if *cib* has no service whose parameters depend on the mode.
    """
    mode = without_services
    for primitive in cib.iterfind("configuration/resources//primitive"):
        name = primitive.get("type") if primitive.get("provider") == "quorate" else primitive.get("id")
        if name not in SERVICE_NAMES:
            continue
        agent = registry.load(name)
        pairs = primitive.iterfind("instance_attributes/nvpair")
        given = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
        if parameters_with_tls(agent, given) != given:
            return TlsMode.SST
        implied = parameters_with_tls(agent, {})
        if implied and implied.items() <= given.items():
            mode = TlsMode.SERVICES
    return mode
