# The reference cluster that `make lab` resembles: Debian 12, Galera, RabbitMQ with mirrored queues, and a round-robin
# DNS alias for each API. For a new cloud, begin with vip-haproxy.yaml, because RabbitMQ 4 has no mirrored queues.
#
#   quorate cib prove examples/galera-dns-aliases.yaml
#   quorate config render examples/galera-dns-aliases.yaml -o site

cluster:
  name: cloud

nodes:
  - {name: n1, address: 192.0.2.11}
  - {name: n2, address: 192.0.2.12}
  - {name: n3, address: 192.0.2.13}

fencing:
  - name: ipmi
    template: ipmi
    hosts: {"n[1-3]": "198.51.100.[111-113]"}
    parameters: {username: fence, password_script: /etc/quorate/ipmi-password}

services:
  galera: {}
  rabbitmq:
    # Lets the depth-10 monitor send a test message. `quorate config render` writes this file.
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  keystone: {}
  nova-api: {}
  dashboard: {}
  sentinel: {}

resources:
  memcached: {agent: "ocf:quorate:memcached", clone: {}}

frontend:
  # No address moves. The services reach each other through HAProxy on their own node.
  kind: local
  # Each name holds the addresses of the controllers that are serving (docs/guides/dns.md).
  dns:
    server: 192.0.2.53
    zone: cloud.example.org
    aliases: {identity: keystone, compute: nova-api, dashboard: dashboard}

config:
  queues: mirrored

invariants:
  active: {default: 1, galera: 2, rabbitmq: 2}
