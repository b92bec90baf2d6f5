# vip.yaml with the fencing of examples/vip-haproxy.yaml. The lab simulates the BMCs and the PDU, and Debian's
# fence_ipmilan and fence_apc switch them.
cluster:
  name: quorate
  options:
    # How long to wait for peers before electing a DC. In a lab, all nodes start together.
    dc-deadtime: 2s
    # All nodes see the load average of the shared host, so with the default threshold Pacemaker
    # would throttle itself to one action at a time.
    load-threshold: 9000%

nodes:
  - {name: n1, address: 172.30.77.11, ring1-address: 172.28.77.11}
  - {name: n2, address: 172.30.77.12, ring1-address: 172.28.77.12}
  - {name: n3, address: 172.30.77.13, ring1-address: 172.28.77.13}

fencing:
  - name: ipmi
    template: ipmi
    hosts: {"n[1-3]": "172.28.77.[111-113]"}
    parameters: {username: fence, password_script: /etc/quorate/ipmi-password}
  - name: pdu
    template: external
    agent: fence_apc
    hosts: {"n[1-3]": "[1-3]"}
    parameters: {ip: 172.28.77.120, ssh: 1, ssh_options: "-2", username: fence, password_script: /etc/quorate/pdu-password}

levels:
  - devices: [["ipmi-{node}"], [pdu]]

# The peers of the comparisons, and independent clients, speak plain HTTP and AMQP.
tls: sst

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
  addresses:
    internal: {address: 172.30.77.250/24, interface: eth0}
    public: {address: 172.29.77.250/24, interface: eth1}
  ports: {keystone: 5000, nova-api: 8774, dashboard: 80}
