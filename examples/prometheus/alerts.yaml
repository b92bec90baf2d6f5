# Alert rules for the sentinel's metrics (parameter metrics_port). Check them with: promtool test rules alerts-test.yaml
#
# Scrape every controller as job "quorate-sentinel". The label "instance" is the target, and "resource" is the resource id.
groups:
  - name: quorate
    rules:
      - alert: QuorateSentinelDown
        expr: up{job="quorate-sentinel"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} or its sentinel is down. Run quorate-status."

      - alert: QuorateClusterUnreachable
        expr: max(up{job="quorate-sentinel"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No sentinel answers: the cluster is down, or Prometheus cannot reach it."

      - alert: QuorateInstanceFailing
        expr: max by (instance, resource) (quorate_sentinel_watched{state!="alive"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} fails its checks and has not been recovered."

      # A stopped resource is no longer watched, and looks like one that was removed on purpose. So the next two rules
      # compare with the last day, and resolve after that day even if the resource is still stopped.
      - alert: QuorateRedundancyLost
        expr: |
          count by (resource) (quorate_sentinel_watched{state="alive"})
            < max_over_time((count by (resource) (quorate_sentinel_watched{state="alive"}))[1d:1m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} runs on fewer nodes than before."

      - alert: QuorateServiceDown
        expr: |
          count by (resource) (last_over_time(quorate_sentinel_watched{state="alive"}[1d]))
            unless count by (resource) (quorate_sentinel_watched{state="alive"})
            unless on () max(up{job="quorate-sentinel"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} is not running on any node."

      - alert: QuorateRepeatedFailures
        expr: increase(quorate_sentinel_reports_total[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} keeps failing. Read its exit reasons."

      - alert: QuorateHostStalls
        expr: increase(quorate_sentinel_stalls_total[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stalls, so it may be fenced. Check its CPU, memory and disks."

      - alert: QuorateInstanceNotReady
        expr: max by (instance, resource) (quorate_sentinel_readiness{state="not ready"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} cannot serve clients. Run quorate-status."

      # An instance that keeps leaving and returning would never satisfy a plain "for".
      - alert: QuorateInstanceWithdrawn
        expr: avg_over_time(quorate_sentinel_withdrawn[10m]) > 0.2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is being taken out of service. Run quorate-sentinel status."

      - alert: QuorateServiceNotReady
        expr: |
          count by (resource) (quorate_sentinel_readiness{state="not ready"})
            unless count by (resource) (quorate_sentinel_readiness{state="ready"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} cannot serve clients on any node. Run quorate-status."

      # This is expected during maintenance. Otherwise the check's account is usually missing.
      - alert: QuorateReadinessUnknown
        expr: max by (instance, resource) (quorate_sentinel_readiness{state="unknown"}) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not being verified. Run quorate-sentinel status."

      # State 4 is Synced. A donor (2) is not Synced either, so allow for the length of your SST.
      - alert: QuorateGaleraNotSynced
        expr: quorate_galera_local_state != 4
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not a Synced member of a primary component."

      # Like QuorateRedundancyLost, this compares with the last day. A node outside a primary component reports 0.
      - alert: QuorateGaleraShrunk
        expr: 0 < quorate_galera_cluster_size < max_over_time(quorate_galera_cluster_size[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} sees fewer members than before."

      - alert: QuorateBrokerMemberMissing
        expr: quorate_rabbitmq_connected_members < quorate_rabbitmq_members
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not connected to all other brokers."

      # An alarm on one broker blocks the publishers on all of them.
      - alert: QuorateBrokerAlarm
        expr: max by (resource) (quorate_rabbitmq_alarm) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.resource }} blocks publishers because of a memory or disk alarm. Run rabbitmq-diagnostics alarms."

      # The remaining rules announce what will run out. Their warnings have the thresholds of quorate-status.
      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} expires within 30 days, or has expired. Run quorate-doctor."

      - alert: QuorateCertificateExpiresNow
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} expires within 3 days, or has expired. Run quorate-doctor."

      - alert: QuorateNdbMemoryLow
        expr: max(quorate_ndb_data_memory_used_ratio) >= 0.8
        labels: {severity: warning}
        annotations:
          summary: "NDB has used 80% of its DataMemory. Raise data_memory."

      - alert: QuorateNdbCheckpointNumbersLow
        expr: max(quorate_ndb_checkpoints_used_ratio) >= 0.9
        labels: {severity: warning}
        annotations:
          summary: "NDB has used 90% of its checkpoint numbers. Reset them with a backup and a restore."

      - alert: QuorateDataDiskLow
        expr: quorate_data_disk_used_ratio >= 0.85
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} is nearly full."

      - alert: QuorateQueueNotConsumed
        expr: max by (queue) (quorate_rabbitmq_queue_ready_messages) >= 10000
        labels: {severity: warning}
        annotations:
          summary: "Messages pile up in the queue {{ $labels.queue }}. Check its consumers."

      - alert: QuorateNovaPurgeFailed
        expr: quorate_nova_purge_failed >= 1
        labels: {severity: warning}
        annotations:
          summary: "Nova's purge has failed on {{ $labels.instance }}. Run journalctl -u quorate-nova-purge."

      - alert: QuorateBackupOld
        expr: time() - max(quorate_last_backup_timestamp_seconds) > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The last backup is more than two days old. Check the timer of quorate backup."

      - alert: QuorateNotMeasured
        expr: quorate_unmeasured > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} cannot measure what will run out ({{ $labels.kind }}). Run quorate-status."
