# The default lab (lab/topology.yaml) with MySQL NDB Cluster instead of Galera. Each controller runs a management node,
# a data node and an SQL node.
cluster:
  name: quorate
  options:
    # How long to wait for peers before electing a DC. In a lab, all nodes start together.
    dc-deadtime: 2s
    # All nodes see the load average of the shared host, so with the default threshold Pacemaker
    # would throttle itself to one action at a time.
    load-threshold: 9000%

nodes:
  - {name: n1, address: 172.30.77.11}
  - {name: n2, address: 172.30.77.12}
  - {name: n3, address: 172.30.77.13}

fencing:
  - name: power
    agent: fence_quorate_lab
    parameters:
      ip: gateway
      secret_file: /etc/quorate/fencing.secret

services:
  ndb-mgmd:
    # Three data nodes share two cores, so each gets one thread instead of four (docs/guides/ndb.md).
    parameters: {options: "ThreadConfig=main={count=0},rep={count=0},ldm={count=0},recv={count=1}"}
  ndb-data: {}
  ndb-sql: {}
  rabbitmq:
    # Lets the depth-10 monitor send a test message instead of running the RabbitMQ CLI tools every minute.
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  keystone: {}
  nova-api: {}
  dashboard: {}
  sentinel: {}

# The cache of Keystone and of the services' token validation.
resources:
  memcached: {agent: "ocf:quorate:memcached", clone: {}}

# The services reach the database, Keystone and nova-api through HAProxy on their own node's loopback address.
frontend:
  kind: local
  # The lab runs BIND at this address, and its HTTP clients resolve these names.
  dns:
    server: 172.30.77.53
    zone: cloud.test
    aliases: {identity: keystone, compute: nova-api, dashboard: dashboard}

config:
  # One controller's failure loses nothing. If most of them fail together, the commits of the last seconds can be lost.
  # `durable` prevents that, but is much slower and needs a restore after 3.4 years (docs/guides/ndb.md).
  ndb-commits: replicated
