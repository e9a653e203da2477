# Alerts about queues, tasks and quotas, over the series of recording.yml. The thresholds suit work
# that is done within minutes; change them, or exclude batch queues by label.
#
# A summary looks up the project's name, and falls back to its id. The name is not a label, so an
# alert keeps its identity, routes and silences when the name is missing or changes.
groups:
  - name: bessemer-work
    rules:
      # Only for a queue that ever had consumers. The counters are replicated state, so this needs no
      # history. A dead-letter queue has no posts, and its few acks are letters deleted by hand.
      # Consumers that hold messages and return none are busy, not stopped.
      - alert: BessemerQueueStalled
        expr: |
          queue:bessemer_queue_oldest_message_age_seconds:max > 900
          and max_over_time(queue:bessemer_queue_acks:rate5m[10m]) == 0
          and queue:bessemer_queue_acks:max > 0
          unless (queue:bessemer_queue_posts:max == 0 and queue:bessemer_queue_acks:max < 100)
          unless ignoring (state) (
            queue:bessemer_queue_messages:max{state="reserved"} > 0
            unless ignoring (state) max_over_time(queue:bessemer_queue_redeliveries:rate5m[10m]) > 0
          )
          unless queue:bessemer_queue_paused:max == 1
          unless on (cluster) cluster:bessemer_paused:max == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            The consumers of queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} have stopped.
          runbook: docs/operate/runbooks.md#bessemerqueuestalled

      - alert: BessemerOldMessages
        expr: |
          queue:bessemer_queue_oldest_message_age_seconds:max > 3600
          unless queue:bessemer_queue_paused:max == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            A message in queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} has waited {{ $value | humanizeDuration }}.
          runbook: docs/operate/runbooks.md#bessemeroldmessages

      - alert: BessemerQueuePaused
        expr: |
          queue:bessemer_queue_oldest_message_age_seconds:max > 3600
          and queue:bessemer_queue_paused:max == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} is paused, and a message has waited
            {{ $value | humanizeDuration }}.
          runbook: docs/operate/runbooks.md#bessemerqueuepaused

      - alert: BessemerDeadLetters
        expr: max_over_time(queue:bessemer_queue_dead_letters:rate5m[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            Messages of queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} were dead-lettered in the last hour.
          runbook: docs/operate/runbooks.md#bessemerdeadletters

      # Buried messages never expire, and do not count towards the age of the oldest message.
      - alert: BessemerMessagesBuried
        expr: max without (state) (queue:bessemer_queue_messages:max{state="buried"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} has buried messages: {{ $value | humanize }}.
          runbook: docs/operate/runbooks.md#bessemermessagesburied

      - alert: BessemerMessagesExpired
        expr: max_over_time(queue:bessemer_queue_expiries:rate5m[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            Messages of queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} expired unconsumed in the last hour.
          runbook: docs/operate/runbooks.md#bessemermessagesexpired

      - alert: BessemerPushFailing
        expr: |
          sum without (outcome) (
            avg_over_time(queue:bessemer_queue_pushes:rate5m{outcome="failed"}[30m])
          ) / sum without (outcome) (avg_over_time(queue:bessemer_queue_pushes:rate5m[30m])) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the pushes of queue {{ $labels.queue }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} fail.
          runbook: docs/operate/runbooks.md#bessemerpushfailing

      # Over an hour, so that one failure of a nightly task counts.
      - alert: BessemerTasksFailing
        expr: |
          sum without (state) (
            avg_over_time(code:bessemer_tasks:rate5m{state=~"error|timed_out"}[1h])
          ) / sum without (state) (
            avg_over_time(code:bessemer_tasks:rate5m{state!="cancelled"}[1h])
          ) > 0.25
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ $value | humanizePercentage }} of the tasks of {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} failed in the last hour.
          runbook: docs/operate/runbooks.md#bessemertasksfailing

      # Unlike BessemerTasksFailing, this does not count a failure that an automatic retry follows.
      - alert: BessemerFinalFailures
        expr: max_over_time(code:bessemer_task_final_failures:rate5m[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            Tasks of {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} failed in the last hour, and have no retries left.
          runbook: docs/operate/runbooks.md#bessemerfinalfailures

      - alert: BessemerTaskWaitHigh
        expr: histogram_quantile(0.95, code:bessemer_task_wait_seconds_bucket:rate5m) > 300
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Tasks of {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} wait {{ $value | humanizeDuration }} to start (p95).
          runbook: docs/operate/runbooks.md#bessemertaskwaithigh

      # A task that never starts is in no histogram.
      - alert: BessemerTasksNotStarting
        expr: |
          code:bessemer_code_oldest_waiting_task_age_seconds:max > 1800
          unless code:bessemer_code_paused:max == 1
          unless on (cluster) cluster:bessemer_paused:max{what="tasks"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            A task of {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} has waited {{ $value | humanizeDuration }} to start.
          runbook: docs/operate/runbooks.md#bessemertasksnotstarting

      - alert: BessemerCodePaused
        expr: |
          code:bessemer_code_oldest_waiting_task_age_seconds:max > 4 * 3600
          and code:bessemer_code_paused:max == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Code package {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} is paused, and its tasks have waited over 4 hours.
          runbook: docs/operate/runbooks.md#bessemercodepaused

      - alert: BessemerPoolWithoutRunners
        expr: >-
          pool:bessemer_pool_waiting_tasks:max > 0 and pool:bessemer_pool_slots:max == 0
          unless pool:bessemer_pool_demand_slots:max == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: >-
            Tasks wait for pool {{ $labels.pool }} of cluster {{ $labels.cluster }}, which has no
            runner.
          runbook: docs/operate/runbooks.md#bessemerpoolwithoutrunners

      # An idle pool that has scaled to zero has no demand, and `for` is the time that an autoscaler
      # gets to start the first worker. Paused work and work under a limit are not demand either.
      # Another application's workers may keep the pool's slots above 0.
      - alert: BessemerNoWorkers
        expr: |
          project_pool:bessemer_worker_demand_slots:max > 0
          and (
            project_pool:bessemer_worker_slots:max == 0
            or max by (cluster, project, pool) (bessemer_worker_unserved_functions) > 0
          )
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            No worker takes the tasks of pool {{ $labels.pool }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }}.
          runbook: docs/operate/runbooks.md#bessemernoworkers

      # A job is not counted while a worker tries it again.
      - alert: BessemerArgumentsUnfit
        expr: max_over_time(code:bessemer_code_unfit_tasks:max[3m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Jobs of {{ $labels.code }} of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} wait because their arguments do not fit.
          runbook: docs/operate/runbooks.md#bessemerargumentsunfit

      - alert: BessemerPoolLate
        expr: max by (cluster, pool) (rate(bessemer_pool_late_tasks_total[10m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Tasks of pool {{ $labels.pool }} of cluster {{ $labels.cluster }} keep missing its start
            objective.
          runbook: docs/operate/runbooks.md#bessemerpoollate

      - alert: BessemerScheduleMissed
        expr: max_over_time(project:bessemer_schedule_missed_runs:rate5m[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            A schedule of project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} missed a run in the last hour.
          runbook: docs/operate/runbooks.md#bessemerschedulemissed

      - alert: BessemerQuotaNearlyFull
        expr: project:bessemer_quota_used:ratio > 0.8
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} uses {{ $value | humanizePercentage }} of its quota
            {{ $labels.quota }}.
          runbook: docs/operate/runbooks.md#bessemerquotanearlyfull

      - alert: BessemerQuotaExhausted
        expr: project:bessemer_quota_used:ratio{quota=~"messages|bytes|retry_keys|tasks"} > 0.99
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            Project
            {{ with printf "bessemer_project_info{cluster=%q,project=%q,project_name!=''}"
            $labels.cluster $labels.project | query }}{{ first . | label "project_name" }}
            {{- else }}{{ $labels.project }}{{ end }}
            in cluster {{ $labels.cluster }} has reached its quota {{ $labels.quota }}, so new work
            is refused.
          runbook: docs/operate/runbooks.md#bessemerquotaexhausted
