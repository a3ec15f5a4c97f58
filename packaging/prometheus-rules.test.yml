# Run with: promtool test rules prometheus-rules.test.yml
rule_files: [prometheus-rules.yml]
tests:
  - name: only the view of nodes with quorum decides which node is down
    interval: 1m
    input_series:
      - series: 'steadfast_quorum{cluster="shop",instance="a"}'
        values: 1x10
      - series: 'steadfast_quorum{cluster="shop",instance="b"}'
        values: 0x10
      - series: 'steadfast_node_state{cluster="shop",instance="a",node="b",state="down"}'
        values: 1x10
      - series: 'steadfast_node_state{cluster="shop",instance="b",node="a",state="down"}'
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname, group, node) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="SteadfastNodeDown",node="b"}', value: 1 }
  - name: a lost quorum takes a group down until both recover
    interval: 1m
    input_series:
      - series: 'steadfast_quorum{cluster="shop",instance="a"}'
        values: 0x5 1x5
      - series: 'steadfast_group_wanted_online{cluster="shop",group="web"}'
        values: 1x11
      - series: 'steadfast_group_state{cluster="shop",group="web",state="online"}'
        values: 0x5 1x5
      - series: 'steadfast_group_wanted_online{cluster="shop",group="stopped"}'
        values: 0x11
      - series: 'steadfast_group_state{cluster="shop",group="stopped",state="online"}'
        values: 0x11
    promql_expr_test:
      - expr: count by (alertname, group, node) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="SteadfastQuorumLost"}', value: 1 }
          - { labels: '{alertname="SteadfastGroupDown",group="web"}', value: 1 }
      - expr: count by (alertname, group, node) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
  - name: counters
    interval: 1m
    input_series:
      - series: 'steadfast_group_failovers_total{cluster="shop",group="web"}'
        values: 0x20 1x10 2x10 3x20
      - series: 'steadfast_group_failovers_total{cluster="shop",group="db"}'
        values: 0x20 2x42
      - series: 'steadfast_group_failures_total{cluster="shop",group="web"}'
        values: 0x20 5x42
      - series: 'steadfast_group_downtime_seconds_total{cluster="shop",group="web"}'
        values: 0x20 400x42
    promql_expr_test:
      - expr: count by (alertname, group, node) (ALERTS{alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="SteadfastFrequentFailovers",group="web"}', value: 1 }
          - { labels: '{alertname="SteadfastFrequentFailures",group="web"}', value: 1 }
          - { labels: '{alertname="SteadfastHighDowntime",group="web"}', value: 1 }
