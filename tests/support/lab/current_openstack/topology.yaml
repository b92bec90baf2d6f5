# The lab of tests/lab/test_current_openstack.py. With two addresses, the APIs need the plugin quorate_password.
cluster:
  name: quorate
  options: {dc-deadtime: 2s, load-threshold: 9000%}

nodes:
  - {name: n1, address: 172.30.77.11}
  - {name: n2, address: 172.30.77.12}
  - {name: n3, address: 172.30.77.13}

fencing:
  - name: power
    agent: fence_quorate_lab
    parameters: {ip: gateway, secret_file: /etc/quorate/fencing.secret}

# This test configures the HTTP servers itself.
tls: sst

services:
  galera: {}
  rabbitmq:
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  keystone: {}
  placement: {}
  nova-api: {}
  nova-conductor: {}
  sentinel: {}

resources:
  memcached: {agent: "ocf:quorate:memcached", clone: {}}

frontend:
  kind: virtual-ip
  addresses:
    internal: {address: 172.30.77.250/24, interface: eth0}
    public: {address: 172.30.77.251/24, interface: eth0}
  ports: {keystone: 5000, placement: 8778, nova-api: 8774}
