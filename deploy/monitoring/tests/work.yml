# Run with `promtool test rules`.
rule_files: [../rules/recording.yml, ../rules/work.yml]
evaluation_interval: 1m
# Without this, the order of groups is random.
group_eval_order:
  - bessemer-queue-totals
  - bessemer-project-totals
  - bessemer-task-totals
  - bessemer-cluster-totals
  - bessemer-work

tests:
  - name: consumers stop or fail, beside slow, busy and absent ones; then the cluster is paused
    interval: 1m
    input_series:
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="stopped"}
        values: 0x9 60+60x40
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="stopped"}
        values: 0+10x9 90x40
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="slow"}
        values: 2000x50
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="busy"}
        values: 0x9 60+60x40
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="busy"}
        values: 0+10x9 90x40
      - series: bessemer_queue_messages{cluster="a", instance="n1", project="p", queue="busy", state="reserved"}
        values: 1x50
      - series: bessemer_queue_redeliveries_total{cluster="a", instance="n1", project="p", queue="busy"}
        values: 0x50
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="failing"}
        values: 0x9 60+60x40
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="failing"}
        values: 0+10x9 90x40
      - series: bessemer_queue_messages{cluster="a", instance="n1", project="p", queue="failing", state="reserved"}
        values: 1x50
      - series: bessemer_queue_redeliveries_total{cluster="a", instance="n1", project="p", queue="failing"}
        values: 0+1x50
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="slow"}
        values: 0+1x50
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="dead"}
        values: 2000x50
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="dead"}
        values: 0x50
      - {series: 'bessemer_tasks_paused{cluster="a", instance="n1"}', values: 0x39 1x10}
    alert_rule_test:
      - {alertname: BessemerQueueStalled, eval_time: 20m, exp_alerts: []}
      - alertname: BessemerQueueStalled
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, queue: stopped}
            exp_annotations:
              summary: The consumers of queue stopped of project p in cluster a have stopped.
              runbook: docs/operate/runbooks.md#bessemerqueuestalled
          - exp_labels: {severity: page, cluster: a, project: p, queue: failing}
            exp_annotations:
              summary: The consumers of queue failing of project p in cluster a have stopped.
              runbook: docs/operate/runbooks.md#bessemerqueuestalled
      - {alertname: BessemerQueueStalled, eval_time: 45m, exp_alerts: []}

  - name: a stall lasts until the next ack, and its summary names the project
    interval: 1m
    input_series:
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="q"}
        values: 0x9 60+60x40
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="q"}
        values: 0+10x9 90x29 91+1x9
      - series: bessemer_queue_posts_total{cluster="a", instance="n1", project="p", queue="q"}
        values: 200x50
      - series: bessemer_project_info{cluster="a", instance="n1", project="p", project_name="shop"}
        values: 1x50
      - series: bessemer_project_info{cluster="a", instance="n2", project="p", project_name="shop"}
        values: 1x50
    alert_rule_test:
      - alertname: BessemerQueueStalled
        eval_time: 38m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: The consumers of queue q of project shop in cluster a have stopped.
              runbook: docs/operate/runbooks.md#bessemerqueuestalled
      - {alertname: BessemerQueueStalled, eval_time: 45m, exp_alerts: []}

  - name: a stall is a day old, with no ack in the history, and a dead letter is deleted by hand
    interval: 1m
    input_series:
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="moved"}
        values: 90000x30
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="moved"}
        values: 5000x30
      - series: bessemer_queue_posts_total{cluster="a", instance="n1", project="p", queue="moved"}
        values: 0x30
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="dead"}
        values: 90000x30
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="dead"}
        values: 0 1x29
      - series: bessemer_queue_posts_total{cluster="a", instance="n1", project="p", queue="dead"}
        values: 0x30
      - series: bessemer_project_info{cluster="b", instance="n1", project="p", project_name="of-another-cluster"}
        values: 1x30
    alert_rule_test:
      - alertname: BessemerQueueStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, queue: moved}
            exp_annotations:
              summary: The consumers of queue moved of project p in cluster a have stopped.
              runbook: docs/operate/runbooks.md#bessemerqueuestalled

  - name: messages stay buried until they are kicked
    interval: 1m
    input_series:
      - series: bessemer_queue_messages{cluster="a", instance="n1", project="p", queue="q", state="buried"}
        values: 0x4 3x24 0x9
      - series: bessemer_queue_messages{cluster="a", instance="n1", project="p", queue="q", state="ready"}
        values: 9x40
      - series: bessemer_project_info{cluster="a", instance="n1", project="p", project_name="shop"}
        values: 1x40
    alert_rule_test:
      - {alertname: BessemerMessagesBuried, eval_time: 15m, exp_alerts: []}
      - alertname: BessemerMessagesBuried
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: "Queue q of project shop in cluster a has buried messages: 3."
              runbook: docs/operate/runbooks.md#bessemermessagesburied
      - {alertname: BessemerMessagesBuried, eval_time: 33m, exp_alerts: []}

  - name: two nodes report an old message, and one alert fires
    interval: 1m
    input_series:
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="q"}
        values: 600x14 7200x15
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n2", project="p", queue="q"}
        values: 600x14 7200x15
    alert_rule_test:
      - {alertname: BessemerOldMessages, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerOldMessages
        eval_time: 28m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: A message in queue q of project p in cluster a has waited 2h 0m 0s.
              runbook: docs/operate/runbooks.md#bessemeroldmessages

  - name: a paused queue is reported as paused, and not as stalled or slow
    interval: 1m
    input_series:
      - series: bessemer_queue_oldest_message_age_seconds{cluster="a", instance="n1", project="p", queue="q"}
        values: 0x9 7200x30
      - series: bessemer_queue_acks_total{cluster="a", instance="n1", project="p", queue="q"}
        values: 0+10x9 90x30
      - series: bessemer_queue_paused{cluster="a", instance="n1", project="p", queue="q"}
        values: 0x9 1x30
    alert_rule_test:
      - {alertname: BessemerQueueStalled, eval_time: 39m, exp_alerts: []}
      - {alertname: BessemerOldMessages, eval_time: 39m, exp_alerts: []}
      - {alertname: BessemerQueuePaused, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerQueuePaused
        eval_time: 39m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: Queue q of project p in cluster a is paused, and a message has waited 2h 0m 0s.
              runbook: docs/operate/runbooks.md#bessemerqueuepaused

  - name: one more message is dead-lettered
    interval: 1m
    input_series:
      - series: bessemer_queue_dead_letters_total{cluster="a", instance="n1", project="p", queue="q"}
        values: 7x9 8x70
    alert_rule_test:
      - {alertname: BessemerDeadLetters, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerDeadLetters
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: >-
                Messages of queue q of project p in cluster a were dead-lettered in the last hour.
              runbook: docs/operate/runbooks.md#bessemerdeadletters
      - {alertname: BessemerDeadLetters, eval_time: 78m, exp_alerts: []}

  - name: messages expire
    interval: 1m
    input_series:
      - series: bessemer_queue_expiries_total{cluster="a", instance="n1", project="p", queue="q"}
        values: 0x9 30x10
    alert_rule_test:
      - {alertname: BessemerMessagesExpired, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerMessagesExpired
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: q}
            exp_annotations:
              summary: >-
                Messages of queue q of project p in cluster a expired unconsumed in the last hour.
              runbook: docs/operate/runbooks.md#bessemermessagesexpired

  - name: half of one queue's pushes fail, and few of another's
    interval: 1m
    input_series:
      - series: bessemer_queue_pushes_total{cluster="a", instance="n1", project="p", queue="bad", outcome="failed"}
        values: 0+5x20
      - series: bessemer_queue_pushes_total{cluster="a", instance="n1", project="p", queue="bad", outcome="delivered"}
        values: 0+5x20
      - series: bessemer_queue_pushes_total{cluster="a", instance="n1", project="p", queue="good", outcome="failed"}
        values: 0+1x20
      - series: bessemer_queue_pushes_total{cluster="a", instance="n1", project="p", queue="good", outcome="delivered"}
        values: 0+99x20
    alert_rule_test:
      - {alertname: BessemerPushFailing, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerPushFailing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, queue: bad}
            exp_annotations:
              summary: 50% of the pushes of queue bad of project p in cluster a fail.
              runbook: docs/operate/runbooks.md#bessemerpushfailing

  - name: a nightly task fails, and a busy package has a few failures and many cancellations
    interval: 1m
    input_series:
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="nightly", state="timed_out"}
        values: 0x4 1x25
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="nightly", state="complete"}
        values: 40x30
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="busy", state="error"}
        values: 0+1x30
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="busy", state="complete"}
        values: 0+9x30
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="busy", state="cancelled"}
        values: 0+50x30
    alert_rule_test:
      - {alertname: BessemerTasksFailing, eval_time: 10m, exp_alerts: []}
      - alertname: BessemerTasksFailing
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: nightly}
            exp_annotations:
              summary: >-
                100% of the tasks of nightly of project p in cluster a failed in the last hour.
              runbook: docs/operate/runbooks.md#bessemertasksfailing

  - name: tasks of one package wait long
    interval: 1m
    input_series:
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="slow", le="300"}
        values: 0x20
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="slow", le="900"}
        values: 0+10x20
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="slow", le="+Inf"}
        values: 0+10x20
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="fast", le="300"}
        values: 0+10x20
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="fast", le="900"}
        values: 0+10x20
      - series: bessemer_task_wait_seconds_bucket{cluster="a", instance="n1", project="p", code="fast", le="+Inf"}
        values: 0+10x20
    alert_rule_test:
      - {alertname: BessemerTaskWaitHigh, eval_time: 10m, exp_alerts: []}
      - alertname: BessemerTaskWaitHigh
        eval_time: 19m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: slow}
            exp_annotations:
              summary: Tasks of slow of project p in cluster a wait 14m 30s to start (p95).
              runbook: docs/operate/runbooks.md#bessemertaskwaithigh

  - name: tasks of two packages wait, one of which is paused; then the cluster is paused
    interval: 1m
    input_series:
      - series: bessemer_code_oldest_waiting_task_age_seconds{cluster="a", instance="n1", project="p", code="stuck"}
        values: 0+60x38 2400x11
      - series: bessemer_code_paused{cluster="a", instance="n1", project="p", code="stuck"}
        values: 0x50
      - series: bessemer_code_oldest_waiting_task_age_seconds{cluster="a", instance="n1", project="p", code="paused"}
        values: 0+60x50
      - series: bessemer_code_paused{cluster="a", instance="n1", project="p", code="paused"}
        values: 1x50
      - {series: 'bessemer_tasks_paused{cluster="a", instance="n1"}', values: 0x44 1x5}
    alert_rule_test:
      - {alertname: BessemerTasksNotStarting, eval_time: 30m, exp_alerts: []}
      - alertname: BessemerTasksNotStarting
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: stuck}
            exp_annotations:
              summary: A task of stuck of project p in cluster a has waited 40m 0s to start.
              runbook: docs/operate/runbooks.md#bessemertasksnotstarting
      - {alertname: BessemerTasksNotStarting, eval_time: 48m, exp_alerts: []}

  - name: a paused package has old tasks, and another has none
    interval: 1m
    input_series:
      - series: bessemer_code_oldest_waiting_task_age_seconds{cluster="a", instance="n1", project="p", code="old"}
        values: 14000+60x20
      - series: bessemer_code_paused{cluster="a", instance="n1", project="p", code="old"}
        values: 1x20
      - series: bessemer_code_oldest_waiting_task_age_seconds{cluster="a", instance="n1", project="p", code="unused"}
        values: 0x20
      - series: bessemer_code_paused{cluster="a", instance="n1", project="p", code="unused"}
        values: 1x20
    alert_rule_test:
      - {alertname: BessemerCodePaused, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerCodePaused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: old}
            exp_annotations:
              summary: >-
                Code package old of project p in cluster a is paused, and its tasks have waited over
                4 hours.
              runbook: docs/operate/runbooks.md#bessemercodepaused

  - name: a pool with waiting tasks loses its runners
    interval: 1m
    input_series:
      - series: bessemer_pool_waiting_tasks{cluster="a", instance="n1", pool="gpu"}
        values: 3x30
      - {series: 'bessemer_pool_slots{cluster="a", instance="n1", pool="gpu"}', values: 2x14 0x15}
      - series: bessemer_pool_demand_slots{cluster="a", instance="n1", pool="gpu"}
        values: 3x30
      # Scaled to zero: one pool is idle, and the tasks of the other wait for a rate limit.
      - series: bessemer_pool_slots{cluster="a", instance="n1", pool="idle"}
        values: 0x30
      - series: bessemer_pool_demand_slots{cluster="a", instance="n1", pool="idle"}
        values: 0x30
      - series: bessemer_pool_waiting_tasks{cluster="a", instance="n1", pool="idle"}
        values: 0x30
      - series: bessemer_pool_slots{cluster="a", instance="n1", pool="limited"}
        values: 0x30
      - series: bessemer_pool_demand_slots{cluster="a", instance="n1", pool="limited"}
        values: 0x30
      - series: bessemer_pool_waiting_tasks{cluster="a", instance="n1", pool="limited"}
        values: 3x30
    alert_rule_test:
      - {alertname: BessemerPoolWithoutRunners, eval_time: 14m, exp_alerts: []}
      - alertname: BessemerPoolWithoutRunners
        eval_time: 28m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, pool: gpu}
            exp_annotations:
              summary: Tasks wait for pool gpu of cluster a, which has no runner.
              runbook: docs/operate/runbooks.md#bessemerpoolwithoutrunners

  - name: one task is late, and then many
    interval: 1m
    input_series:
      - series: bessemer_pool_late_tasks_total{cluster="a", instance="n1", pool="gpu"}
        values: 0 1x19 2+1x20
    alert_rule_test:
      - {alertname: BessemerPoolLate, eval_time: 18m, exp_alerts: []}
      - alertname: BessemerPoolLate
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, pool: gpu}
            exp_annotations:
              summary: Tasks of pool gpu of cluster a keep missing its start objective.
              runbook: docs/operate/runbooks.md#bessemerpoollate

  - name: a run is missed
    interval: 1m
    input_series:
      - series: bessemer_schedule_missed_runs_total{cluster="a", instance="n1", project="p"}
        values: 2x9 3x10
    alert_rule_test:
      - {alertname: BessemerScheduleMissed, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerScheduleMissed
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p}
            exp_annotations:
              summary: A schedule of project p in cluster a missed a run in the last hour.
              runbook: docs/operate/runbooks.md#bessemerschedulemissed

  - name: a quota fills up
    interval: 1m
    input_series:
      - series: bessemer_quota_used{cluster="a", instance="n1", project="p", quota="queues"}
        values: 50x19 90x20
      - series: bessemer_quota_limit{cluster="a", instance="n1", project="p", quota="queues"}
        values: 100x40
    alert_rule_test:
      - {alertname: BessemerQuotaNearlyFull, eval_time: 19m, exp_alerts: []}
      - alertname: BessemerQuotaNearlyFull
        eval_time: 38m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, quota: queues}
            exp_annotations:
              summary: Project p in cluster a uses 90% of its quota queues.
              runbook: docs/operate/runbooks.md#bessemerquotanearlyfull

  - name: only a quota that stops new work pages
    interval: 1m
    input_series:
      - series: bessemer_quota_used{cluster="a", instance="n1", project="p", quota="messages"}
        values: 900x9 1000x10
      - series: bessemer_quota_limit{cluster="a", instance="n1", project="p", quota="messages"}
        values: 1000x20
      - series: bessemer_quota_used{cluster="a", instance="n1", project="p", quota="tokens"}
        values: 10x20
      - series: bessemer_quota_limit{cluster="a", instance="n1", project="p", quota="tokens"}
        values: 10x20
    alert_rule_test:
      - {alertname: BessemerQuotaExhausted, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerQuotaExhausted
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, quota: messages}
            exp_annotations:
              summary: >-
                Project p in cluster a has reached its quota messages, so new work is refused.
              runbook: docs/operate/runbooks.md#bessemerquotaexhausted

  - name: all workers die, beside pools that are idle, busy or scaling from zero
    interval: 1m
    input_series:
      - series: bessemer_worker_demand_slots{cluster="a", instance="n1", project="p", pool="dead"}
        values: 6x20
      - series: bessemer_worker_slots{cluster="a", instance="n1", project="p", pool="dead"}
        values: 4 0x11 4x7
      - series: bessemer_worker_demand_slots{cluster="a", instance="n1", project="p", pool="idle"}
        values: 0x20
      - series: bessemer_worker_slots{cluster="a", instance="n1", project="p", pool="idle"}
        values: 0x20
      - series: bessemer_worker_demand_slots{cluster="a", instance="n1", project="p", pool="busy"}
        values: 90x20
      - series: bessemer_worker_slots{cluster="a", instance="n1", project="p", pool="busy"}
        values: 4x20
      - series: bessemer_worker_demand_slots{cluster="a", instance="n1", project="p", pool="scaling"}
        values: 0x3 6x16
      - series: bessemer_worker_slots{cluster="a", instance="n1", project="p", pool="scaling"}
        values: 0x7 4x12
    alert_rule_test:
      - {alertname: BessemerNoWorkers, eval_time: 5m, exp_alerts: []}
      - alertname: BessemerNoWorkers
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, pool: dead}
            exp_annotations:
              summary: >-
                No worker takes the tasks of pool dead of project p in cluster a.
              runbook: docs/operate/runbooks.md#bessemernoworkers
      - {alertname: BessemerNoWorkers, eval_time: 15m, exp_alerts: []}

  - name: the workers of one application die, and another application serves the same pool
    interval: 1m
    input_series:
      - series: bessemer_worker_demand_slots{cluster="a", instance="n1", project="p", pool="shared"}
        values: 6x10
      - series: bessemer_worker_slots{cluster="a", instance="n1", project="p", pool="shared"}
        values: 4x10
      - series: bessemer_worker_unserved_functions{cluster="a", instance="n1", project="p", pool="shared"}
        values: 0 2x9
    alert_rule_test:
      - alertname: BessemerNoWorkers
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: page, cluster: a, project: p, pool: shared}
            exp_annotations:
              summary: >-
                No worker takes the tasks of pool shared of project p in cluster a.
              runbook: docs/operate/runbooks.md#bessemernoworkers

  - name: the arguments of one function's jobs fit no worker, and of another's only during a rollout
    interval: 1m
    input_series:
      - series: bessemer_code_unfit_tasks{cluster="a", instance="n1", project="p", code="stuck"}
        values: 1x7 0 1x20
      - series: bessemer_code_unfit_tasks{cluster="a", instance="n1", project="p", code="rolling"}
        values: 3x5 0x23
    alert_rule_test:
      - {alertname: BessemerArgumentsUnfit, eval_time: 10m, exp_alerts: []}
      - alertname: BessemerArgumentsUnfit
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: stuck}
            exp_annotations:
              summary: >-
                Jobs of stuck of project p in cluster a wait because their arguments do not fit.
              runbook: docs/operate/runbooks.md#bessemerargumentsunfit

  - name: one task fails for good, and those of another function succeed after retries
    interval: 1m
    input_series:
      - series: bessemer_task_final_failures_total{cluster="a", instance="n1", project="p", code="bad"}
        values: 0x9 1x70
      - series: bessemer_task_final_failures_total{cluster="a", instance="n1", project="p", code="retried"}
        values: 0x80
      - series: bessemer_tasks_total{cluster="a", instance="n1", project="p", code="retried", state="error"}
        values: 0+1x80
    alert_rule_test:
      - {alertname: BessemerFinalFailures, eval_time: 9m, exp_alerts: []}
      - alertname: BessemerFinalFailures
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: ticket, cluster: a, project: p, code: bad}
            exp_annotations:
              summary: >-
                Tasks of bad of project p in cluster a failed in the last hour, and have no retries
                left.
              runbook: docs/operate/runbooks.md#bessemerfinalfailures
      - {alertname: BessemerFinalFailures, eval_time: 78m, exp_alerts: []}
