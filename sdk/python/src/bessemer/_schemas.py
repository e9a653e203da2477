# Generated from proto/ by `./dev fix`. Do not edit.
# fmt: off
"""The JSON objects of the HTTP API."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal, TypedDict

if TYPE_CHECKING:
    from typing_extensions import NotRequired


class SubmitTasksResponse(TypedDict):
    ids: list[str]
    existed: NotRequired[list[bool]]


class NewTask(TypedDict):
    code: NotRequired[str | None]
    payload: NotRequired[str | None]
    payload_base64: NotRequired[str | None]
    priority: NotRequired[Literal["low", "medium", "high"] | None]
    timeout_ms: NotRequired[int | None]
    delay_ms: NotRequired[int | None]
    pool: NotRequired[str | None]
    label: NotRequired[str | None]
    traceparent: NotRequired[str | None]
    tracestate: NotRequired[str | None]
    unique: NotRequired[str | None]
    replace: NotRequired[bool | None]
    delay_max_ms: NotRequired[int | None]
    expires_ms: NotRequired[int | None]
    reference: NotRequired[str | None]
    once: NotRequired[str | None]
    retry_of: NotRequired[str | None]
    key: NotRequired[str | None]
    accept_unknown: NotRequired[bool | None]
    inherited_key: NotRequired[str | None]
    early_id: NotRequired[str | None]
    supersede: NotRequired[int | None]
    cost: NotRequired[int | None]
    limit_costs: NotRequired[dict[str, int] | None]
    checked_arguments: NotRequired[bool | None]


class OutboxRow(TypedDict):
    written_at_us: int
    writer: NotRequired[str | None]
    caller_key: NotRequired[str | None]


class Attempt(TypedDict):
    number: int
    runner: str
    assigned_at_ms: int
    preparing_at_ms: NotRequired[int]
    started_at_ms: NotRequired[int]
    ended_at_ms: NotRequired[int]
    lost: bool
    lost_reason: NotRequired[str]
    code_ms: int
    create_ms: int
    release_ms: int
    run_ms: int
    log_from: int
    egress_address: NotRequired[str]
    cold_start: NotRequired[bool]
    suspended: NotRequired[bool]
    throttled: NotRequired[bool]
    application: NotRequired[str]
    version: NotRequired[str]
    exit_code: NotRequired[int]
    peak_memory_bytes: NotRequired[int]
    cpu_ms: NotRequired[int]


class HandedTo(TypedDict):
    task: NotRequired[str]
    queue: NotRequired[str]
    message: NotRequired[str]


class TaskBatch(TypedDict):
    messages: int
    failed: int


class Excerpt(TypedDict):
    field: str
    before: str
    text: str
    after: str


class TaskError(TypedDict):
    type: str
    message: str
    traceback: str


class TaskWait(TypedDict):
    name: str
    kind: NotRequired[Literal["step", "sleep", "signal", "tasks"]]
    deadline_ms: int


class TaskTry(TypedDict):
    id: str
    state: NotRequired[Literal[
        "delayed", "waiting", "preparing", "running", "complete", "error", "timed_out", "cancelled"
    ]]
    summary: str


class Task(TypedDict):
    id: str
    code: str
    revision: int
    state: NotRequired[Literal[
        "delayed", "waiting", "preparing", "running", "complete", "error", "timed_out", "cancelled"
    ]]
    message: str
    percent: int
    priority: NotRequired[Literal["low", "medium", "high"]]
    timeout_ms: int
    pool: str
    label: str
    created_at_ms: int
    started_at_ms: NotRequired[int]
    ended_at_ms: NotRequired[int]
    schedule: NotRequired[str]
    slot_at_ms: NotRequired[int]
    original: NotRequired[str]
    again: NotRequired[str]
    payload: NotRequired[str]
    payload_base64: NotRequired[str]
    attempts: NotRequired[list[Attempt]]
    warning: NotRequired[str]
    result_bytes: NotRequired[int]
    parent: NotRequired[str]
    handed_to: NotRequired[HandedTo]
    traceparent: NotRequired[str]
    tracestate: NotRequired[str]
    batch: NotRequired[TaskBatch]
    unique: NotRequired[str]
    after: NotRequired[str]
    delayed_until_ms: NotRequired[int]
    no_retry: NotRequired[bool]
    retry_after_ms: NotRequired[int]
    memory_mib: NotRequired[int]
    cpus: NotRequired[float]
    message_id: NotRequired[str]
    payload_preview: NotRequired[str]
    excerpt: NotRequired[Excerpt]
    summary: NotRequired[str]
    arguments: NotRequired[str]
    key: NotRequired[str]
    is_key_inherited: NotRequired[bool]
    early_id: NotRequired[str]
    group: NotRequired[str]
    group_index: NotRequired[int]
    expires_at_ms: NotRequired[int]
    expired: NotRequired[bool]
    error: NotRequired[TaskError]
    reference: NotRequired[str]
    due_at_ms: NotRequired[int]
    started_by: NotRequired[str]
    failed_groups: NotRequired[list[str]]
    failed_tasks: NotRequired[list[str]]
    run_ms: NotRequired[int]
    wait: NotRequired[TaskWait]
    has_steps: NotRequired[bool]
    version: NotRequired[str]
    cause: NotRequired[Literal[
        "raised", "retry_requested", "throttled", "wait_timed_out", "child_failed", "start_failed",
        "crashed", "killed", "unfit"
    ]]
    earlier_tries: NotRequired[list[TaskTry]]
    batch_size: NotRequired[int]
    batch_first_task: NotRequired[str]
    supersede: NotRequired[int]
    cost: NotRequired[int]
    limit_costs: NotRequired[dict[str, int]]
    superseded: NotRequired[bool]
    unfit: NotRequired[bool]


class CancelTaskResponse(TypedDict):
    pass


class RetryTaskResponse(TypedDict):
    id: str
    existed: NotRequired[bool]


class SetProgressResponse(TypedDict):
    pass


class StepChild(TypedDict):
    name: NotRequired[str]
    task: str
    code: str
    state: str
    message: NotRequired[str]
    result: NotRequired[str]
    result_base64: NotRequired[str]
    result_dropped: NotRequired[bool]
    task_state: NotRequired[str]
    superseded: NotRequired[bool]
    error_type: NotRequired[str]
    traceback: NotRequired[str]


class Step(TypedDict):
    name: str
    kind: NotRequired[Literal["step", "sleep", "signal", "tasks"]]
    state: NotRequired[Literal["open", "done", "timed_out"]]
    value: NotRequired[str]
    group: NotRequired[str]
    created_at_ms: int
    deadline_ms: NotRequired[int]
    ended_at_ms: NotRequired[int]
    run_ms: NotRequired[int]
    children: NotRequired[list[StepChild]]


class ListStepsResponse(TypedDict):
    run: str
    steps: list[Step]
    next: NotRequired[str]
    accepts_run_ms: NotRequired[bool]


class AppendStreamResponse(TypedDict):
    closed: bool


class StreamItem(TypedDict):
    value: str
    step: NotRequired[str | None]


class StreamEvent(TypedDict):
    cursor: str
    kind: NotRequired[Literal["item", "progress", "restart", "gap", "end"]]
    task: str
    code: str
    child: NotRequired[bool]
    at_ms: int
    value: NotRequired[str]
    step: NotRequired[str]
    percent: NotRequired[int]
    message: NotRequired[str]
    keep_steps: NotRequired[list[str]]
    count: NotRequired[int]
    state: NotRequired[Literal[
        "delayed", "waiting", "preparing", "running", "complete", "error", "timed_out", "cancelled"
    ]]


class ReadStreamResponse(TypedDict):
    events: list[StreamEvent]
    next: str
    ended: bool


class StreamUrl(TypedDict):
    path: str
    expires_at_ms: int


class NewTaskOutput(TypedDict):
    code: str
    payload: NotRequired[str]
    payload_base64: NotRequired[str]
    priority: NotRequired[Literal["low", "medium", "high"]]
    timeout_ms: NotRequired[int]
    delay_ms: int
    pool: str
    label: str
    traceparent: str
    tracestate: str
    unique: NotRequired[str]
    replace: NotRequired[bool]
    delay_max_ms: NotRequired[int]
    expires_ms: NotRequired[int]
    reference: NotRequired[str]
    once: NotRequired[str]
    retry_of: NotRequired[str]
    key: NotRequired[str]
    accept_unknown: NotRequired[bool]
    inherited_key: NotRequired[str]
    early_id: NotRequired[str]
    supersede: NotRequired[int]
    cost: NotRequired[int]
    limit_costs: NotRequired[dict[str, int]]
    checked_arguments: NotRequired[bool]


class TaskDestinationOutput(TypedDict):
    queue: NotRequired[str]
    code: NotRequired[str]
    pool: NotRequired[str]
    task: NotRequired[NewTaskOutput]


class TaskGroup(TypedDict):
    name: str
    state: NotRequired[Literal[
        "open", "sealed", "complete", "failed", "cancelled"
    ]]
    message: NotRequired[str]
    total: int
    pending: int
    complete: int
    failed: int
    cancelled: int
    results_dropped: int
    then: NotRequired[TaskDestinationOutput]
    callback: NotRequired[HandedTo]
    codes: list[str]
    created_at_ms: int
    seal_by_ms: NotRequired[int]
    ended_at_ms: NotRequired[int]
    callback_on_success: NotRequired[bool]
    retry_of: NotRequired[str]
    retried_as: NotRequired[str]
    not_rerun: NotRequired[int]
    preparing: NotRequired[bool]
    started_by: NotRequired[str]
    wait: NotRequired[str]


class CreateTaskGroupResponse(TypedDict):
    group: NotRequired[TaskGroup]
    created: bool
    ids: list[str]


class TaskDestination(TypedDict):
    queue: NotRequired[str | None]
    code: NotRequired[str | None]
    pool: NotRequired[str | None]
    task: NotRequired[NewTask | None]


class NewTaskGroupMember(TypedDict):
    code: NotRequired[str | None]
    payload: NotRequired[str | None]
    payload_base64: NotRequired[str | None]
    priority: NotRequired[Literal["low", "medium", "high"] | None]
    timeout_ms: NotRequired[int | None]
    delay_ms: NotRequired[int | None]
    pool: NotRequired[str | None]
    label: NotRequired[str | None]
    traceparent: NotRequired[str | None]
    tracestate: NotRequired[str | None]
    unique: NotRequired[str | None]
    replace: NotRequired[bool | None]
    delay_max_ms: NotRequired[int | None]
    expires_ms: NotRequired[int | None]
    reference: NotRequired[str | None]
    once: NotRequired[str | None]
    retry_of: NotRequired[str | None]
    key: NotRequired[str | None]
    accept_unknown: NotRequired[bool | None]
    inherited_key: NotRequired[str | None]
    early_id: NotRequired[str | None]
    supersede: NotRequired[int | None]
    cost: NotRequired[int | None]
    limit_costs: NotRequired[dict[str, int] | None]
    checked_arguments: NotRequired[bool | None]
    name: NotRequired[str | None]


class AddTaskGroupMembersResponse(TypedDict):
    ids: list[str]


class TaskTimes(TypedDict):
    created_at_ms: int
    started_at_ms: NotRequired[int]
    ended_at_ms: NotRequired[int]


class TaskGroupMember(TypedDict):
    index: int
    name: NotRequired[str]
    task: str
    code: str
    state: NotRequired[Literal["pending", "complete", "failed", "cancelled"]]
    message: NotRequired[str]
    result: NotRequired[str]
    result_base64: NotRequired[str]
    result_dropped: NotRequired[bool]
    summary: NotRequired[str]
    arguments: NotRequired[str]
    times: NotRequired[TaskTimes]


class ListTaskGroupMembersResponse(TypedDict):
    members: list[TaskGroupMember]
    next: NotRequired[str]


class RetryTaskGroupResponse(TypedDict):
    group: NotRequired[TaskGroup]
    created: bool


class Reference(TypedDict):
    name: str
    version: int
    settled: bool
    value: NotRequired[str]
    value_base64: NotRequired[str]
    final: bool
    value_task: NotRequired[str]
    cancelled: bool
    parts: int
    task: NotRequired[Task]
    result: NotRequired[str]
    result_base64: NotRequired[str]


class ReadReferencesResponse(TypedDict):
    references: list[Reference]


class PutReferenceResponse(TypedDict):
    pass


class AddReferencePartResponse(TypedDict):
    parts: int
    position: int
    existed: bool
    value: NotRequired[str]
    value_base64: NotRequired[str]


class ReferencePart(TypedDict):
    part: str
    value: NotRequired[str]
    value_base64: NotRequired[str]


class ListReferencePartsResponse(TypedDict):
    parts: list[ReferencePart]
    next: NotRequired[str]


class CancelReferenceResponse(TypedDict):
    pass


class DeleteReferenceResponse(TypedDict):
    pass


class CreateSchedulesResponse(TypedDict):
    ids: list[str]


class NewSchedule(TypedDict):
    task: NewTask
    start_at_ms: NotRequired[int | None]
    every_ms: NotRequired[int | None]
    cron: NotRequired[str | None]
    time_zone: NotRequired[str | None]
    end_at_ms: NotRequired[int | None]
    runs_max: NotRequired[int | None]
    overlap: NotRequired[Literal["allow", "skip", "replace", "queue"] | None]
    catch_up: NotRequired[Literal["one", "never", "all"] | None]
    name: NotRequired[str | None]


class Schedule(TypedDict):
    id: str
    task: NotRequired[NewTaskOutput]
    start_at_ms: NotRequired[int]
    every_ms: NotRequired[int]
    cron: NotRequired[str]
    time_zone: NotRequired[str]
    end_at_ms: NotRequired[int]
    runs_max: NotRequired[int]
    overlap: NotRequired[Literal["allow", "skip", "replace", "queue"]]
    catch_up: NotRequired[Literal["one", "never", "all"]]
    name: NotRequired[str]
    state: NotRequired[Literal["active", "ended", "cancelled", "paused"]]
    created_at_ms: int
    next_at_ms: NotRequired[int]
    last_at_ms: NotRequired[int]
    runs: int
    errors: int
    skipped: int
    queued: int
    message: str
    requested_start_at_ms: NotRequired[int]
    last_success_at_ms: NotRequired[int]
    last_success_task: NotRequired[str]
    running_task: NotRequired[str]
    skipped_in_a_row: NotRequired[int]


class UpdateScheduleResponse(TypedDict):
    pass


class PauseScheduleResponse(TypedDict):
    pass


class ResumeScheduleResponse(TypedDict):
    pass


class CancelScheduleResponse(TypedDict):
    pass


class ListSchedulesResponse(TypedDict):
    schedules: list[Schedule]
    next: NotRequired[str]


class RunScheduleResponse(TypedDict):
    id: str


class DeleteScheduleResponse(TypedDict):
    pass


class DeadLetter(TypedDict):
    queue: str
    max_reservations: int


class QueueWorkerOutput(TypedDict):
    code: str
    pool: str
    timeout_ms: NotRequired[int]
    batch: NotRequired[int]
    task: NotRequired[NewTaskOutput]


class SubscriberOutput(TypedDict):
    name: str
    url: str
    headers: NotRequired[dict[str, str]]
    concurrency: NotRequired[int]
    rate_per_s: int
    signing_secret: NotRequired[str]
    delivered_on_202: NotRequired[bool]
    webhook_id: NotRequired[Literal["unique", "message_id"]]
    paused: NotRequired[bool]
    task: NotRequired[NewTaskOutput]


class PushSettings(TypedDict):
    subscribers: list[SubscriberOutput]
    retries: int
    retries_delay_ms: int
    retries_delay_max_ms: int
    honor_retry_after: bool
    timeout_ms: int
    error_queue: NotRequired[str]
    keep_failed: NotRequired[bool]


class Alert(TypedDict):
    id: str
    type: NotRequired[Literal["fixed", "progressive"]]
    direction: NotRequired[Literal["asc", "desc"]]
    trigger: int
    queue: str
    snooze_ms: int
    last_triggered_at_ms: NotRequired[int]


class QueueActivity(TypedDict):
    posted: int
    acked: int
    redelivered: int
    expired: int
    dead_lettered: int
    push_delivered: int
    push_failed: int
    posted_per_minute: int
    acked_per_minute: int
    deduplicated: int


class Queue(TypedDict):
    name: str
    type: NotRequired[Literal["pull", "unicast", "multicast"]]
    message_timeout_ms: int
    message_expiration_ms: int
    never_expire: NotRequired[bool]
    delay_ms: NotRequired[int]
    message_bytes_max: NotRequired[int]
    fifo: NotRequired[bool]
    content_based_deduplication: NotRequired[bool]
    deduplication_scope: NotRequired[Literal["queue", "ordering_key"]]
    rotate_returned: NotRequired[bool]
    tags: NotRequired[dict[str, str]]
    paused: NotRequired[bool]
    paused_until_ms: NotRequired[int]
    dead_letter: NotRequired[DeadLetter]
    worker: NotRequired[QueueWorkerOutput]
    push: NotRequired[PushSettings]
    alerts: NotRequired[list[Alert]]
    created: NotRequired[bool]
    size: NotRequired[int]
    reserved: NotRequired[int]
    delayed: NotRequired[int]
    buried: NotRequired[int]
    failed: NotRequired[int]
    total: NotRequired[int]
    ready: NotRequired[int]
    blocked: NotRequired[int]
    blocked_partial: NotRequired[bool]
    oldest_age_ms: NotRequired[int]
    activity: NotRequired[QueueActivity]


class DeadLetterPatch(TypedDict):
    queue: NotRequired[str | None]
    max_reservations: NotRequired[int | None]


class QueueWorker(TypedDict):
    code: str
    pool: NotRequired[str | None]
    timeout_ms: NotRequired[int | None]
    batch: NotRequired[int | None]
    task: NotRequired[NewTask | None]


class Subscriber(TypedDict):
    name: str
    url: str
    headers: NotRequired[dict[str, str] | None]
    concurrency: NotRequired[int | None]
    rate_per_s: NotRequired[int | None]
    signing_secret: NotRequired[str | None]
    delivered_on_202: NotRequired[bool | None]
    webhook_id: NotRequired[Literal["unique", "message_id"] | None]
    paused: NotRequired[bool | None]
    task: NotRequired[NewTask | None]


class PushPatch(TypedDict):
    subscribers: NotRequired[list[Subscriber] | None]
    retries: NotRequired[int | None]
    retries_delay_ms: NotRequired[int | None]
    retries_delay_max_ms: NotRequired[int | None]
    honor_retry_after: NotRequired[bool | None]
    timeout_ms: NotRequired[int | None]
    error_queue: NotRequired[str | None]
    keep_failed: NotRequired[bool | None]


class AlertRule(TypedDict):
    type: NotRequired[Literal["fixed", "progressive"] | None]
    direction: NotRequired[Literal["asc", "desc"] | None]
    trigger: int
    queue: str
    snooze_ms: NotRequired[int | None]


class RedriveResponseEntry(TypedDict):
    id: str
    result: NotRequired[Literal[
        "moved", "missing", "reserved", "no_source", "target_missing", "subscribers_missing",
        "forbidden"
    ]]
    to: NotRequired[str]


class RedriveResponse(TypedDict):
    messages: list[RedriveResponseEntry]
    next: NotRequired[str]
    size: int
    other_sources: NotRequired[int]


class PostMessagesResponse(TypedDict):
    ids: list[str]


class MessageAttribute(TypedDict):
    type: NotRequired[str | None]
    value: NotRequired[str | None]
    value_base64: NotRequired[str | None]


class NewMessage(TypedDict):
    body: NotRequired[str | None]
    body_base64: NotRequired[str | None]
    delay_ms: NotRequired[int | None]
    expiration_ms: NotRequired[int | None]
    ordering_key: NotRequired[str | None]
    attributes: NotRequired[dict[str, MessageAttribute] | None]
    push_headers: NotRequired[dict[str, str] | None]
    traceparent: NotRequired[str | None]
    tracestate: NotRequired[str | None]
    priority: NotRequired[int | None]
    deduplication_id: NotRequired[str | None]
    timeout_ms: NotRequired[int | None]
    never_expire: NotRequired[bool | None]


class MessageAttributeOutput(TypedDict):
    type: str
    value: NotRequired[str]
    value_base64: NotRequired[str]


class DeadLetterOrigin(TypedDict):
    queue: str
    reason: NotRequired[Literal[
        "max_reservations", "push_failed", "no_retry", "manual"
    ]]
    at_ms: int
    source_id: NotRequired[str]
    subscribers: NotRequired[list[str]]


class Message(TypedDict):
    id: str
    body: NotRequired[str]
    body_base64: NotRequired[str]
    reserved_count: int
    reservation_id: NotRequired[str]
    attributes: NotRequired[dict[str, MessageAttributeOutput]]
    push_headers: NotRequired[dict[str, str]]
    posted_at_ms: NotRequired[int]
    first_delivered_at_ms: NotRequired[int]
    dead_letter: NotRequired[DeadLetterOrigin]
    traceparent: NotRequired[str]
    tracestate: NotRequired[str]
    priority: NotRequired[int]
    deduplication_id: NotRequired[str]
    timeout_ms: NotRequired[int]
    state: NotRequired[Literal[
        "ready", "delayed", "reserved", "buried", "failed", "blocked"
    ]]
    ordering_key: NotRequired[str]
    expires_at_ms: NotRequired[int]
    blocked: NotRequired[bool]


class Messages(TypedDict):
    messages: list[Message]


class AckMessagesResponse(TypedDict):
    deleted: int


class Handle(TypedDict):
    id: str
    reservation_id: NotRequired[str | None]


class ExtendMessageResponse(TypedDict):
    pass


class ReleaseMessageResponse(TypedDict):
    pass


class BuryMessageResponse(TypedDict):
    pass


class ReportOutboxResponse(TypedDict):
    pass


class OutboxStatus(TypedDict):
    name: NotRequired[str | None]
    waiting: NotRequired[int | None]
    refused: NotRequired[int | None]
    oldest_age_ms: NotRequired[int | None]
    error: NotRequired[str | None]
    continuous: NotRequired[bool | None]


class SendOutboxRowsResponse(TypedDict):
    applied: list[str]


class OutboxSubmit(TypedDict):
    key: str
    tasks: list[NewTask]
    outbox: NotRequired[OutboxRow | None]


class KeySettingsOutput(TypedDict):
    key: str
    concurrency: NotRequired[int]
    rate: NotRequired[str]
    burst: NotRequired[int]
    paused: NotRequired[bool]


class BackOffResponse(TypedDict):
    pass


class ListTasksResponse(TypedDict):
    tasks: list[Task]
    next: NotRequired[str]
    examined: NotRequired[int]


class DeleteTaskResponse(TypedDict):
    pass


class KeptTask(TypedDict):
    task: str
    reason: str


class BulkDeleteTasksResponse(TypedDict):
    deleted: int
    missing: int
    kept: list[KeptTask]
    remaining: list[str]


class SubmitTasksRequest(TypedDict):
    tasks: list[NewTask]
    outbox: NotRequired[OutboxRow | None]


class RetryTaskRequest(TypedDict):
    delay_ms: NotRequired[int | None]
    pool: NotRequired[str | None]
    keep_due: NotRequired[bool | None]
    fresh: NotRequired[bool | None]
    payload: NotRequired[str | None]
    payload_base64: NotRequired[str | None]


class SetProgressRequest(TypedDict):
    percent: NotRequired[int | None]
    message: NotRequired[str | None]


class SaveStepRequest(TypedDict):
    name: str
    value: NotRequired[str | None]
    run_ms: NotRequired[int | None]


class BeginWaitRequest(TypedDict):
    name: str
    kind: Literal["step", "sleep", "signal", "tasks"]
    timeout_ms: NotRequired[int | None]
    group: NotRequired[str | None]


class SignalTaskRequest(TypedDict):
    name: str
    value: NotRequired[str | None]


class AppendStreamRequest(TypedDict):
    offset: NotRequired[int | None]
    items: NotRequired[list[StreamItem] | None]


class CreateStreamUrlRequest(TypedDict):
    children: NotRequired[bool | None]
    ttl_ms: NotRequired[int | None]


class CreateTaskGroupRequest(TypedDict):
    name: NotRequired[str | None]
    then: NotRequired[TaskDestination | None]
    then_payload: NotRequired[str | None]
    tasks: NotRequired[list[NewTaskGroupMember] | None]
    seal: NotRequired[bool | None]
    seal_within_ms: NotRequired[int | None]
    callback_on_success: NotRequired[bool | None]
    then_accept_unknown: NotRequired[bool | None]
    then_inherited_key: NotRequired[str | None]
    outbox: NotRequired[OutboxRow | None]


class AddTaskGroupMembersRequest(TypedDict):
    tasks: list[NewTaskGroupMember]
    seal: NotRequired[bool | None]
    outbox: NotRequired[OutboxRow | None]


class ReadReferencesRequest(TypedDict):
    references: list[str]
    wait_ms: NotRequired[int | None]
    versions: NotRequired[list[int] | None]


class PutReferenceRequest(TypedDict):
    value: NotRequired[str | None]
    value_base64: NotRequired[str | None]
    final: NotRequired[bool | None]
    ttl_ms: NotRequired[int | None]


class AddReferencePartRequest(TypedDict):
    part: str
    value: NotRequired[str | None]
    value_base64: NotRequired[str | None]
    ttl_ms: NotRequired[int | None]


class CancelReferenceRequest(TypedDict):
    keep_running: NotRequired[bool | None]
    ttl_ms: NotRequired[int | None]


class CreateSchedulesRequest(TypedDict):
    schedules: list[NewSchedule]


class UpdateScheduleRequest(TypedDict):
    task: NewTask
    start_at_ms: NotRequired[int | None]
    every_ms: NotRequired[int | None]
    cron: NotRequired[str | None]
    time_zone: NotRequired[str | None]
    end_at_ms: NotRequired[int | None]
    runs_max: NotRequired[int | None]
    overlap: NotRequired[Literal["allow", "skip", "replace", "queue"] | None]
    catch_up: NotRequired[Literal["one", "never", "all"] | None]
    name: NotRequired[str | None]


class PutQueueRequest(TypedDict):
    message_timeout_ms: NotRequired[int | None]
    message_expiration_ms: NotRequired[int | None]
    dead_letter: NotRequired[DeadLetterPatch | None]
    worker: NotRequired[QueueWorker | None]
    type: NotRequired[Literal["pull", "unicast", "multicast"] | None]
    push: NotRequired[PushPatch | None]
    alerts: NotRequired[list[AlertRule] | None]
    fifo: NotRequired[bool | None]
    content_based_deduplication: NotRequired[bool | None]
    deduplication_scope: NotRequired[Literal["queue", "ordering_key"] | None]
    delay_ms: NotRequired[int | None]
    never_expire: NotRequired[bool | None]
    message_bytes_max: NotRequired[int | None]
    tags: NotRequired[dict[str, str] | None]
    remove_tags: NotRequired[list[str] | None]
    rotate_returned: NotRequired[bool | None]


class RedriveRequest(TypedDict):
    ids: NotRequired[list[str] | None]
    to: NotRequired[str | None]
    dry_run: NotRequired[bool | None]
    cursor: NotRequired[str | None]
    source: NotRequired[str | None]


class PostMessagesRequest(TypedDict):
    messages: list[NewMessage]


class ReserveMessagesRequest(TypedDict):
    count: NotRequired[int | None]
    timeout_ms: NotRequired[int | None]
    wait_ms: NotRequired[int | None]
    delete: NotRequired[bool | None]


class AckMessagesRequest(TypedDict):
    messages: list[Handle]


class ExtendMessageRequest(TypedDict):
    reservation_id: str
    timeout_ms: NotRequired[int | None]


class ReleaseMessageRequest(TypedDict):
    reservation_id: str
    delay_ms: NotRequired[int | None]


class BuryMessageRequest(TypedDict):
    reservation_id: str
    priority: NotRequired[int | None]


class ReportOutboxRequest(TypedDict):
    deleted_keys: NotRequired[list[str] | None]
    status: NotRequired[OutboxStatus | None]


class SendOutboxRowsRequest(TypedDict):
    submits: list[OutboxSubmit]


class SetLimitKeyRequest(TypedDict):
    key: str
    concurrency: NotRequired[int | None]
    rate: NotRequired[str | None]
    burst: NotRequired[int | None]
    paused: NotRequired[bool | None]


class SetCodeKeyRequest(TypedDict):
    key: str
    concurrency: NotRequired[int | None]
    rate: NotRequired[str | None]
    burst: NotRequired[int | None]
    paused: NotRequired[bool | None]


class BackOffRequest(TypedDict):
    duration_ms: int
    only_key: NotRequired[bool | None]


class BulkDeleteTasksRequest(TypedDict):
    tasks: list[str]
    cancel: NotRequired[bool | None]
