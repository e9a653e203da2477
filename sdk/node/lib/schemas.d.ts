// Generated from proto/ by `./dev fix`. Do not edit.

export interface SubmitTasksResponse {
  ids: Array<string>;
  existed?: Array<boolean>;
}

export interface NewTask {
  code: string;
  payload?: string | null;
  payload_base64?: string | null;
  priority?: "low" | "medium" | "high" | null;
  timeout_ms?: number | null;
  delay_ms?: number | null;
  pool?: string | null;
  label?: string | null;
  traceparent?: string | null;
  tracestate?: string | null;
  unique?: string | null;
  replace?: boolean | null;
  delay_max_ms?: number | null;
  expires_ms?: number | null;
  reference?: string | null;
  once?: string | null;
  retry_of?: string | null;
  key?: string | null;
  accept_unknown?: boolean | null;
  inherited_key?: string | null;
  early_id?: string | null;
  supersede?: number | null;
  cost?: number | null;
  limit_costs?: Record<string, number> | null;
  checked_arguments?: boolean | null;
}

export interface OutboxRow {
  written_at_us: number;
  writer?: string | null;
  caller_key?: string | null;
}

export interface Attempt {
  number: number;
  runner: string;
  assigned_at_ms: number;
  preparing_at_ms?: number;
  started_at_ms?: number;
  ended_at_ms?: number;
  lost: boolean;
  lost_reason?: string;
  code_ms: number;
  create_ms: number;
  release_ms: number;
  run_ms: number;
  log_from: number;
  egress_address?: string;
  cold_start?: boolean;
  suspended?: boolean;
  throttled?: boolean;
  application?: string;
  version?: string;
  exit_code?: number;
  peak_memory_bytes?: number;
  cpu_ms?: number;
}

export interface HandedTo {
  task?: string;
  queue?: string;
  message?: string;
}

export interface TaskBatch {
  messages: number;
  failed: number;
}

export interface Excerpt {
  field: string;
  before: string;
  text: string;
  after: string;
}

export interface TaskError {
  type: string;
  message: string;
  traceback: string;
}

export interface TaskWait {
  name: string;
  kind?: "step" | "sleep" | "signal" | "tasks";
  deadline_ms: number;
}

export interface TaskTry {
  id: string;
  state?: "delayed" | "waiting" | "preparing" | "running" | "complete" | "error" | "timed_out" | "cancelled";
  summary: string;
}

export interface Task {
  id: string;
  code: string;
  revision: number;
  state?: "delayed" | "waiting" | "preparing" | "running" | "complete" | "error" | "timed_out" | "cancelled";
  message: string;
  percent: number;
  priority?: "low" | "medium" | "high";
  timeout_ms: number;
  pool: string;
  label: string;
  created_at_ms: number;
  started_at_ms?: number;
  ended_at_ms?: number;
  schedule?: string;
  slot_at_ms?: number;
  original?: string;
  again?: string;
  payload?: string;
  payload_base64?: string;
  attempts?: Array<Attempt>;
  warning?: string;
  result_bytes?: number;
  parent?: string;
  handed_to?: HandedTo;
  traceparent?: string;
  tracestate?: string;
  batch?: TaskBatch;
  unique?: string;
  after?: string;
  delayed_until_ms?: number;
  no_retry?: boolean;
  retry_after_ms?: number;
  memory_mib?: number;
  cpus?: number;
  message_id?: string;
  payload_preview?: string;
  excerpt?: Excerpt;
  summary?: string;
  arguments?: string;
  key?: string;
  is_key_inherited?: boolean;
  early_id?: string;
  group?: string;
  group_index?: number;
  expires_at_ms?: number;
  expired?: boolean;
  error?: TaskError;
  reference?: string;
  due_at_ms?: number;
  started_by?: string;
  failed_groups?: Array<string>;
  failed_tasks?: Array<string>;
  run_ms?: number;
  wait?: TaskWait;
  has_steps?: boolean;
  version?: string;
  cause?: "raised" | "retry_requested" | "throttled" | "wait_timed_out" | "child_failed" | "start_failed" | "crashed" | "killed" | "unfit";
  earlier_tries?: Array<TaskTry>;
  batch_size?: number;
  batch_first_task?: string;
  supersede?: number;
  cost?: number;
  limit_costs?: Record<string, number>;
  superseded?: boolean;
  unfit?: boolean;
}

