# Generated from proto/ by `./dev fix`. Do not edit.
# fmt: off
"""Builds the requests of the HTTP API."""

from __future__ import annotations

from . import _schemas as schemas
from ._request import Request, segment


def submit_tasks(
    body: schemas.SubmitTasksRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.SubmitTasksResponse]:
    return Request(
        "POST",
        "/tasks",
        body=body,
        idempotency_key=idempotency_key,
    )


def get_task(
    task: str,
    *,
    wait_ms: int | None = None,
    stale: bool | None = None,
) -> Request[schemas.Task]:
    return Request(
        "GET",
        f"/tasks/{segment(task)}",
        query={
            "wait_ms": wait_ms,
            "stale": stale,
        },
    )


def get_task_result(
    task: str,
    *,
    stale: bool | None = None,
    wait_ms: int | None = None,
) -> Request[bytes]:
    return Request(
        "GET",
        f"/tasks/{segment(task)}/result",
        query={
            "stale": stale,
            "wait_ms": wait_ms,
        },
        raw=True,
    )


def invoke_code(
    code: str,
    body: bytes,
    *,
    wait_ms: int | None = None,
    priority: str | None = None,
    timeout_ms: int | None = None,
    pool: str | None = None,
    label: str | None = None,
    traceparent: str | None = None,
    tracestate: str | None = None,
    key: str | None = None,
    accept_unknown: bool | None = None,
    task: schemas.NewTask | None = None,
    idempotency_key: str | None = None,
) -> Request[bytes]:
    return Request(
        "POST",
        f"/codes/{segment(code)}/invoke",
        body=body,
        query={
            "wait_ms": wait_ms,
            "priority": priority,
            "timeout_ms": timeout_ms,
            "pool": pool,
            "label": label,
            "traceparent": traceparent,
            "tracestate": tracestate,
            "key": key,
            "accept_unknown": accept_unknown,
            "task": task,
        },
        idempotency_key=idempotency_key,
        raw=True,
    )


def get_invocation(
    code: str,
    invocation: str,
    *,
    wait_ms: int | None = None,
) -> Request[bytes]:
    return Request(
        "GET",
        f"/codes/{segment(code)}/invocations/{segment(invocation)}",
        query={
            "wait_ms": wait_ms,
        },
        raw=True,
    )


def cancel_task(
    task: str,
    idempotency_key: str | None = None,
) -> Request[schemas.CancelTaskResponse]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/cancel",
        idempotency_key=idempotency_key,
    )


def retry_task(
    task: str,
    body: schemas.RetryTaskRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.RetryTaskResponse]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/retry",
        body=body,
        idempotency_key=idempotency_key,
    )


def set_progress(
    task: str,
    body: schemas.SetProgressRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.SetProgressResponse]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/progress",
        body=body,
        idempotency_key=idempotency_key,
    )


def list_steps(
    task: str,
    *,
    previous: str | None = None,
    preview: bool | None = None,
    stale: bool | None = None,
) -> Request[schemas.ListStepsResponse]:
    return Request(
        "GET",
        f"/tasks/{segment(task)}/steps",
        query={
            "previous": previous,
            "preview": preview,
            "stale": stale,
        },
    )


def save_step(
    task: str,
    body: schemas.SaveStepRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.Step]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/steps",
        body=body,
        idempotency_key=idempotency_key,
    )


def begin_wait(
    task: str,
    body: schemas.BeginWaitRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.Step]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/waits",
        body=body,
        idempotency_key=idempotency_key,
    )


def signal_task(
    task: str,
    body: schemas.SignalTaskRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.Step]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/signals",
        body=body,
        idempotency_key=idempotency_key,
    )


def append_stream(
    task: str,
    body: schemas.AppendStreamRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.AppendStreamResponse]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/stream",
        body=body,
        idempotency_key=idempotency_key,
    )


