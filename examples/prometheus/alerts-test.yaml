# Each alert is silent at 4 minutes, and fires after the fault that follows.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate-sentinel",instance="n1"}', values: '1x5 0x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateSentinelDown}
      - eval_time: 10m
        alertname: QuorateSentinelDown
        exp_alerts:
          - exp_labels: {severity: warning, code: sentinel-silent, job: quorate-sentinel, instance: n1}
            exp_annotations:
              summary: "n1 or its sentinel is down. Run quorate-status."
              runbook: docs/runbooks/nodes.md#sentinel-silent
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="suppressed"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceFailing}
      - eval_time: 10m
        alertname: QuorateInstanceFailing
        exp_alerts:
          - exp_labels: {severity: warning, code: no-answer, instance: n1, resource: galera}
            exp_annotations:
              summary: "galera on n1 fails its checks and has not been recovered."
              runbook: docs/runbooks/services.md#no-answer
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="alive"}', values: '1x20'}
      - {series: 'quorate_sentinel_watched{instance="n2",resource="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRedundancyLost}
      - eval_time: 15m
        alertname: QuorateRedundancyLost
        exp_alerts:
          - exp_labels: {severity: warning, code: not-started, resource: galera}
            exp_annotations:
              summary: "galera runs on fewer nodes than before."
              runbook: docs/runbooks/services.md#not-started
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateServiceDown}
      - eval_time: 10m
        alertname: QuorateServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, code: not-started, resource: galera}
            exp_annotations:
              summary: "galera is not running on any node."
              runbook: docs/runbooks/services.md#not-started
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_reports_total{instance="n1",resource="galera"}', values: '0x5 1+1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRepeatedFailures}
      - eval_time: 10m
        alertname: QuorateRepeatedFailures
        exp_alerts:
          - exp_labels: {severity: warning, code: instance-failed, instance: n1, resource: galera}
            exp_annotations:
              summary: "galera on n1 keeps failing. Read its exit reasons."
              runbook: docs/runbooks/services.md#instance-failed
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_stalls_total{instance="n1"}', values: '0x5 1+1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateHostStalls}
      - eval_time: 10m
        alertname: QuorateHostStalls
        exp_alerts:
          - exp_labels: {severity: warning, code: node-unresponsive, instance: n1}
            exp_annotations:
              summary: "n1 stalls, so it may be fenced. Check its CPU, memory and disks."
              runbook: docs/runbooks/nodes.md#node-unresponsive
  # A failed scrape says nothing about the services.
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate-sentinel",instance="n1"}', values: '1x5 0x9'}
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateClusterUnreachable}
      - {eval_time: 10m, alertname: QuorateServiceDown}
      - eval_time: 10m
        alertname: QuorateClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, code: not-checked}
            exp_annotations:
              summary: "No sentinel answers: the cluster is down, or Prometheus cannot reach it."
              runbook: docs/runbooks/checks.md#not-checked
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="keystone",state="not ready"}', values: '_x5 1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceNotReady}
      - eval_time: 20m
        alertname: QuorateInstanceNotReady
        exp_alerts:
          - exp_labels: {severity: warning, code: not-ready, instance: n1, resource: keystone}
            exp_annotations:
              summary: "keystone on n1 cannot serve clients. Run quorate-status."
              runbook: docs/runbooks/services.md#not-ready
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_withdrawn{instance="n1",resource="keystone"}', values: '0x5 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceWithdrawn}
      - eval_time: 20m
        alertname: QuorateInstanceWithdrawn
        exp_alerts:
          - exp_labels: {severity: warning, code: withdrawn, instance: n1, resource: keystone}
            exp_annotations:
              summary: "keystone on n1 is being taken out of service. Run quorate-sentinel status."
              runbook: docs/runbooks/services.md#withdrawn
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="keystone",state="not ready"}', values: '1x40'}
      - {series: 'quorate_sentinel_readiness{instance="n2",resource="keystone",state="ready"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateServiceNotReady}
      - eval_time: 20m
        alertname: QuorateServiceNotReady
        exp_alerts:
          - exp_labels: {severity: critical, code: shared-failure, resource: keystone}
            exp_annotations:
              summary: "keystone cannot serve clients on any node. Run quorate-status."
              runbook: docs/runbooks/services.md#shared-failure
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="galera",state="unknown"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateReadinessUnknown}
      - eval_time: 20m
        alertname: QuorateReadinessUnknown
        exp_alerts:
          - exp_labels: {severity: info, code: not-verified, instance: n1, resource: galera}
            exp_annotations:
              summary: "galera on n1 is not being verified. Run quorate-sentinel status."
              runbook: docs/runbooks/checks.md#not-verified
  - interval: 1m
    input_series:
      - {series: 'quorate_galera_local_state{instance="n1",resource="galera"}', values: '4x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateGaleraNotSynced}
      - eval_time: 20m
        alertname: QuorateGaleraNotSynced
        exp_alerts:
          - exp_labels: {severity: warning, code: joining, instance: n1, resource: galera}
            exp_annotations:
              summary: "galera on n1 is not a Synced member of a primary component."
              runbook: docs/runbooks/data.md#joining
  - interval: 1m
    input_series:
      - {series: 'quorate_galera_cluster_size{instance="n1",resource="galera"}', values: '3x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateGaleraShrunk}
      - eval_time: 20m
        alertname: QuorateGaleraShrunk
        exp_alerts:
          - exp_labels: {severity: warning, code: members-missing, instance: n1, resource: galera}
            exp_annotations:
              summary: "galera on n1 sees fewer members than before."
              runbook: docs/runbooks/data.md#members-missing
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_members{instance="n1",resource="rabbitmq"}', values: '3x40'}
      - {series: 'quorate_rabbitmq_connected_members{instance="n1",resource="rabbitmq"}', values: '3x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBrokerMemberMissing}
      - eval_time: 20m
        alertname: QuorateBrokerMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, code: members-missing, instance: n1, resource: rabbitmq}
            exp_annotations:
              summary: "rabbitmq on n1 is not connected to all other brokers."
              runbook: docs/runbooks/data.md#members-missing
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_alarm{instance="n1",resource="rabbitmq"}', values: '0x5 1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBrokerAlarm}
      - eval_time: 20m
        alertname: QuorateBrokerAlarm
        exp_alerts:
          - exp_labels: {severity: critical, code: broker-alarm, resource: rabbitmq}
            exp_annotations:
              summary: "rabbitmq blocks publishers because of a memory or disk alarm. Run rabbitmq-diagnostics alarms."
              runbook: docs/runbooks/data.md#broker-alarm
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="n1",path="/etc/a.pem"}', values: '2592600x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateCertificateExpiresSoon}
      - eval_time: 20m
        alertname: QuorateCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, code: certificate-expires, instance: n1, path: /etc/a.pem}
            exp_annotations:
              summary: "/etc/a.pem on n1 expires within 30 days, or has expired. Run quorate-doctor."
              runbook: docs/runbooks/capacity.md#certificate-expires
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="n1",path="/etc/a.pem"}', values: '259800x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateCertificateExpiresNow}
      - eval_time: 20m
        alertname: QuorateCertificateExpiresNow
        exp_alerts:
          - exp_labels: {severity: critical, code: certificate-expires, instance: n1, path: /etc/a.pem}
            exp_annotations:
              summary: "/etc/a.pem on n1 expires within 3 days, or has expired. Run quorate-doctor."
              runbook: docs/runbooks/capacity.md#certificate-expires
  - interval: 1m
    input_series:
      - {series: 'quorate_ndb_data_memory_used_ratio{instance="n1"}', values: '0.79x9 0.81x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNdbMemoryLow}
      - eval_time: 20m
        alertname: QuorateNdbMemoryLow
        exp_alerts:
          - exp_labels: {severity: warning, code: ndb-memory}
            exp_annotations:
              summary: "NDB has used 80% of its DataMemory. Raise data_memory."
              runbook: docs/runbooks/capacity.md#ndb-memory
  - interval: 1m
    input_series:
      - {series: 'quorate_ndb_checkpoints_used_ratio{instance="n1"}', values: '0.89x9 0.91x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNdbCheckpointNumbersLow}
      - eval_time: 20m
        alertname: QuorateNdbCheckpointNumbersLow
        exp_alerts:
          - exp_labels: {severity: warning, code: ndb-checkpoints}
            exp_annotations:
              summary: "NDB has used 90% of its checkpoint numbers. Reset them with a backup and a restore."
              runbook: docs/runbooks/capacity.md#ndb-checkpoints
  - interval: 1m
    input_series:
      - {series: 'quorate_data_disk_used_ratio{instance="n1",path="/data"}', values: '0.84x9 0.86x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateDataDiskLow}
      - eval_time: 20m
        alertname: QuorateDataDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, code: disk-low, instance: n1, path: /data}
            exp_annotations:
              summary: "The disk of /data on n1 is nearly full."
              runbook: docs/runbooks/capacity.md#disk-low
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_queue_ready_messages{instance="n1",queue="events"}', values: '9999x9 10000x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateQueueNotConsumed}
      - eval_time: 20m
        alertname: QuorateQueueNotConsumed
        exp_alerts:
          - exp_labels: {severity: warning, code: queue-backlog, queue: events}
            exp_annotations:
              summary: "Messages pile up in the queue events. Check its consumers."
              runbook: docs/runbooks/capacity.md#queue-backlog
  - interval: 1m
    input_series:
      - {series: 'quorate_last_backup_timestamp_seconds{instance="n1"}', values: '-172200x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBackupOld}
      - eval_time: 20m
        alertname: QuorateBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, code: backup-old}
            exp_annotations:
              summary: "The last backup is more than two days old. Check the timer of quorate backup."
              runbook: docs/runbooks/capacity.md#backup-old
  - interval: 1m
    input_series:
      - {series: 'quorate_unmeasured{instance="n1",kind="disk"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNotMeasured}
      - eval_time: 20m
        alertname: QuorateNotMeasured
        exp_alerts:
          - exp_labels: {severity: info, code: not-checked, instance: n1, kind: disk}
            exp_annotations:
              summary: "n1 cannot measure what will run out (disk). Run quorate-status."
              runbook: docs/runbooks/checks.md#not-checked
  - interval: 1m
    input_series:
      - {series: 'quorate_nova_purge_failed{instance="n1"}', values: '0x9 1x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNovaPurgeFailed}
      - eval_time: 20m
        alertname: QuorateNovaPurgeFailed
        exp_alerts:
          - exp_labels: {severity: warning, code: purge-failed, instance: n1}
            exp_annotations:
              summary: "Nova's purge has failed on n1. Run journalctl -u quorate-nova-purge."
              runbook: docs/runbooks/capacity.md#purge-failed
  - interval: 1m
    input_series:
      - {series: 'quorate_cause{instance="n1",code="node-sick",node="n3"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNodeSick}
      - eval_time: 10m
        alertname: QuorateNodeSick
        exp_alerts:
          - exp_labels: {severity: warning, code: node-sick, node: n3}
            exp_annotations:
              summary: "The sentinels have withdrawn n3. Run quorate-status on another node."
              runbook: docs/runbooks/nodes.md#node-sick
  - interval: 1m
    input_series:
      - {series: 'quorate_cause{instance="n1",code="link-sick",node="n3",subject="link eth1"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateLinkSick}
      - eval_time: 10m
        alertname: QuorateLinkSick
        exp_alerts:
          - exp_labels: {severity: warning, code: link-sick, node: n3, subject: link eth1}
            exp_annotations:
              summary: "The sentinels avoid link eth1 on n3. Run quorate-status."
              runbook: docs/runbooks/nodes.md#link-sick
  - interval: 1m
    input_series:
      - {series: 'quorate_cause{instance="n1",code="instance-sick",node="n3",subject="galera"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceSick}
      - eval_time: 10m
        alertname: QuorateInstanceSick
        exp_alerts:
          - exp_labels: {severity: warning, code: instance-sick, node: n3, subject: galera}
            exp_annotations:
              summary: "The sentinels have withdrawn galera on n3. Run quorate-status."
              runbook: docs/runbooks/services.md#instance-sick
  - interval: 1m
    input_series:
      - {series: 'quorate_cause{instance="n1",code="requests-fail",node="n3",subject="galera"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRequestsFail}
      - eval_time: 10m
        alertname: QuorateRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, code: requests-fail, node: n3, subject: galera}
            exp_annotations:
              summary: "Requests to galera on n3 fail or are late. Run quorate-status."
              runbook: docs/runbooks/services.md#requests-fail
  - interval: 1m
    input_series:
      - {series: 'quorate_cause{instance="n1",code="disk-full",node="n3",subject="/var/lib/mysql"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateDataDiskFull}
      - eval_time: 10m
        alertname: QuorateDataDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, code: disk-full, node: n3, subject: /var/lib/mysql}
            exp_annotations:
              summary: "The disk of /var/lib/mysql on n3 is full."
              runbook: docs/runbooks/capacity.md#disk-full