export interface CancelTaskResponse {
}

export interface RetryTaskResponse {
  id: string;
  existed?: boolean;
}

export interface SetProgressResponse {
}

export interface StepChild {
  name?: string;
  task: string;
  code: string;
  state: string;
  message?: string;
  result?: string;
  result_base64?: string;
  result_dropped?: boolean;
  task_state?: string;
  superseded?: boolean;
  error_type?: string;
  traceback?: string;
}

export interface Step {
  name: string;
  kind?: "step" | "sleep" | "signal" | "tasks";
  state?: "open" | "done" | "timed_out";
  value?: string;
  group?: string;
  created_at_ms: number;
  deadline_ms?: number;
  ended_at_ms?: number;
  run_ms?: number;
  children?: Array<StepChild>;
}

export interface ListStepsResponse {
  run: string;
  steps: Array<Step>;
  next?: string;
  accepts_run_ms?: boolean;
}

export interface AppendStreamResponse {
  closed: boolean;
}

export interface StreamItem {
  value: string;
  step?: string | null;
}

export interface StreamEvent {
  cursor: string;
  kind?: "item" | "progress" | "restart" | "gap" | "end";
  task: string;
  code: string;
  child?: boolean;
  at_ms: number;
  value?: string;
  step?: string;
  percent?: number;
  message?: string;
  keep_steps?: Array<string>;
  count?: number;
  state?: "delayed" | "waiting" | "preparing" | "running" | "complete" | "error" | "timed_out" | "cancelled";
}

export interface ReadStreamResponse {
  events: Array<StreamEvent>;
  next: string;
  ended: boolean;
}

export interface StreamUrl {
  path: string;
  expires_at_ms: number;
}

export interface NewTaskOutput {
  code: string;
  payload?: string;
  payload_base64?: string;
  priority?: "low" | "medium" | "high";
  timeout_ms?: number;
  delay_ms: number;
  pool: string;
  label: string;
  traceparent: string;
  tracestate: string;
  unique?: string;
  replace?: boolean;
  delay_max_ms?: number;
  expires_ms?: number;
  reference?: string;
  once?: string;
  retry_of?: string;
  key?: string;
  accept_unknown?: boolean;
  inherited_key?: string;
  early_id?: string;
  supersede?: number;
  cost?: number;
  limit_costs?: Record<string, number>;
  checked_arguments?: boolean;
}

export interface TaskDestinationOutput {
  queue?: string;
  code?: string;
  pool?: string;
  task?: NewTaskOutput;
}

export interface TaskGroup {
  name: string;
  state?: "open" | "sealed" | "complete" | "failed" | "cancelled";
  message?: string;
  total: number;
  pending: number;
  complete: number;
  failed: number;
  cancelled: number;
  results_dropped: number;
  then?: TaskDestinationOutput;
  callback?: HandedTo;
  codes: Array<string>;
  created_at_ms: number;
  seal_by_ms?: number;
  ended_at_ms?: number;
  callback_on_success?: boolean;
  retry_of?: string;
  retried_as?: string;
  not_rerun?: number;
  preparing?: boolean;
  started_by?: string;
  wait?: string;
}

export interface CreateTaskGroupResponse {
  group?: TaskGroup;
  created: boolean;
  ids: Array<string>;
}

export interface TaskDestination {
  queue?: string | null;
  code?: string | null;
  pool?: string | null;
  task?: NewTask | null;
}

export interface NewTaskGroupMember {
  code: string;
  payload?: string | null;
  payload_base64?: string | null;
  priority?: "low" | "medium" | "high" | null;
  timeout_ms?: number | null;
  delay_ms?: number | null;
  pool?: string | null;
  label?: string | null;
  traceparent?: string | null;
  tracestate?: string | null;
  unique?: string | null;
  replace?: boolean | null;
  delay_max_ms?: number | null;
  expires_ms?: number | null;
  reference?: string | null;
  once?: string | null;
  retry_of?: string | null;
  key?: string | null;
  accept_unknown?: boolean | null;
  inherited_key?: string | null;
  early_id?: string | null;
  supersede?: number | null;
  cost?: number | null;
  limit_costs?: Record<string, number> | null;
  checked_arguments?: boolean | null;
  name?: string | null;
}

