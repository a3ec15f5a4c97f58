# Prometheus alert rules for Steadfast. They expect a scrape job named "steadfast" that includes every node.
groups:
  - name: steadfast
    rules:
      - alert: SteadfastDaemonUnreachable
        expr: up{job="steadfast"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
      - alert: SteadfastQuorumLost
        expr: max by (cluster) (steadfast_quorum) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} has quorum"
      - alert: SteadfastNodeDown
        expr: |
          max by (cluster, node) (
            steadfast_node_state{state="down"} and on (cluster, instance) steadfast_quorum == 1
          ) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.node }} is down"
      - alert: SteadfastGroupDown
        expr: |
          max by (cluster, group) (steadfast_group_wanted_online)
            > max by (cluster, group) (steadfast_group_state{state="online"})
          unless on (cluster, group) steadfast_group_maintenance == 1
          unless on (cluster) steadfast_maintenance == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} should be online but is not"
      - alert: SteadfastGroupDegraded
        expr: max by (cluster, group) (steadfast_group_degraded) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} lacks a primary or an instance, has broken replication, or fails repeatedly"
      - alert: SteadfastGroupUnprotected
        expr: max by (cluster, group) (steadfast_group_protection{state="unprotected"}) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} would not survive the loss of a node"
      - alert: SteadfastFrequentFailovers
        expr: max by (cluster, group) (increase(steadfast_group_failovers_total[1h])) > 2.5
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has failed over at least three times in an hour"
      - alert: SteadfastFrequentFailures
        expr: max by (cluster, group) (increase(steadfast_group_failures_total[1h])) > 4.5
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} has failed at least five times in an hour"
      - alert: SteadfastHighDowntime
        expr: max by (cluster, group) (increase(steadfast_group_downtime_seconds_total[1d])) > 300
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} was down for more than 5 minutes in 24 hours"
      - alert: SteadfastNetworkDown
        expr: |
          min by (cluster, node, address) (steadfast_node_network_up) == 0
          unless on (cluster, node) steadfast_node_state{state="down"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No heartbeats arrive from address {{ $labels.address }} of node {{ $labels.node }}"
      - alert: SteadfastDatabaseDiskLow
        expr: steadfast_database_free_bytes < 512 * 1024 * 1024
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of the cluster database on {{ $labels.instance }} has less than 512 MiB free"
      - alert: SteadfastAlarm
        expr: max by (cluster, event, node) (steadfast_alarms{event!~"1123|1135|1177|1205|2095[012]"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Alarm {{ $labels.event }} on node {{ $labels.node }}; run `steadfast explain {{ $labels.event }}`"
