# `quorate lab up --profile cloud` merges this into the lab's topology: everything that booting a server needs, behind
# round-robin DNS aliases. The lab also starts a hypervisor, compute1, with nova-compute on the fake driver.
services:
  # The added APIs are checked less often than by default, because all nodes share two cores.
  placement: {parameters: {readiness_interval: 20s}}
  glance-api: {parameters: {readiness_interval: 20s}}
  neutron-api: {parameters: {readiness_interval: 20s}}
  neutron-rpc-server: {}
  # A lab on a release that lacks a service leaves it out.
  neutron-periodic-workers: {}
  nova-metadata: {parameters: {readiness_interval: 20s}}
  nova-conductor: {}
  nova-scheduler: {}
  nova-novncproxy: {}

frontend:
  kind: round-robin
  addresses: {n1: 172.30.77.249, n2: 172.30.77.250, n3: 172.30.77.251}
  prefix: 24
  ports:
    keystone: 5000
    nova-api: 8774
    dashboard: 443
    placement: 8778
    glance-api: 9292
    neutron-api: 9696
    nova-metadata: 8775
    nova-novncproxy: 6080
  dns:
    server: 172.30.77.53
    zone: cloud.test
    aliases:
      identity: keystone
      compute: nova-api
      dashboard: dashboard
      placement: placement
      image: glance-api
      network: neutron-api

config:
  openstack:
    nova:
      quota: {instances: 100, cores: 100}
    neutron:
      DEFAULT: {rpc_state_report_workers: 0}
