# Alert rules for the sentinel's metrics (parameter metrics_port). Check them with: promtool test rules alerts-test.yaml
#
# Scrape every controller as job "quorate-sentinel". The label "instance" is the target, and "resource" is the resource id.
# The label "code" is the one that quorate-status shows for the same cause.
groups:
  - name: quorate
    rules:
      - alert: QuorateSentinelDown
        expr: up{job="quorate-sentinel"} == 0
        for: 2m
        labels: {severity: warning, code: sentinel-silent}
        annotations:
          summary: "{{ $labels.instance }} or its sentinel is down. Run quorate-status."
          runbook: docs/runbooks/nodes.md#sentinel-silent

      - alert: QuorateClusterUnreachable
        expr: max(up{job="quorate-sentinel"}) == 0
        for: 1m
        labels: {severity: critical, code: not-checked}
        annotations:
          summary: "No sentinel answers: the cluster is down, or Prometheus cannot reach it."
          runbook: docs/runbooks/checks.md#not-checked

      - alert: QuorateNodeSick
        expr: max by (node, subject) (quorate_cause{code="node-sick"}) > 0
        for: 1m
        labels: {severity: warning, code: node-sick}
        annotations:
          summary: "The sentinels have withdrawn {{ $labels.node }}. Run quorate-status on another node."
          runbook: docs/runbooks/nodes.md#node-sick

      - alert: QuorateLinkSick
        expr: max by (node, subject) (quorate_cause{code="link-sick"}) > 0
        for: 1m
        labels: {severity: warning, code: link-sick}
        annotations:
          summary: "The sentinels avoid {{ $labels.subject }} on {{ $labels.node }}. Run quorate-status."
          runbook: docs/runbooks/nodes.md#link-sick

      - alert: QuorateInstanceSick
        expr: max by (node, subject) (quorate_cause{code="instance-sick"}) > 0
        for: 1m
        labels: {severity: warning, code: instance-sick}
        annotations:
          summary: "The sentinels have withdrawn {{ $labels.subject }} on {{ $labels.node }}. Run quorate-status."
          runbook: docs/runbooks/services.md#instance-sick

      - alert: QuorateRequestsFail
        expr: max by (node, subject) (quorate_cause{code="requests-fail"}) > 0
        for: 2m
        labels: {severity: warning, code: requests-fail}
        annotations:
          summary: "Requests to {{ $labels.subject }} on {{ $labels.node }} fail or are late. Run quorate-status."
          runbook: docs/runbooks/services.md#requests-fail

      - alert: QuorateDataDiskFull
        expr: max by (node, subject) (quorate_cause{code="disk-full"}) > 0
        for: 1m
        labels: {severity: critical, code: disk-full}
        annotations:
          summary: "The disk of {{ $labels.subject }} on {{ $labels.node }} is full."
          runbook: docs/runbooks/capacity.md#disk-full

      - alert: QuorateInstanceFailing
        expr: max by (instance, resource) (quorate_sentinel_watched{state!="alive"}) > 0
        for: 2m
        labels: {severity: warning, code: no-answer}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} fails its checks and has not been recovered."
          runbook: docs/runbooks/services.md#no-answer

      # A stopped resource is no longer watched, and looks like one that was removed on purpose. So the next two rules
      # compare with the last day, and resolve after that day even if the resource is still stopped.
      - alert: QuorateRedundancyLost
        expr: |
          count by (resource) (quorate_sentinel_watched{state="alive"})
            < max_over_time((count by (resource) (quorate_sentinel_watched{state="alive"}))[1d:1m])
        for: 5m
        labels: {severity: warning, code: not-started}
        annotations:
          summary: "{{ $labels.resource }} runs on fewer nodes than before."
          runbook: docs/runbooks/services.md#not-started

      - alert: QuorateServiceDown
        expr: |
          count by (resource) (last_over_time(quorate_sentinel_watched{state="alive"}[1d]))
            unless count by (resource) (quorate_sentinel_watched{state="alive"})
            unless on () max(up{job="quorate-sentinel"}) == 0
        for: 1m
        labels: {severity: critical, code: not-started}
        annotations:
          summary: "{{ $labels.resource }} is not running on any node."
          runbook: docs/runbooks/services.md#not-started

      - alert: QuorateRepeatedFailures
        expr: increase(quorate_sentinel_reports_total[30m]) >= 3
        labels: {severity: warning, code: instance-failed}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} keeps failing. Read its exit reasons."
          runbook: docs/runbooks/services.md#instance-failed

      - alert: QuorateHostStalls
        expr: increase(quorate_sentinel_stalls_total[30m]) >= 3
        labels: {severity: warning, code: node-unresponsive}
        annotations:
          summary: "{{ $labels.instance }} stalls, so it may be fenced. Check its CPU, memory and disks."
          runbook: docs/runbooks/nodes.md#node-unresponsive

      - alert: QuorateInstanceNotReady
        expr: max by (instance, resource) (quorate_sentinel_readiness{state="not ready"}) > 0
        for: 2m
        labels: {severity: warning, code: not-ready}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} cannot serve clients. Run quorate-status."
          runbook: docs/runbooks/services.md#not-ready

      # An instance that keeps leaving and returning would never satisfy a plain "for".
      - alert: QuorateInstanceWithdrawn
        expr: avg_over_time(quorate_sentinel_withdrawn[10m]) > 0.2
        labels: {severity: warning, code: withdrawn}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is being taken out of service. Run quorate-sentinel status."
          runbook: docs/runbooks/services.md#withdrawn

      - alert: QuorateServiceNotReady
        expr: |
          count by (resource) (quorate_sentinel_readiness{state="not ready"})
            unless count by (resource) (quorate_sentinel_readiness{state="ready"})
        for: 1m
        labels: {severity: critical, code: shared-failure}
        annotations:
          summary: "{{ $labels.resource }} cannot serve clients on any node. Run quorate-status."
          runbook: docs/runbooks/services.md#shared-failure

      # This is expected during maintenance. Otherwise the check's account is usually missing.
      - alert: QuorateReadinessUnknown
        expr: max by (instance, resource) (quorate_sentinel_readiness{state="unknown"}) > 0
        for: 15m
        labels: {severity: info, code: not-verified}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not being verified. Run quorate-sentinel status."
          runbook: docs/runbooks/checks.md#not-verified

      # State 4 is Synced. A donor (2) is not Synced either, so allow for the length of your SST.
      - alert: QuorateGaleraNotSynced
        expr: quorate_galera_local_state != 4
        for: 10m
        labels: {severity: warning, code: joining}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not a Synced member of a primary component."
          runbook: docs/runbooks/data.md#joining

      # Like QuorateRedundancyLost, this compares with the last day. A node outside a primary component reports 0.
      - alert: QuorateGaleraShrunk
        expr: 0 < quorate_galera_cluster_size < max_over_time(quorate_galera_cluster_size[1d])
        for: 5m
        labels: {severity: warning, code: members-missing}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} sees fewer members than before."
          runbook: docs/runbooks/data.md#members-missing

      - alert: QuorateBrokerMemberMissing
        expr: quorate_rabbitmq_connected_members < quorate_rabbitmq_members
        for: 5m
        labels: {severity: warning, code: members-missing}
        annotations:
          summary: "{{ $labels.resource }} on {{ $labels.instance }} is not connected to all other brokers."
          runbook: docs/runbooks/data.md#members-missing

      # An alarm on one broker blocks the publishers on all of them.
      - alert: QuorateBrokerAlarm
        expr: max by (resource) (quorate_rabbitmq_alarm) > 0
        for: 1m
        labels: {severity: critical, code: broker-alarm}
        annotations:
          summary: "{{ $labels.resource }} blocks publishers because of a memory or disk alarm. Run rabbitmq-diagnostics alarms."
          runbook: docs/runbooks/data.md#broker-alarm

      # The remaining rules announce what will run out. Their warnings have the thresholds of quorate-status.
      - alert: QuorateCertificateExpiresSoon
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning, code: certificate-expires}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} expires within 30 days, or has expired. Run quorate-doctor."
          runbook: docs/runbooks/capacity.md#certificate-expires

      - alert: QuorateCertificateExpiresNow
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        labels: {severity: critical, code: certificate-expires}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.instance }} expires within 3 days, or has expired. Run quorate-doctor."
          runbook: docs/runbooks/capacity.md#certificate-expires

      - alert: QuorateNdbMemoryLow
        expr: max(quorate_ndb_data_memory_used_ratio) >= 0.8
        labels: {severity: warning, code: ndb-memory}
        annotations:
          summary: "NDB has used 80% of its DataMemory. Raise data_memory."
          runbook: docs/runbooks/capacity.md#ndb-memory

      - alert: QuorateNdbCheckpointNumbersLow
        expr: max(quorate_ndb_checkpoints_used_ratio) >= 0.9
        labels: {severity: warning, code: ndb-checkpoints}
        annotations:
          summary: "NDB has used 90% of its checkpoint numbers. Reset them with a backup and a restore."
          runbook: docs/runbooks/capacity.md#ndb-checkpoints

      - alert: QuorateDataDiskLow
        expr: quorate_data_disk_used_ratio >= 0.85
        labels: {severity: warning, code: disk-low}
        annotations:
          summary: "The disk of {{ $labels.path }} on {{ $labels.instance }} is nearly full."
          runbook: docs/runbooks/capacity.md#disk-low

      - alert: QuorateQueueNotConsumed
        expr: max by (queue) (quorate_rabbitmq_queue_ready_messages) >= 10000
        labels: {severity: warning, code: queue-backlog}
        annotations:
          summary: "Messages pile up in the queue {{ $labels.queue }}. Check its consumers."
          runbook: docs/runbooks/capacity.md#queue-backlog

      - alert: QuorateNovaPurgeFailed
        expr: quorate_nova_purge_failed >= 1
        labels: {severity: warning, code: purge-failed}
        annotations:
          summary: "Nova's purge has failed on {{ $labels.instance }}. Run journalctl -u quorate-nova-purge."
          runbook: docs/runbooks/capacity.md#purge-failed

      - alert: QuorateBackupOld
        expr: time() - max(quorate_last_backup_timestamp_seconds) > 2 * 86400
        labels: {severity: warning, code: backup-old}
        annotations:
          summary: "The last backup is more than two days old. Check the timer of quorate backup."
          runbook: docs/runbooks/capacity.md#backup-old

      - alert: QuorateNotMeasured
        expr: quorate_unmeasured > 0
        for: 15m
        labels: {severity: info, code: not-checked}
        annotations:
          summary: "{{ $labels.instance }} cannot measure what will run out ({{ $labels.kind }}). Run quorate-status."
          runbook: docs/runbooks/checks.md#not-checked