export interface AddTaskGroupMembersResponse {
  ids: Array<string>;
}

export interface TaskTimes {
  created_at_ms: number;
  started_at_ms?: number;
  ended_at_ms?: number;
}

export interface TaskGroupMember {
  index: number;
  name?: string;
  task: string;
  code: string;
  state?: "pending" | "complete" | "failed" | "cancelled";
  message?: string;
  result?: string;
  result_base64?: string;
  result_dropped?: boolean;
  summary?: string;
  arguments?: string;
  times?: TaskTimes;
}

export interface ListTaskGroupMembersResponse {
  members: Array<TaskGroupMember>;
  next?: string;
}

export interface RetryTaskGroupResponse {
  group?: TaskGroup;
  created: boolean;
}

export interface Reference {
  name: string;
  version: number;
  settled: boolean;
  value?: string;
  value_base64?: string;
  final: boolean;
  value_task?: string;
  cancelled: boolean;
  parts: number;
  task?: Task;
  result?: string;
  result_base64?: string;
}

export interface ReadReferencesResponse {
  references: Array<Reference>;
}

export interface PutReferenceResponse {
}

export interface AddReferencePartResponse {
  parts: number;
  position: number;
  existed: boolean;
  value?: string;
  value_base64?: string;
}

export interface ReferencePart {
  part: string;
  value?: string;
  value_base64?: string;
}

export interface ListReferencePartsResponse {
  parts: Array<ReferencePart>;
  next?: string;
}

export interface CancelReferenceResponse {
}

export interface DeleteReferenceResponse {
}

export interface CreateSchedulesResponse {
  ids: Array<string>;
}

export interface NewSchedule {
  task: NewTask;
  start_at_ms?: number | null;
  every_ms?: number | null;
  cron?: string | null;
  time_zone?: string | null;
  end_at_ms?: number | null;
  runs_max?: number | null;
  overlap?: "allow" | "skip" | "replace" | "queue" | null;
  catch_up?: "one" | "never" | "all" | null;
  name?: string | null;
}

export interface Schedule {
  id: string;
  task?: NewTaskOutput;
  start_at_ms?: number;
  every_ms?: number;
  cron?: string;
  time_zone?: string;
  end_at_ms?: number;
  runs_max?: number;
  overlap?: "allow" | "skip" | "replace" | "queue";
  catch_up?: "one" | "never" | "all";
  name?: string;
  state?: "active" | "ended" | "cancelled" | "paused";
  created_at_ms: number;
  next_at_ms?: number;
  last_at_ms?: number;
  runs: number;
  errors: number;
  skipped: number;
  queued: number;
  message: string;
  requested_start_at_ms?: number;
  last_success_at_ms?: number;
  last_success_task?: string;
  running_task?: string;
  skipped_in_a_row?: number;
}

export interface UpdateScheduleResponse {
}

export interface PauseScheduleResponse {
}

export interface ResumeScheduleResponse {
}

export interface CancelScheduleResponse {
}

export interface ListSchedulesResponse {
  schedules: Array<Schedule>;
  next?: string;
}

export interface RunScheduleResponse {
  id: string;
}

export interface DeleteScheduleResponse {
}

export interface DeadLetter {
  queue: string;
  max_reservations: number;
}

export interface QueueWorkerOutput {
  code: string;
  pool: string;
  timeout_ms?: number;
  batch?: number;
  task?: NewTaskOutput;
}

export interface SubscriberOutput {
  name: string;
  url: string;
  headers?: Record<string, string>;
  concurrency?: number;
  rate_per_s: number;
  signing_secret?: string;
  delivered_on_202?: boolean;
  webhook_id?: "unique" | "message_id";
  paused?: boolean;
  task?: NewTaskOutput;
}

export interface PushSettings {
  subscribers: Array<SubscriberOutput>;
  retries: number;
  retries_delay_ms: number;
  retries_delay_max_ms: number;
  honor_retry_after: boolean;
  timeout_ms: number;
  error_queue?: string;
  keep_failed?: boolean;
}

export interface Alert {
  id: string;
  type?: "fixed" | "progressive";
  direction?: "asc" | "desc";
  trigger: number;
  queue: string;
  snooze_ms: number;
  last_triggered_at_ms?: number;
}