def read_stream(
    task: str,
    *,
    after: str | None = None,
    children: bool | None = None,
    wait_ms: int | None = None,
) -> Request[schemas.ReadStreamResponse]:
    return Request(
        "GET",
        f"/tasks/{segment(task)}/stream",
        query={
            "after": after,
            "children": children,
            "wait_ms": wait_ms,
        },
    )


def create_stream_url(
    task: str,
    body: schemas.CreateStreamUrlRequest,
) -> Request[schemas.StreamUrl]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/stream/urls",
        body=body,
        is_read=True,
    )


def create_task_group(
    body: schemas.CreateTaskGroupRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.CreateTaskGroupResponse]:
    return Request(
        "POST",
        "/task-groups",
        body=body,
        idempotency_key=idempotency_key,
    )


def add_task_group_members(
    group: str,
    body: schemas.AddTaskGroupMembersRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.AddTaskGroupMembersResponse]:
    return Request(
        "POST",
        f"/task-groups/{segment(group)}/members",
        body=body,
        idempotency_key=idempotency_key,
    )


def get_task_group(
    group: str,
    *,
    wait_ms: int | None = None,
    stale: bool | None = None,
) -> Request[schemas.TaskGroup]:
    return Request(
        "GET",
        f"/task-groups/{segment(group)}",
        query={
            "wait_ms": wait_ms,
            "stale": stale,
        },
    )


def list_task_group_members(
    group: str,
    *,
    previous: str | None = None,
    per_page: int | None = None,
    state: str | None = None,
    results: bool | None = None,
    stale: bool | None = None,
    arguments: bool | None = None,
) -> Request[schemas.ListTaskGroupMembersResponse]:
    return Request(
        "GET",
        f"/task-groups/{segment(group)}/members",
        query={
            "previous": previous,
            "per_page": per_page,
            "state": state,
            "results": results,
            "stale": stale,
            "arguments": arguments,
        },
    )


def cancel_task_group(
    group: str,
    idempotency_key: str | None = None,
) -> Request[schemas.TaskGroup]:
    return Request(
        "POST",
        f"/task-groups/{segment(group)}/cancel",
        idempotency_key=idempotency_key,
    )


def retry_task_group(
    group: str,
    idempotency_key: str | None = None,
) -> Request[schemas.RetryTaskGroupResponse]:
    return Request(
        "POST",
        f"/task-groups/{segment(group)}/retry",
        idempotency_key=idempotency_key,
    )


def get_reference(
    reference: str,
    *,
    wait_ms: int | None = None,
    stale: bool | None = None,
) -> Request[schemas.Reference]:
    return Request(
        "GET",
        f"/references/{segment(reference)}",
        query={
            "wait_ms": wait_ms,
            "stale": stale,
        },
    )


def read_references(
    body: schemas.ReadReferencesRequest,
) -> Request[schemas.ReadReferencesResponse]:
    return Request(
        "POST",
        "/reference-reads",
        body=body,
        is_read=True,
    )


def put_reference(
    reference: str,
    body: schemas.PutReferenceRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.PutReferenceResponse]:
    return Request(
        "PUT",
        f"/references/{segment(reference)}",
        body=body,
        idempotency_key=idempotency_key,
    )


def add_reference_part(
    reference: str,
    body: schemas.AddReferencePartRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.AddReferencePartResponse]:
    return Request(
        "POST",
        f"/references/{segment(reference)}/parts",
        body=body,
        idempotency_key=idempotency_key,
    )


def list_reference_parts(
    reference: str,
    *,
    previous: str | None = None,
    stale: bool | None = None,
) -> Request[schemas.ListReferencePartsResponse]:
    return Request(
        "GET",
        f"/references/{segment(reference)}/parts",
        query={
            "previous": previous,
            "stale": stale,
        },
    )


def cancel_reference(
    reference: str,
    body: schemas.CancelReferenceRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.CancelReferenceResponse]:
    return Request(
        "POST",
        f"/references/{segment(reference)}/cancel",
        body=body,
        idempotency_key=idempotency_key,
    )


