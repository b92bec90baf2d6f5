# Defaults for the `config` section of every lab topology. None of them concerns high availability: they fit three nodes
# on two cores, and suit the workloads.
haproxy: {maxconn: 3000, nbthread: 1}
memcached: {memory-limit: 64, threads: 1}

galera:
  innodb_buffer_pool_size: 128M
  innodb_log_buffer_size: 8M
  wsrep_provider_options: gcache.size=64M

rabbitmq:
  # Enough for thousands of clients that reconnect at once, because an alarm blocks publishers on all nodes.
  vm_memory_high_watermark.absolute: 2500MB
  # The default of 512 MB is a large part of a lab's disk.
  raft.wal_max_size_bytes: 67108864
  disk_free_limit.absolute: 200MB

# Few schedulers.
rabbitmq-env:
  SERVER_ADDITIONAL_ERL_ARGS: +S 2:2
  CTL_ERL_ARGS: +S 1:1

openstack:
  keystone:
    token: {expiration: 14400}
  nova:
    DEFAULT: {log_dir: /var/log/nova, enabled_apis: osapi_compute}
    # Debian's default exists only while its unit runs.
    oslo_concurrency: {lock_path: /var/lib/nova/tmp}

# Tests load other CIBs into a running lab, so these are configured even if its topology omits them.
other-services: [rabbitmq, keystone, nova-api, dashboard]
