# One series per cluster for each metric that all nodes export with the same value.
#
# - `max` removes the copies, and is unchanged while a node is down. `by` drops every label that
#   differs between nodes, such as `pod` or `zone`.
# - `rate` comes before `max`. Nodes are scraped at different times, so the maximum of a counter
#   falls when the most recently scraped node goes down, and `rate` would take that for a reset.
groups:
  - name: bessemer-queue-totals
    rules:
      - record: queue:bessemer_queue_messages:max
        expr: max by (cluster, project, queue, state) (bessemer_queue_messages)
      - record: queue:bessemer_queue_oldest_message_age_seconds:max
        expr: max by (cluster, project, queue) (bessemer_queue_oldest_message_age_seconds)
      - record: queue:bessemer_queue_paused:max
        expr: max by (cluster, project, queue) (bessemer_queue_paused)
      - record: queue:bessemer_queue_posts:max
        expr: max by (cluster, project, queue) (bessemer_queue_posts_total)
      - record: queue:bessemer_queue_acks:max
        expr: max by (cluster, project, queue) (bessemer_queue_acks_total)
      - record: queue:bessemer_queue_posts:rate5m
        expr: max by (cluster, project, queue) (rate(bessemer_queue_posts_total[5m]))
      - record: queue:bessemer_queue_acks:rate5m
        expr: max by (cluster, project, queue) (rate(bessemer_queue_acks_total[5m]))
      - record: queue:bessemer_queue_redeliveries:rate5m
        expr: max by (cluster, project, queue) (rate(bessemer_queue_redeliveries_total[5m]))
      - record: queue:bessemer_queue_expiries:rate5m
        expr: max by (cluster, project, queue) (rate(bessemer_queue_expiries_total[5m]))
      - record: queue:bessemer_queue_dead_letters:rate5m
        expr: max by (cluster, project, queue) (rate(bessemer_queue_dead_letters_total[5m]))
      - record: queue:bessemer_queue_pushes:rate5m
        expr: max by (cluster, project, queue, outcome) (rate(bessemer_queue_pushes_total[5m]))

  - name: bessemer-project-totals
    rules:
      - record: project:bessemer_project_messages:max
        expr: max by (cluster, project) (bessemer_project_messages)
      - record: project:bessemer_project_posts:rate5m
        expr: max by (cluster, project) (rate(bessemer_project_posts_total[5m]))
      - record: project:bessemer_project_acks:rate5m
        expr: max by (cluster, project) (rate(bessemer_project_acks_total[5m]))
      - record: project:bessemer_project_redeliveries:rate5m
        expr: max by (cluster, project) (rate(bessemer_project_redeliveries_total[5m]))
      - record: project:bessemer_project_expiries:rate5m
        expr: max by (cluster, project) (rate(bessemer_project_expiries_total[5m]))
      - record: project:bessemer_project_dead_letters:rate5m
        expr: max by (cluster, project) (rate(bessemer_project_dead_letters_total[5m]))
      - record: project:bessemer_project_pushes:rate5m
        expr: max by (cluster, project, outcome) (rate(bessemer_project_pushes_total[5m]))
      - record: project:bessemer_schedule_missed_runs:rate5m
        expr: max by (cluster, project) (rate(bessemer_schedule_missed_runs_total[5m]))
      - record: project:bessemer_quota_used:ratio
        expr: max by (cluster, project, quota) (bessemer_quota_used / (bessemer_quota_limit > 0))

  - name: bessemer-task-totals
    rules:
      - record: code:bessemer_code_tasks:max
        expr: max by (cluster, project, code, state) (bessemer_code_tasks)
      - record: code:bessemer_code_oldest_waiting_task_age_seconds:max
        expr: max by (cluster, project, code) (bessemer_code_oldest_waiting_task_age_seconds)
      - record: code:bessemer_code_unfit_tasks:max
        expr: max by (cluster, project, code) (bessemer_code_unfit_tasks)
      - record: code:bessemer_code_paused:max
        expr: max by (cluster, project, code) (bessemer_code_paused)
      - record: code:bessemer_tasks:rate5m
        expr: max by (cluster, project, code, state) (rate(bessemer_tasks_total[5m]))
      - record: code:bessemer_task_final_failures:rate5m
        expr: max by (cluster, project, code) (rate(bessemer_task_final_failures_total[5m]))
      - record: code:bessemer_task_wait_seconds_bucket:rate5m
        expr: max by (cluster, project, code, le) (rate(bessemer_task_wait_seconds_bucket[5m]))
      - record: code:bessemer_task_run_seconds_bucket:rate5m
        expr: max by (cluster, project, code, le) (rate(bessemer_task_run_seconds_bucket[5m]))
      - record: pool:bessemer_pool_slots:max
        expr: max by (cluster, pool) (bessemer_pool_slots)
      - record: pool:bessemer_pool_used_slots:max
        expr: max by (cluster, pool) (bessemer_pool_used_slots)
      - record: pool:bessemer_pool_demand_slots:max
        expr: max by (cluster, pool) (bessemer_pool_demand_slots)
      - record: pool:bessemer_pool_waiting_tasks:max
        expr: max by (cluster, pool) (bessemer_pool_waiting_tasks)
      - record: project_pool:bessemer_worker_slots:max
        expr: max by (cluster, project, pool) (bessemer_worker_slots)
      - record: project_pool:bessemer_worker_demand_slots:max
        expr: max by (cluster, project, pool) (bessemer_worker_demand_slots)

  - name: bessemer-cluster-totals
    rules:
      - record: cluster:bessemer_paused:max
        expr: |
          label_replace(max by (cluster) (bessemer_tasks_paused), "what", "tasks", "", "")
          or label_replace(max by (cluster) (bessemer_pushes_paused), "what", "pushes", "", "")
      # `max`, because a partitioned node reports the healthy ones as down.
      - record: peer:bessemer_peer_up:max
        expr: max by (cluster, peer) (bessemer_peer_up)
      - record: peer:bessemer_peer_lag_entries:max
        expr: max by (cluster, peer) (bessemer_peer_lag_entries)
      # An address has either the label `project` or the label `set`.
      - record: address:bessemer_egress_assignment_state:max
        expr: max by (cluster, address, project, set, state) (bessemer_egress_assignment_state)
