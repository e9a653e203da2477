# Run with `promtool test rules`.
rule_files: [../rules/recording.yml]
evaluation_interval: 1m
# Without this, the order of groups is random.
group_eval_order:
  - bessemer-queue-totals
  - bessemer-project-totals
  - bessemer-task-totals
  - bessemer-cluster-totals

tests:
  - name: three copies count once, whatever labels the nodes have, and clusters stay apart
    interval: 1m
    input_series:
      - {series: 'bessemer_project_messages{cluster="a", instance="n1", pod="x"}', values: 100x5}
      - {series: 'bessemer_project_messages{cluster="a", instance="n2", pod="y"}', values: 100x5}
      - {series: 'bessemer_project_messages{cluster="a", instance="n3", pod="z"}', values: 1 stale}
      - {series: 'bessemer_project_messages{cluster="b", instance="n4", pod="x"}', values: 7x5}
    promql_expr_test:
      - expr: sum by (cluster) (project:bessemer_project_messages:max)
        eval_time: 3m
        exp_samples:
          - {labels: '{cluster="a"}', value: 100}
          - {labels: '{cluster="b"}', value: 7}

  # One post a second. Node 2 is read last, so it has the highest value until it goes down.
  - name: a rate is steady while a node goes down and returns
    interval: 15s
    input_series:
      - series: bessemer_project_posts_total{cluster="a", instance="n1"}
        values: 90000+15x100
      - series: bessemer_project_posts_total{cluster="a", instance="n2"}
        values: 90010+15x39 stale _x29 91060+15x30
      - series: bessemer_project_posts_total{cluster="a", instance="n3"}
        values: 90005+15x100
    promql_expr_test:
      - expr: round(max_over_time(project:bessemer_project_posts:rate5m[18m]), 0.001)
        eval_time: 25m
        exp_samples: [{labels: '{cluster="a"}', value: 1}]
      - expr: round(min_over_time(project:bessemer_project_posts:rate5m[18m]), 0.001)
        eval_time: 25m
        exp_samples: [{labels: '{cluster="a"}', value: 1}]

  # Posts stop. Node 2 saw the last ones and goes down; node 1 is read before and after them.
  - name: a maximum that falls is not taken for a counter reset
    interval: 1m
    input_series:
      - series: bessemer_project_posts_total{cluster="a", instance="n1"}
        values: 90000x11 90060x8
      - series: bessemer_project_posts_total{cluster="a", instance="n2"}
        values: 90000x9 90060 stale
    promql_expr_test:
      - expr: max_over_time(project:bessemer_project_posts:rate5m[20m]) < bool 1
        eval_time: 20m
        exp_samples: [{labels: '{cluster="a"}', value: 1}]

  - name: a quota without a limit has no ratio
    interval: 1m
    input_series:
      - {series: 'bessemer_quota_used{cluster="a", instance="n1", quota="x"}', values: 5x2}
      - {series: 'bessemer_quota_limit{cluster="a", instance="n1", quota="x"}', values: 0x2}
      - {series: 'bessemer_quota_used{cluster="a", instance="n1", quota="y"}', values: 5x2}
      - {series: 'bessemer_quota_limit{cluster="a", instance="n1", quota="y"}', values: 10x2}
    promql_expr_test:
      - expr: sum by (quota) (project:bessemer_quota_used:ratio)
        eval_time: 2m
        exp_samples: [{labels: '{quota="y"}', value: 0.5}]
