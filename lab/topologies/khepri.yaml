# The current RabbitMQ, with Khepri as its metadata store. Use it with `--release 13`.
cluster:
  name: quorate
  # lab/topology.yaml explains these.
  options: {dc-deadtime: 2s, load-threshold: 9000%}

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
  rabbitmq:
    parameters: {mirror: none, default_queue_type: quorum, credentials_file: /etc/quorate/rabbitmq.login}
  sentinel: {}

config:
  # A lab that names this feature flag gets RabbitMQ from Debian's testing suite.
  rabbitmq-env: {FEATURE_FLAGS: +khepri_db}
