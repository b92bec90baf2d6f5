# The smallest cluster that survives the loss of a node: three controllers with Galera, RabbitMQ and Keystone.
#
#   quorate cib lint examples/minimal.yaml
#   quorate cib prove examples/minimal.yaml
#
# docs/reference/topology.md describes every key, and docs/guides/deploy.md installs such a cluster.

# Quorum needs a majority, so use at least three nodes. Each name must be the node's `uname -n`.
nodes:
  - {name: n1, address: 192.0.2.11}
  - {name: n2, address: 192.0.2.12}
  - {name: n3, address: 192.0.2.13}

# One IPMI device per node. The script prints the password, which must not be in the CIB.
fencing:
  - name: ipmi
    template: ipmi
    hosts: {"n[1-3]": "198.51.100.[11-13]"}
    parameters: {username: fence, password_script: /etc/quorate/ipmi-password}

# Each service runs on every node.
services:
  galera: {}
  rabbitmq: {}
  keystone: {}

# Keystone reaches the database through HAProxy on its own node. Clients connect to any node's port 5000, so they do
# not fail over: the other examples add an address or a name for that.
frontend: {kind: local}

# What `quorate cib prove` requires after each simulated fault.
invariants:
  active: {default: 1, galera: 2, rabbitmq: 2}