def delete_reference(
    reference: str,
    idempotency_key: str | None = None,
) -> Request[schemas.DeleteReferenceResponse]:
    return Request(
        "DELETE",
        f"/references/{segment(reference)}",
        idempotency_key=idempotency_key,
    )


def create_schedules(
    body: schemas.CreateSchedulesRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.CreateSchedulesResponse]:
    return Request(
        "POST",
        "/schedules",
        body=body,
        idempotency_key=idempotency_key,
    )


def get_schedule(
    schedule: str,
    *,
    stale: bool | None = None,
) -> Request[schemas.Schedule]:
    return Request(
        "GET",
        f"/schedules/{segment(schedule)}",
        query={
            "stale": stale,
        },
    )


def update_schedule(
    schedule: str,
    body: schemas.UpdateScheduleRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.UpdateScheduleResponse]:
    return Request(
        "PUT",
        f"/schedules/{segment(schedule)}",
        body=body,
        idempotency_key=idempotency_key,
    )


def pause_schedule(
    schedule: str,
    idempotency_key: str | None = None,
) -> Request[schemas.PauseScheduleResponse]:
    return Request(
        "POST",
        f"/schedules/{segment(schedule)}/pause",
        idempotency_key=idempotency_key,
    )


def resume_schedule(
    schedule: str,
    idempotency_key: str | None = None,
) -> Request[schemas.ResumeScheduleResponse]:
    return Request(
        "POST",
        f"/schedules/{segment(schedule)}/resume",
        idempotency_key=idempotency_key,
    )


def cancel_schedule(
    schedule: str,
    idempotency_key: str | None = None,
) -> Request[schemas.CancelScheduleResponse]:
    return Request(
        "POST",
        f"/schedules/{segment(schedule)}/cancel",
        idempotency_key=idempotency_key,
    )


def list_schedules(
    *,
    previous: str | None = None,
    per_page: int | None = None,
    stale: bool | None = None,
    key: str | None = None,
) -> Request[schemas.ListSchedulesResponse]:
    return Request(
        "GET",
        "/schedules",
        query={
            "previous": previous,
            "per_page": per_page,
            "stale": stale,
            "key": key,
        },
    )


def run_schedule(
    schedule: str,
    idempotency_key: str | None = None,
) -> Request[schemas.RunScheduleResponse]:
    return Request(
        "POST",
        f"/schedules/{segment(schedule)}/run",
        idempotency_key=idempotency_key,
    )


def delete_schedule(
    schedule: str,
    idempotency_key: str | None = None,
) -> Request[schemas.DeleteScheduleResponse]:
    return Request(
        "DELETE",
        f"/schedules/{segment(schedule)}",
        idempotency_key=idempotency_key,
    )


def put_queue(
    queue: str,
    body: schemas.PutQueueRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.Queue]:
    return Request(
        "PUT",
        f"/queues/{segment(queue)}",
        body=body,
        idempotency_key=idempotency_key,
    )


def get_queue(
    queue: str,
    *,
    stale: bool | None = None,
) -> Request[schemas.Queue]:
    return Request(
        "GET",
        f"/queues/{segment(queue)}",
        query={
            "stale": stale,
        },
    )


def redrive(
    queue: str,
    body: schemas.RedriveRequest,
) -> Request[schemas.RedriveResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/redrive",
        body=body,
    )


def post_messages(
    queue: str,
    body: schemas.PostMessagesRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.PostMessagesResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/messages",
        body=body,
        idempotency_key=idempotency_key,
    )


def reserve_messages(
    queue: str,
    body: schemas.ReserveMessagesRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.Messages]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/reservations",
        body=body,
        idempotency_key=idempotency_key,
    )


def ack_messages(
    queue: str,
    body: schemas.AckMessagesRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.AckMessagesResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/acks",
        body=body,
        idempotency_key=idempotency_key,
    )


