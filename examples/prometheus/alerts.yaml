# Alert rules for the sentinel's metrics (parameter metrics_port). Check them with: promtool test rules alerts-test.yaml
#
# Scrape every controller as job "quorate-sentinel". Prometheus uses the label "instance" for the target, and renames the
# sentinel's label of that name, the resource id, to "exported_instance". Leave honor_labels off.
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
        expr: max by (instance, exported_instance) (quorate_sentinel_watched{state!="alive"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.exported_instance }} on {{ $labels.instance }} fails its checks and has not been recovered."

      # A stopped resource is no longer watched, and looks like one that was removed on purpose. So the next two rules
      # compare with the last day, and resolve after that day even if the resource is still stopped.
      - alert: QuorateRedundancyLost
        expr: |
          count by (exported_instance) (quorate_sentinel_watched{state="alive"})
            < max_over_time((count by (exported_instance) (quorate_sentinel_watched{state="alive"}))[1d:1m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.exported_instance }} runs on fewer nodes than before."

      - alert: QuorateServiceDown
        expr: |
          count by (exported_instance) (last_over_time(quorate_sentinel_watched{state="alive"}[1d]))
            unless count by (exported_instance) (quorate_sentinel_watched{state="alive"})
            unless on () max(up{job="quorate-sentinel"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.exported_instance }} is not running on any node."

      - alert: QuorateRepeatedFailures
        expr: increase(quorate_sentinel_reports_total[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.exported_instance }} on {{ $labels.instance }} keeps failing. Read its exit reasons."

      - alert: QuorateHostStalls
        expr: increase(quorate_sentinel_stalls_total[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stalls, so it may be fenced. Check its CPU, memory and disks."
