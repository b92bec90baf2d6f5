"""Render the node files of a small topology. Keyword arguments replace its sections."""

from __future__ import annotations

from quorate.admin.workstation.nodeconfig.render import Rendered, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cib.topology.reader import parse_topology

NODES = (
    "[{name: a, address: 192.0.2.1, roles: [db]}, {name: b, address: 192.0.2.2, roles: [db]},"
    " {name: c, address: 192.0.2.3, roles: [api]}]"
)
SPLIT = "{galera: {on: [db]}, rabbitmq: {on: [db]}, nova-api: {on: [api]}}"
HAPROXY = "/etc/haproxy/haproxy.cfg"
NOVA = "/etc/nova/nova.conf.d/60-quorate.conf"


def rendered(**sections: str) -> Rendered:
    sections = {"nodes": NODES, "fencing": "none", "services": SPLIT, "frontend": "{kind: local}"} | sections
    return render(parse_topology("".join(f"{key}: {text}\n" for key, text in sections.items() if text)), Secrets({}))


def files(node: str, **sections: str) -> dict[str, str]:
    return {file.path: file.content.decode(errors="replace") for file in rendered(**sections).files[node]}
