# `quorate lab up --profile full` merges this into the lab's topology, after cloud.yaml.
services:
  # With a check every 5 s, the 27 instances of the APIs saturate two cores while they are idle.
  keystone: {parameters: {readiness_interval: 60s}}
  nova-api: {parameters: {readiness_interval: 60s}}
  dashboard: {parameters: {readiness_interval: 60s}}
  placement: {parameters: {readiness_interval: 60s}}
  glance-api: {parameters: {readiness_interval: 60s}}
  neutron-api: {parameters: {readiness_interval: 60s}}
  nova-metadata: {parameters: {readiness_interval: 60s}}
  cinder-api: {parameters: {readiness_interval: 60s}}
  cinder-scheduler: {}
  cinder-volume: {}
  heat-api: {parameters: {readiness_interval: 60s}}
  heat-engine: {}
  ceilometer-central: {}
  ceilometer-notification: {}

frontend:
  ports: {cinder-api: 8776, heat-api: 8004}
  dns:
    aliases: {volume: cinder-api, orchestration: heat-api}

config:
  openstack:
    cinder:
      DEFAULT: {enabled_backends: fake}
      # The lab has no storage. Cinder's own test driver stores nothing.
      fake: {volume_driver: cinder.tests.fake_driver.FakeLoggingVolumeDriver, backend_host: cluster}
    ceilometer:
      # The lab has no Gnocchi, so only the events' pipeline runs, and it publishes to the broker.
      notification: {pipelines: event}
