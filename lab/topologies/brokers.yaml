# Three controllers that run only the brokers, their sentinels and HAProxy. The benchmark amqp-scale uses this lab,
# because a thousand hypervisors need all the CPU time of a small machine.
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

# Erlang's distribution over TLS would need more CPU time than two cores have.
tls: sst

services:
  rabbitmq:
    parameters: {credentials_file: /etc/quorate/rabbitmq.login}
  sentinel: {}

frontend:
  kind: local
