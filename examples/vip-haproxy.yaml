# The reference cluster for a new cloud: Debian 13, Galera, RabbitMQ with quorum queues, and virtual IPs on two networks.
# HAProxy runs on every node and balances over all of them, so a failover only has to move an address.
#
#   quorate cib prove examples/vip-haproxy.yaml
#   quorate config render examples/vip-haproxy.yaml -o site

cluster:
  name: cloud

# With a second Corosync link, the failure of one network does not get a node fenced.
nodes:
  - {name: n1, address: 192.0.2.11, ring1-address: 198.51.100.11}
  - {name: n2, address: 192.0.2.12, ring1-address: 198.51.100.12}
  - {name: n3, address: 192.0.2.13, ring1-address: 198.51.100.13}

fencing:
  - name: ipmi
    template: ipmi
    hosts: {"n[1-3]": "198.51.100.[111-113]"}
    parameters: {username: fence, password_script: /etc/quorate/ipmi-password}
  - name: pdu
    template: external
    agent: fence_apc
    hosts: {"n[1-3]": "[1-3]"}
    # By default, this agent asks for SSH protocol 1, which OpenSSH no longer has.
    parameters: {ip: 198.51.100.120, ssh: 1, ssh_options: "-2", username: fence, password_script: /etc/quorate/pdu-password}

# A BMC loses power together with its node. The PDU can then still confirm that the node is off.
levels:
  - devices: [["ipmi-{node}"], [pdu]]

services:
  galera: {}
  rabbitmq:
    parameters:
      mirror: none
      default_queue_type: quorum
      # Lets the depth-10 monitor send a test message. `quorate config render` writes this file.
      credentials_file: /etc/quorate/rabbitmq.login
  keystone: {}
  nova-api: {}
  dashboard: {}
  # Reports a failure at once, instead of at the next monitor. It finds the services above by itself.
  sentinel: {}

resources:
  memcached: {agent: "ocf:quorate:memcached", clone: {}}

frontend:
  kind: virtual-ip
  addresses:
    internal: {address: 192.0.2.10/24, interface: eth0}
    public: {address: 203.0.113.10/28, interface: eth1}
  # A static DNS record for the public address. Horizon accepts only the names listed here.
  names: [cloud.example.org]
  # HAProxy terminates TLS. Copy this file, with the certificate and its key, to every node.
  certificate: /etc/haproxy/cloud.pem
  # Offer the standard ports. The services then listen only on their node's own address.
  ports: {keystone: 5000, nova-api: 8774, dashboard: 443}

# Settings for the nodes' files.
config:
  galera: {innodb_buffer_pool_size: 4G}

invariants:
  active: {default: 1, galera: 2, rabbitmq: 2}
