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
          - exp_labels: {severity: warning, job: quorate-sentinel, instance: n1}
            exp_annotations: {summary: "n1 or its sentinel is down. Run quorate-status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="suppressed"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceFailing}
      - eval_time: 10m
        alertname: QuorateInstanceFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: galera}
            exp_annotations: {summary: "galera on n1 fails its checks and has not been recovered."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="alive"}', values: '1x20'}
      - {series: 'quorate_sentinel_watched{instance="n2",resource="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRedundancyLost}
      - eval_time: 15m
        alertname: QuorateRedundancyLost
        exp_alerts:
          - exp_labels: {severity: warning, resource: galera}
            exp_annotations: {summary: "galera runs on fewer nodes than before."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",resource="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateServiceDown}
      - eval_time: 10m
        alertname: QuorateServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, resource: galera}
            exp_annotations: {summary: "galera is not running on any node."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_reports_total{instance="n1",resource="galera"}', values: '0x5 1+1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRepeatedFailures}
      - eval_time: 10m
        alertname: QuorateRepeatedFailures
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: galera}
            exp_annotations: {summary: "galera on n1 keeps failing. Read its exit reasons."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_stalls_total{instance="n1"}', values: '0x5 1+1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateHostStalls}
      - eval_time: 10m
        alertname: QuorateHostStalls
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "n1 stalls, so it may be fenced. Check its CPU, memory and disks."}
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
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No sentinel answers: the cluster is down, or Prometheus cannot reach it."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="keystone",state="not ready"}', values: '_x5 1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceNotReady}
      - eval_time: 20m
        alertname: QuorateInstanceNotReady
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: keystone}
            exp_annotations: {summary: "keystone on n1 cannot serve clients. Run quorate-status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_withdrawn{instance="n1",resource="keystone"}', values: '0x5 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceWithdrawn}
      - eval_time: 20m
        alertname: QuorateInstanceWithdrawn
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: keystone}
            exp_annotations: {summary: "keystone on n1 is being taken out of service. Run quorate-sentinel status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="keystone",state="not ready"}', values: '1x40'}
      - {series: 'quorate_sentinel_readiness{instance="n2",resource="keystone",state="ready"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateServiceNotReady}
      - eval_time: 20m
        alertname: QuorateServiceNotReady
        exp_alerts:
          - exp_labels: {severity: critical, resource: keystone}
            exp_annotations: {summary: "keystone cannot serve clients on any node. Run quorate-status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_readiness{instance="n1",resource="galera",state="unknown"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateReadinessUnknown}
      - eval_time: 20m
        alertname: QuorateReadinessUnknown
        exp_alerts:
          - exp_labels: {severity: info, instance: n1, resource: galera}
            exp_annotations: {summary: "galera on n1 is not being verified. Run quorate-sentinel status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_galera_local_state{instance="n1",resource="galera"}', values: '4x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateGaleraNotSynced}
      - eval_time: 20m
        alertname: QuorateGaleraNotSynced
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: galera}
            exp_annotations: {summary: "galera on n1 is not a Synced member of a primary component."}
  - interval: 1m
    input_series:
      - {series: 'quorate_galera_cluster_size{instance="n1",resource="galera"}', values: '3x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateGaleraShrunk}
      - eval_time: 20m
        alertname: QuorateGaleraShrunk
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: galera}
            exp_annotations: {summary: "galera on n1 sees fewer members than before."}
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_members{instance="n1",resource="rabbitmq"}', values: '3x40'}
      - {series: 'quorate_rabbitmq_connected_members{instance="n1",resource="rabbitmq"}', values: '3x5 2x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBrokerMemberMissing}
      - eval_time: 20m
        alertname: QuorateBrokerMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, resource: rabbitmq}
            exp_annotations: {summary: "rabbitmq on n1 is not connected to all other brokers."}
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_alarm{instance="n1",resource="rabbitmq"}', values: '0x5 1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBrokerAlarm}
      - eval_time: 20m
        alertname: QuorateBrokerAlarm
        exp_alerts:
          - exp_labels: {severity: critical, resource: rabbitmq}
            exp_annotations: {summary: "rabbitmq blocks publishers because of a memory or disk alarm. Run rabbitmq-diagnostics alarms."}
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="n1",path="/etc/a.pem"}', values: '2592600x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateCertificateExpiresSoon}
      - eval_time: 20m
        alertname: QuorateCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, path: /etc/a.pem}
            exp_annotations: {summary: "/etc/a.pem on n1 expires within 30 days, or has expired. Run quorate-doctor."}
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_expiry_timestamp_seconds{instance="n1",path="/etc/a.pem"}', values: '259800x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateCertificateExpiresNow}
      - eval_time: 20m
        alertname: QuorateCertificateExpiresNow
        exp_alerts:
          - exp_labels: {severity: critical, instance: n1, path: /etc/a.pem}
            exp_annotations: {summary: "/etc/a.pem on n1 expires within 3 days, or has expired. Run quorate-doctor."}
  - interval: 1m
    input_series:
      - {series: 'quorate_ndb_data_memory_used_ratio{instance="n1"}', values: '0.79x9 0.81x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNdbMemoryLow}
      - eval_time: 20m
        alertname: QuorateNdbMemoryLow
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "NDB has used 80% of its DataMemory. Raise data_memory."}
  - interval: 1m
    input_series:
      - {series: 'quorate_ndb_checkpoints_used_ratio{instance="n1"}', values: '0.89x9 0.91x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNdbCheckpointNumbersLow}
      - eval_time: 20m
        alertname: QuorateNdbCheckpointNumbersLow
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "NDB has used 90% of its checkpoint numbers. Reset them with a backup and a restore."}
  - interval: 1m
    input_series:
      - {series: 'quorate_data_disk_used_ratio{instance="n1",path="/data"}', values: '0.84x9 0.86x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateDataDiskLow}
      - eval_time: 20m
        alertname: QuorateDataDiskLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, path: /data}
            exp_annotations: {summary: "The disk of /data on n1 is nearly full."}
  - interval: 1m
    input_series:
      - {series: 'quorate_rabbitmq_queue_ready_messages{instance="n1",queue="events"}', values: '9999x9 10000x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateQueueNotConsumed}
      - eval_time: 20m
        alertname: QuorateQueueNotConsumed
        exp_alerts:
          - exp_labels: {severity: warning, queue: events}
            exp_annotations: {summary: "Messages pile up in the queue events. Check its consumers."}
  - interval: 1m
    input_series:
      - {series: 'quorate_last_backup_timestamp_seconds{instance="n1"}', values: '-172200x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateBackupOld}
      - eval_time: 20m
        alertname: QuorateBackupOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "The last backup is more than two days old. Check the timer of quorate backup."}
  - interval: 1m
    input_series:
      - {series: 'quorate_unmeasured{instance="n1",kind="disk"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNotMeasured}
      - eval_time: 20m
        alertname: QuorateNotMeasured
        exp_alerts:
          - exp_labels: {severity: info, instance: n1, kind: disk}
            exp_annotations: {summary: "n1 cannot measure what will run out (disk). Run quorate-status."}
  - interval: 1m
    input_series:
      - {series: 'quorate_nova_purge_failed{instance="n1"}', values: '0x9 1x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateNovaPurgeFailed}
      - eval_time: 20m
        alertname: QuorateNovaPurgeFailed
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1}
            exp_annotations: {summary: "Nova's purge has failed on n1. Run journalctl -u quorate-nova-purge."}