export interface QueueActivity {
  posted: number;
  acked: number;
  redelivered: number;
  expired: number;
  dead_lettered: number;
  push_delivered: number;
  push_failed: number;
  posted_per_minute: number;
  acked_per_minute: number;
  deduplicated: number;
}

export interface Queue {
  name: string;
  type?: "pull" | "unicast" | "multicast";
  message_timeout_ms: number;
  message_expiration_ms: number;
  never_expire?: boolean;
  delay_ms?: number;
  message_bytes_max?: number;
  fifo?: boolean;
  content_based_deduplication?: boolean;
  deduplication_scope?: "queue" | "ordering_key";
  rotate_returned?: boolean;
  tags?: Record<string, string>;
  paused?: boolean;
  paused_until_ms?: number;
  dead_letter?: DeadLetter;
  worker?: QueueWorkerOutput;
  push?: PushSettings;
  alerts?: Array<Alert>;
  created?: boolean;
  size?: number;
  reserved?: number;
  delayed?: number;
  buried?: number;
  failed?: number;
  total?: number;
  ready?: number;
  blocked?: number;
  blocked_partial?: boolean;
  oldest_age_ms?: number;
  activity?: QueueActivity;
}

export interface DeadLetterPatch {
  queue?: string | null;
  max_reservations?: number | null;
}

export interface QueueWorker {
  code: string;
  pool?: string | null;
  timeout_ms?: number | null;
  batch?: number | null;
  task?: NewTask | null;
}

export interface Subscriber {
  name: string;
  url: string;
  headers?: Record<string, string> | null;
  concurrency?: number | null;
  rate_per_s?: number | null;
  signing_secret?: string | null;
  delivered_on_202?: boolean | null;
  webhook_id?: "unique" | "message_id" | null;
  paused?: boolean | null;
  task?: NewTask | null;
}

export interface PushPatch {
  subscribers?: Array<Subscriber> | null;
  retries?: number | null;
  retries_delay_ms?: number | null;
  retries_delay_max_ms?: number | null;
  honor_retry_after?: boolean | null;
  timeout_ms?: number | null;
  error_queue?: string | null;
  keep_failed?: boolean | null;
}

export interface AlertRule {
  type?: "fixed" | "progressive" | null;
  direction?: "asc" | "desc" | null;
  trigger: number;
  queue: string;
  snooze_ms?: number | null;
}

export interface RedriveResponseEntry {
  id: string;
  result?: "moved" | "missing" | "reserved" | "no_source" | "target_missing" | "subscribers_missing" | "forbidden";
  to?: string;
}

export interface RedriveResponse {
  messages: Array<RedriveResponseEntry>;
  next?: string;
  size: number;
  other_sources?: number;
}

export interface PostMessagesResponse {
  ids: Array<string>;
}

export interface MessageAttribute {
  type?: string | null;
  value?: string | null;
  value_base64?: string | null;
}

export interface NewMessage {
  body?: string | null;
  body_base64?: string | null;
  delay_ms?: number | null;
  expiration_ms?: number | null;
  ordering_key?: string | null;
  attributes?: Record<string, MessageAttribute> | null;
  push_headers?: Record<string, string> | null;
  traceparent?: string | null;
  tracestate?: string | null;
  priority?: number | null;
  deduplication_id?: string | null;
  timeout_ms?: number | null;
  never_expire?: boolean | null;
}

export interface MessageAttributeOutput {
  type: string;
  value?: string;
  value_base64?: string;
}

export interface DeadLetterOrigin {
  queue: string;
  reason?: "max_reservations" | "push_failed" | "no_retry" | "manual";
  at_ms: number;
  source_id?: string;
  subscribers?: Array<string>;
}

export interface Message {
  id: string;
  body?: string;
  body_base64?: string;
  reserved_count: number;
  reservation_id?: string;
  attributes?: Record<string, MessageAttributeOutput>;
  push_headers?: Record<string, string>;
  posted_at_ms?: number;
  first_delivered_at_ms?: number;
  dead_letter?: DeadLetterOrigin;
  traceparent?: string;
  tracestate?: string;
  priority?: number;
  deduplication_id?: string;
  timeout_ms?: number;
  state?: "ready" | "delayed" | "reserved" | "buried" | "failed" | "blocked";
  ordering_key?: string;
  expires_at_ms?: number;
  blocked?: boolean;
}

