# Only Galera, with timeouts that suit software emulation.
cluster:
  name: quorate
  options: {dc-deadtime: 10s, cluster-delay: 180s, load-threshold: 9000%}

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
  galera:
    parameters: {suspect_timeout: 10s, check_timeout: 30s}
    operations:
      monitor: {interval: 60s, timeout: 120s}
      monitor-10: {interval: 300s, timeout: 120s}
      notify: {timeout: 120s}

config:
  corosync: {token: 5000}
