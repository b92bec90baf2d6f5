# One virtual IP, and TLS for Galera's replication too.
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

tls: all

services:
  galera: {}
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

frontend:
  kind: virtual-ip
  addresses: {vip: 172.30.77.250/24}
  ports: {keystone: 5000, nova-api: 8774, dashboard: 443}