def extend_message(
    queue: str,
    message: str,
    body: schemas.ExtendMessageRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.ExtendMessageResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/messages/{segment(message)}/extend",
        body=body,
        idempotency_key=idempotency_key,
    )


def release_message(
    queue: str,
    message: str,
    body: schemas.ReleaseMessageRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.ReleaseMessageResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/messages/{segment(message)}/release",
        body=body,
        idempotency_key=idempotency_key,
    )


def bury_message(
    queue: str,
    message: str,
    body: schemas.BuryMessageRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.BuryMessageResponse]:
    return Request(
        "POST",
        f"/queues/{segment(queue)}/messages/{segment(message)}/bury",
        body=body,
        idempotency_key=idempotency_key,
    )


def report_outbox(
    body: schemas.ReportOutboxRequest,
) -> Request[schemas.ReportOutboxResponse]:
    return Request(
        "POST",
        "/outbox/reports",
        body=body,
    )


def send_outbox_rows(
    body: schemas.SendOutboxRowsRequest,
) -> Request[schemas.SendOutboxRowsResponse]:
    return Request(
        "POST",
        "/outbox/submits",
        body=body,
    )


def set_limit_key(
    limit: str,
    body: schemas.SetLimitKeyRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.KeySettingsOutput]:
    return Request(
        "PATCH",
        f"/limits/{segment(limit)}/key-settings",
        body=body,
        idempotency_key=idempotency_key,
    )


def set_code_key(
    code: str,
    body: schemas.SetCodeKeyRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.KeySettingsOutput]:
    return Request(
        "PATCH",
        f"/codes/{segment(code)}/key-settings",
        body=body,
        idempotency_key=idempotency_key,
    )


def back_off(
    task: str,
    body: schemas.BackOffRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.BackOffResponse]:
    return Request(
        "POST",
        f"/tasks/{segment(task)}/backoff",
        body=body,
        idempotency_key=idempotency_key,
    )


def list_tasks(
    *,
    previous: str | None = None,
    per_page: int | None = None,
    code: str | None = None,
    pool: str | None = None,
    label: str | None = None,
    state: list[str] | None = None,
    from_ms: int | None = None,
    to_ms: int | None = None,
    stale: bool | None = None,
    cause: str | None = None,
    schedule: str | None = None,
    not_retried: bool | None = None,
    examine_max: int | None = None,
    search: str | None = None,
    ended_from_ms: int | None = None,
    ended_to_ms: int | None = None,
    preview: bool | None = None,
    key: str | None = None,
    application: str | None = None,
    version: str | None = None,
    runner: str | None = None,
    jobs: bool | None = None,
    no_children: bool | None = None,
    suspended: bool | None = None,
) -> Request[schemas.ListTasksResponse]:
    return Request(
        "GET",
        "/tasks",
        query={
            "previous": previous,
            "per_page": per_page,
            "code": code,
            "pool": pool,
            "label": label,
            "state": state,
            "from_ms": from_ms,
            "to_ms": to_ms,
            "stale": stale,
            "cause": cause,
            "schedule": schedule,
            "not_retried": not_retried,
            "examine_max": examine_max,
            "search": search,
            "ended_from_ms": ended_from_ms,
            "ended_to_ms": ended_to_ms,
            "preview": preview,
            "key": key,
            "application": application,
            "version": version,
            "runner": runner,
            "jobs": jobs,
            "no_children": no_children,
            "suspended": suspended,
        },
    )


def delete_task(
    task: str,
    idempotency_key: str | None = None,
) -> Request[schemas.DeleteTaskResponse]:
    return Request(
        "DELETE",
        f"/tasks/{segment(task)}",
        idempotency_key=idempotency_key,
    )


def bulk_delete_tasks(
    body: schemas.BulkDeleteTasksRequest,
    idempotency_key: str | None = None,
) -> Request[schemas.BulkDeleteTasksResponse]:
    return Request(
        "POST",
        "/task-deletions",
        body=body,
        idempotency_key=idempotency_key,
    )
