"""Example topologies that together use every topology feature."""

from __future__ import annotations

from typing import Any

import yaml

FULL_TOPOLOGY = """\
cluster: {name: prod, options: {placement-strategy: balanced}}
nodes:
  - {name: n1, address: 10.0.0.11, roles: [controller], attributes: {rack: r1}}
  - {name: n2, address: 10.0.0.12, roles: [controller]}
  - {name: n3, address: 10.0.0.13, roles: [controller, messaging]}
remotes:
  - name: compute[08-10]
    address: 10.0.1.[8-10]
    roles: [compute]
    parameters: {reconnect_interval: 60}
  - name: edge1
fencing:
  - name: ipmi
    template: ipmi
    hosts: {n1: 10.9.0.1, n2: 10.9.0.2, n3: 10.9.0.3}
    parameters: {username: fence, passwd_script: /etc/quorate/ipmi}
  - {name: pdu, template: external, agent: fence_apc, hosts: {n1: 1, n2: 2, n3: 3}, parameters: {ip: 10.9.9.9}}
  - {name: watchdog, template: watchdog, timeout: 15s}
  - {name: bmc, agent: fence_redfish, nodes: ["compute[08-10]", edge1], parameters: {ip: 10.9.8.1}}
levels:
  - {nodes: [n1, n2, n3], devices: [["ipmi-{node}"], [pdu], [watchdog]]}
  - {pattern: "compute.*", devices: [[bmc]]}
  - {attribute: rack, value: r1, devices: [[pdu]]}
services:
  galera: {}
  rabbitmq: {on: [messaging, controller], prefers: {n3: 10}}
  keystone: {}
frontend:
  kind: virtual-ip
  addresses: {public: 203.0.113.10, internal: 10.0.0.10}
  prefix: 24
  haproxy: {agent: "ocf:other:haproxy"}
resources:
  nova-compute: {agent: "ocf:other:nova-compute", clone: true, on: [compute]}
  db:
    agent: ocf:other:Stateful
    promotable: {promoted-max: 1}
    operations:
      monitor: {interval: 10s, role: Promoted}
      monitor-unpromoted: {interval: 11s, role: Unpromoted, depth: 10}
      promote: {timeout: 30s}
  web:
    group:
      - {name: web-ip, agent: "ocf:other:address", parameters: {ip: 10.0.0.99}, meta: {priority: 3}}
      - {name: web-server, agent: "ocf:other:nginx"}
    after: [keystone, "db:promoted"]
    ordering: mandatory
    with: ["db:promoted"]
    meta: {resource-stickiness: 50}
invariants: {active: {default: 1, galera: 2}, progress: no}
"""


ROUND_ROBIN = """\
frontend:
  kind: round-robin
  addresses: {n1: 172.30.77.21, n2: 172.30.77.22, n3: 172.30.77.23}
  haproxy: false
  serves: [keystone]
"""


def document(text: str) -> Any:
    """Load a topology as plain Python values.

    PyYAML follows YAML 1.1 and parses the key ``on`` as true. This restores it, to match the topology reader.
    """
    return _restore_on_keys(yaml.safe_load(text))


def _restore_on_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {"on" if key is True else key: _restore_on_keys(item) for key, item in value.items()}
    return [_restore_on_keys(item) for item in value] if isinstance(value, list) else value
