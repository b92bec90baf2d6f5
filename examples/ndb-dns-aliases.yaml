# The reference cluster with the design that Quorate is modelled on: Debian 12, MySQL Cluster (NDB), RabbitMQ with
# mirrored queues, and every API active on all controllers behind a round-robin DNS alias, for 1300 hypervisors.
#
#   quorate cib prove examples/ndb-dns-aliases.yaml
#   quorate config render examples/ndb-dns-aliases.yaml -o site
#
# The hypervisors are clients of the broker and the APIs, not cluster nodes, so they are not listed here. The broker's
# sizes follow from docs/results/scale.md. The others are starting points that have not been measured at this scale.

cluster:
  name: cloud

nodes:
  - {name: ctl1, address: 192.0.2.11, ring1-address: 198.51.100.11}
  - {name: ctl2, address: 192.0.2.12, ring1-address: 198.51.100.12}
  - {name: ctl3, address: 192.0.2.13, ring1-address: 198.51.100.13}

fencing:
  - name: ipmi
    template: ipmi
    hosts: {"ctl[1-3]": "198.51.100.[111-113]"}
    parameters: {username: fence, password_script: /etc/quorate/ipmi-password}

services:
  # Every data node holds every row in memory. The defaults suit a small cloud. For 1300 hypervisors, begin with
  # {parameters: {data_memory: 16G, transaction_memory: 1G, redo_files: 256}} (docs/guides/ndb.md).
  ndb-mgmd: {}
  ndb-data: {}
  ndb-sql: {}
  rabbitmq:
    parameters:
      # Two copies of each classic queue, which needs RabbitMQ 3.
      mirror: exactly
      mirror_count: 2
      credentials_file: /etc/quorate/rabbitmq.login
  keystone: {}
  nova-api: {}
  nova-metadata: {}
  nova-conductor: {}
  nova-scheduler: {}
  nova-novncproxy: {}
  placement: {}
  # Needs an image store that all controllers share (docs/reference/services.md).
  glance-api: {}
  neutron-api: {}
  neutron-rpc-server: {}
  cinder-api: {}
  cinder-scheduler: {}
  # Active on one controller. Give each back end a backend_host.
  cinder-volume: {}
  heat-api: {}
  heat-engine: {}
  ceilometer-central: {}
  ceilometer-notification: {}
  dashboard: {}
  sentinel: {}

resources:
  memcached: {agent: "ocf:quorate:memcached", clone: {}}

frontend:
  # Each controller has its own address, which moves to a survivor if it fails. Clients that have cached the address
  # then continue, instead of waiting for a TCP timeout.
  kind: round-robin
  # An aligned block without clients: glibc prefers the address that shares the longest prefix with its own.
  addresses: {ctl1: 192.0.2.249, ctl2: 192.0.2.250, ctl3: 192.0.2.251}
  prefix: 24
  ports:
    keystone: 5000
    nova-api: 8774
    nova-metadata: 8775
    nova-novncproxy: 6080
    placement: 8778
    glance-api: 9292
    neutron-api: 9696
    cinder-api: 8776
    heat-api: 8004
    dashboard: 443
  # Each name holds the addresses of the controllers that are serving (docs/guides/dns.md).
  dns:
    server: 192.0.2.53
    zone: cloud.example.org
    ttl: 5s
    aliases:
      identity: keystone
      compute: nova-api
      placement: placement
      image: glance-api
      network: neutron-api
      volume: cinder-api
      orchestration: heat-api
      dashboard: dashboard

config:
  # Write it with `quorate ndb build -o mysql-cluster.tar.gz`, or name the generic archive from Oracle.
  ndb-archive: mysql-cluster.tar.gz
  # One controller's failure loses nothing. If most of them fail together, the commits of the last seconds can be lost.
  # `durable` prevents that, but is much slower and needs a restore after 3.4 years (docs/guides/ndb.md).
  ndb-commits: replicated
  # One controller must be able to take all clients.
  haproxy: {maxconn: 20000}
  rabbitmq:
    # The hypervisors hold 3900 connections, at about 0.3 MiB each and half as much again while they reconnect.
    vm_memory_high_watermark.absolute: 8GB
    # They can all reconnect at once. Raise net.core.somaxconn to match.
    tcp_listen_options.backlog: 8192

invariants:
  active: {default: 1, ndb-data: 2, rabbitmq: 2}
