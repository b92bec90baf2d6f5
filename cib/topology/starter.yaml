# A Quorate topology: what runs where, and what cuts the power of a node that has gone wrong.
#   quorate cib generate topology.yaml -o cib.xml      then      crm configure load xml replace cib.xml
# docs/topology.md describes every key.

cluster:
  name: quorate
  # Any property of Pacemaker. Left out, Quorate's defaults apply (no-quorum-policy=stop, a failed start is
  # retried, ...). stonith-enabled follows from `fencing` below.
  options: {}
  #   dc-deadtime: 5s
  # Meta attributes for every resource. Default: after five failures an instance rests for two minutes.
  resource-defaults: {}
  #   migration-threshold: 5
  #   failure-timeout: 120s

# The members, in the order of corosync's node ids (the first is 1). Three is the least that survives a loss.
nodes:
  - {name: n1, address: 192.0.2.11}
  - {name: n2, address: 192.0.2.12}
  - {name: n3, address: 192.0.2.13}

# Nodes that run pacemaker_remote instead of corosync; services stay on the members unless they say `on: [compute]`.
# remotes:
#   - {name: "compute[001-100]", address: "192.0.2.[101-200]", roles: [compute]}

# One device per power switch or management board. `nodes` is what it can switch off (left out: every node).
# Secrets never enter the CIB: give a script or file on the nodes (passwd_script, password_file, ...).
# `fencing: none` does without, at your own risk.
fencing:
  - name: power-n1
    agent: fence_ipmilan
    nodes: [n1]
    parameters: {ip: 192.0.2.111, username: fence, passwd_script: /etc/quorate/ipmi-password, lanplus: 1}
  - name: power-n2
    agent: fence_ipmilan
    nodes: [n2]
    parameters: {ip: 192.0.2.112, username: fence, passwd_script: /etc/quorate/ipmi-password, lanplus: 1}
  - name: power-n3
    agent: fence_ipmilan
    nodes: [n3]
    parameters: {ip: 192.0.2.113, username: fence, passwd_script: /etc/quorate/ipmi-password, lanplus: 1}

# Every service runs on every node. They start in the order galera, rabbitmq -> keystone -> nova-api ->
# dashboard, unless `after` says otherwise. `quorate agent show NAME` lists the parameters.
services:
  galera: {}                         # or MySQL Cluster: ndb-mgmd: {}, ndb-data: {}, ndb-sql: {}
  rabbitmq:
    # parameters: {port: 5672}
    # operations:
    #   start: {timeout: 300s}         # no shorter than the agent advises
    #   monitor: {interval: 10s}       # the shallow one; monitor-10 is the deep one
  keystone: {}
  # keystone: {after: [galera]}
  nova-api: {}
  dashboard: {}
  # Reports failures to Pacemaker when they happen; the monitors above then come every 30 s. docs/sentinel.md
  sentinel: {}

# optional: an order counts when two services start or stop together; a database that fails restarts nothing.
# mandatory: what depends on a service is stopped with it, on the same node.
ordering: optional

# What clients connect to: an address that moves with a proxy, or (round-robin) one for each node.
# frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10}, prefix: 24}

# Resources of any other provider, checked against their agents' metadata where those are installed.
# resources:
#   memcached: {agent: "systemd:memcached", clone: true}

# What must still hold after a fault: `quorate cib prove` tries every one.
# invariants: {active: {default: 1, galera: 2}}

# docs/topology.md has more: levels, defaults with times, tags, alerts, roles, utilization, and overlays (`base: FILE`).

# What is not modelled here goes in as XML, checked for well-formedness, ids and references.
# extra:
#   resources: |
#     <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
#       <instance_attributes id="vip-instance_attributes">
#         <nvpair id="vip-instance_attributes-ip" name="ip" value="192.0.2.10"/>
#       </instance_attributes>
#       <operations>
#         <op id="vip-monitor-10s" name="monitor" interval="10s" timeout="20s"/>
#       </operations>
#     </primitive>
#   constraints: |
#     <rsc_colocation id="vip-with-keystone" score="INFINITY" rsc="vip" with-rsc="keystone-clone"/>
