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
      - {series: 'quorate_sentinel_watched{instance="n1",exported_instance="galera",state="suppressed"}', values: '_x5 1x9'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateInstanceFailing}
      - eval_time: 10m
        alertname: QuorateInstanceFailing
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, exported_instance: galera}
            exp_annotations: {summary: "galera on n1 fails its checks and has not been recovered."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",exported_instance="galera",state="alive"}', values: '1x20'}
      - {series: 'quorate_sentinel_watched{instance="n2",exported_instance="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRedundancyLost}
      - eval_time: 15m
        alertname: QuorateRedundancyLost
        exp_alerts:
          - exp_labels: {severity: warning, exported_instance: galera}
            exp_annotations: {summary: "galera runs on fewer nodes than before."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_watched{instance="n1",exported_instance="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateServiceDown}
      - eval_time: 10m
        alertname: QuorateServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, exported_instance: galera}
            exp_annotations: {summary: "galera is not running on any node."}
  - interval: 1m
    input_series:
      - {series: 'quorate_sentinel_reports_total{instance="n1",exported_instance="galera"}', values: '0x5 1+1x5'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateRepeatedFailures}
      - eval_time: 10m
        alertname: QuorateRepeatedFailures
        exp_alerts:
          - exp_labels: {severity: warning, instance: n1, exported_instance: galera}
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
      - {series: 'quorate_sentinel_watched{instance="n1",exported_instance="galera",state="alive"}', values: '1x5 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: QuorateClusterUnreachable}
      - {eval_time: 10m, alertname: QuorateServiceDown}
      - eval_time: 10m
        alertname: QuorateClusterUnreachable
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No sentinel answers: the cluster is down, or Prometheus cannot reach it."}