export interface Messages {
  messages: Array<Message>;
}

export interface AckMessagesResponse {
  deleted: number;
}

export interface Handle {
  id: string;
  reservation_id?: string | null;
}

export interface ExtendMessageResponse {
}

export interface ReleaseMessageResponse {
}

export interface BuryMessageResponse {
}

export interface ReportOutboxResponse {
}

export interface OutboxStatus {
  name?: string | null;
  waiting?: number | null;
  refused?: number | null;
  oldest_age_ms?: number | null;
  error?: string | null;
  continuous?: boolean | null;
}

export interface SendOutboxRowsResponse {
  applied: Array<string>;
}

export interface OutboxSubmit {
  key: string;
  tasks: Array<NewTask>;
  outbox?: OutboxRow | null;
}

export interface KeySettingsOutput {
  key: string;
  concurrency?: number;
  rate?: string;
  burst?: number;
  paused?: boolean;
}

export interface BackOffResponse {
}

export interface ListTasksResponse {
  tasks: Array<Task>;
  next?: string;
  examined?: number;
}

export interface DeleteTaskResponse {
}

export interface KeptTask {
  task: string;
  reason: string;
}

export interface BulkDeleteTasksResponse {
  deleted: number;
  missing: number;
  kept: Array<KeptTask>;
  remaining: Array<string>;
}

export interface SubmitTasksRequest {
  tasks: Array<NewTask>;
  outbox?: OutboxRow | null;
}

export interface GetTaskQuery {
  wait_ms?: number;
  stale?: boolean;
}

export interface GetTaskResultQuery {
  stale?: boolean;
  wait_ms?: number;
}

export interface InvokeCodeQuery {
  wait_ms?: number;
  priority?: "low" | "medium" | "high";
  timeout_ms?: number;
  pool?: string;
  label?: string;
  traceparent?: string;
  tracestate?: string;
  key?: string;
  accept_unknown?: boolean;
  task?: NewTask;
}

export interface GetInvocationQuery {
  wait_ms?: number;
}

export interface RetryTaskRequest {
  delay_ms?: number | null;
  pool?: string | null;
  keep_due?: boolean | null;
  fresh?: boolean | null;
  payload?: string | null;
  payload_base64?: string | null;
}

export interface SetProgressRequest {
  percent?: number | null;
  message?: string | null;
}

export interface ListStepsQuery {
  previous?: string;
  preview?: boolean;
  stale?: boolean;
}

export interface SaveStepRequest {
  name: string;
  value?: string | null;
  run_ms?: number | null;
}

export interface BeginWaitRequest {
  name: string;
  kind: "step" | "sleep" | "signal" | "tasks";
  timeout_ms?: number | null;
  group?: string | null;
}

export interface SignalTaskRequest {
  name: string;
  value?: string | null;
}

export interface AppendStreamRequest {
  offset?: number | null;
  items?: Array<StreamItem> | null;
}

export interface ReadStreamQuery {
  after?: string;
  children?: boolean;
  wait_ms?: number;
}

export interface CreateStreamUrlRequest {
  children?: boolean | null;
  ttl_ms?: number | null;
}

export interface CreateTaskGroupRequest {
  name?: string | null;
  then?: TaskDestination | null;
  then_payload?: string | null;
  tasks?: Array<NewTaskGroupMember> | null;
  seal?: boolean | null;
  seal_within_ms?: number | null;
  callback_on_success?: boolean | null;
  then_accept_unknown?: boolean | null;
  then_inherited_key?: string | null;
  outbox?: OutboxRow | null;
}

export interface AddTaskGroupMembersRequest {
  tasks: Array<NewTaskGroupMember>;
  seal?: boolean | null;
  outbox?: OutboxRow | null;
}

export interface GetTaskGroupQuery {
  wait_ms?: number;
  stale?: boolean;
}

export interface ListTaskGroupMembersQuery {
  previous?: string;
  per_page?: number;
  state?: "pending" | "complete" | "failed" | "cancelled";
  results?: boolean;
  stale?: boolean;
  arguments?: boolean;
}

export interface GetReferenceQuery {
  wait_ms?: number;
  stale?: boolean;
}

export interface ReadReferencesRequest {
  references: Array<string>;
  wait_ms?: number | null;
  versions?: Array<number> | null;
}

export interface PutReferenceRequest {
  value?: string | null;
  value_base64?: string | null;
  final?: boolean | null;
  ttl_ms?: number | null;
}

export interface AddReferencePartRequest {
  part: string;
  value?: string | null;
  value_base64?: string | null;
  ttl_ms?: number | null;
}

export interface ListReferencePartsQuery {
  previous?: string;
  stale?: boolean;
}

export interface CancelReferenceRequest {
  keep_running?: boolean | null;
  ttl_ms?: number | null;
}

export interface CreateSchedulesRequest {
  schedules: Array<NewSchedule>;
}

export interface GetScheduleQuery {
  stale?: boolean;
}

export interface UpdateScheduleRequest {
  task: NewTask;
  start_at_ms?: number | null;
  every_ms?: number | null;
  cron?: string | null;
  time_zone?: string | null;
  end_at_ms?: number | null;
  runs_max?: number | null;
  overlap?: "allow" | "skip" | "replace" | "queue" | null;
  catch_up?: "one" | "never" | "all" | null;
  name?: string | null;
}

export interface ListSchedulesQuery {
  previous?: string;
  per_page?: number;
  stale?: boolean;
  key?: string;
}

export interface PutQueueRequest {
  message_timeout_ms?: number | null;
  message_expiration_ms?: number | null;
  dead_letter?: DeadLetterPatch | null;
  worker?: QueueWorker | null;
  type?: "pull" | "unicast" | "multicast" | null;
  push?: PushPatch | null;
  alerts?: Array<AlertRule> | null;
  fifo?: boolean | null;
  content_based_deduplication?: boolean | null;
  deduplication_scope?: "queue" | "ordering_key" | null;
  delay_ms?: number | null;
  never_expire?: boolean | null;
  message_bytes_max?: number | null;
  tags?: Record<string, string> | null;
  remove_tags?: Array<string> | null;
  rotate_returned?: boolean | null;
}

export interface GetQueueQuery {
  stale?: boolean;
}

export interface RedriveRequest {
  ids?: Array<string> | null;
  to?: string | null;
  dry_run?: boolean | null;
  cursor?: string | null;
  source?: string | null;
}

export interface PostMessagesRequest {
  messages: Array<NewMessage>;
}

export interface ReserveMessagesRequest {
  count?: number | null;
  timeout_ms?: number | null;
  wait_ms?: number | null;
  delete?: boolean | null;
}

export interface AckMessagesRequest {
  messages: Array<Handle>;
}

export interface ExtendMessageRequest {
  reservation_id: string;
  timeout_ms?: number | null;
}

export interface ReleaseMessageRequest {
  reservation_id: string;
  delay_ms?: number | null;
}

export interface BuryMessageRequest {
  reservation_id: string;
  priority?: number | null;
}

export interface ReportOutboxRequest {
  deleted_keys?: Array<string> | null;
  status?: OutboxStatus | null;
}

export interface SendOutboxRowsRequest {
  submits: Array<OutboxSubmit>;
}

export interface SetLimitKeyRequest {
  key: string;
  concurrency?: number | null;
  rate?: string | null;
  burst?: number | null;
  paused?: boolean | null;
}

export interface SetCodeKeyRequest {
  key: string;
  concurrency?: number | null;
  rate?: string | null;
  burst?: number | null;
  paused?: boolean | null;
}

export interface BackOffRequest {
  duration_ms: number;
  only_key?: boolean | null;
}

export interface ListTasksQuery {
  previous?: string;
  per_page?: number;
  code?: string;
  pool?: string;
  label?: string;
  state?: Array<"delayed" | "waiting" | "preparing" | "running" | "complete" | "error" | "timed_out" | "cancelled">;
  from_ms?: number;
  to_ms?: number;
  stale?: boolean;
  cause?: string;
  schedule?: string;
  not_retried?: boolean;
  examine_max?: number;
  search?: string;
  ended_from_ms?: number;
  ended_to_ms?: number;
  preview?: boolean;
  key?: string;
  application?: string;
  version?: string;
  runner?: string;
  jobs?: boolean;
  no_children?: boolean;
  suspended?: boolean;
}

export interface BulkDeleteTasksRequest {
  tasks: Array<string>;
  cancel?: boolean | null;
}
