"""`app.control`, answered from the cluster's state instead of by messages to workers."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Iterable
from typing import Any

from celery.app import control
from celery.exceptions import InvalidTaskError
from kombu.matcher import match
from kombu.utils.functional import maybe_list

from .. import _operations
from .._request import Request
from .._values import bytes_field
from . import _describe, _errors, _message, _names, _references, _state, _transport, _workers
from ._state import pages
from ._workers import Workers

TERMINATING_SIGNALS = ("TERM", "KILL", "15", "9")
REMEDIES = {
    **dict.fromkeys(("scheduled", "revoked"), "Use `bessemer task list`."),
    **dict.fromkeys(("add_consumer", "cancel_consumer"), "Restart the worker with another -Q."),
    **dict.fromkeys(("pool_grow", "pool_shrink", "autoscale"), "Start or stop workers."),
    **dict.fromkeys(("shutdown", "pool_restart"), "Send SIGTERM to the worker."),
    "rate_limit": "Use `bessemer code limits`.",
    "time_limit": "Change the task's time_limit, and restart a worker.",
    "revoke_by_stamped_headers": "Revoke the tasks by id.",
    **dict.fromkeys(("enable_events", "disable_events", "heartbeat"), _transport.NO_EVENTS),
}


class Control(control.Control):
    def broadcast(self, *args: Any, **options: Any) -> Any:
        if _state.stays_in_process(self.app):
            return super().broadcast(*args, **options)
        with _errors.as_broker():
            return self.run_command(*args, **options)

    def run_command(
        self,
        command: str,
        arguments: dict[str, Any] | None = None,
        destination: Any = None,
        connection: Any = None,
        reply: bool = False,
        timeout: float = 1.0,
        limit: int | None = None,
        callback: Callable[[Any], Any] | None = None,
        channel: Any = None,
        pattern: str | None = None,
        matcher: str | None = None,
        **more: Any,
    ) -> list[dict[str, Any]] | None:
        """Raises NotImplementedError for a command that needs Celery's own worker."""
        arguments = {**(arguments or {}), **more}
        until = math.inf
        if command in ("revoke", "terminate"):
            revoke(self.app, **{"terminate": command == "terminate", **arguments})
        elif command not in REPLIES:
            raise NotImplementedError(
                f"Bessemer does not support Celery's remote command {command!r}. {remedy(command)}"
            )
        elif timeout and not _state.CURRENT.get():
            # A health check must not wait out an outage. A task does, so that it does not fail.
            until = time.monotonic() + max(timeout, _transport.check_seconds(self.app))
        if not reply:
            return None
        found = _workers.find(maybe_list(destination), until)
        found = {
            node: found[node] for node in found if not pattern or match(node, pattern, matcher)
        }
        by_node = REPLIES[command](self.app, found, arguments)
        replies = [{node: by_node[node]} for node in found][: limit or None]
        if callback:
            for one in replies:
                callback(one)
        return replies

    def purge(self, connection: Any = None) -> int:
        if _state.stays_in_process(self.app):
            return int(super().purge(connection))
        with _errors.as_broker():
            return purge(self.app, self.app.amqp.queues.consume_from)

    discard_all = purge


def remedy(command: str) -> str:
    from celery.worker.control import Panel

    if command in Panel.data and not Panel.data[command].__module__.startswith("celery."):
        return "Make it a task, and send it to each worker's queue with the setting worker_direct."
    return REMEDIES.get(command, "The console shows workers, tasks and statistics.")


def revoke(app: Any, task_id: Any, terminate: bool, signal: Any = None, **_: Any) -> None:
    name = str(getattr(signal, "name", signal or "TERM")).upper().removeprefix("SIG")
    if terminate and name not in TERMINATING_SIGNALS:
        raise NotImplementedError(
            f"Bessemer cannot send the signal {signal} to a task. Omit it: the process gets "
            "SIGTERM, and then SIGKILL."
        )
    for one in maybe_list(task_id) or ():
        _references.cancel(app, one, terminate)


def purge(app: Any, queues: Iterable[str]) -> int:
    """Cancels the application's tasks that wait in these queues, and returns their number."""
    aborted, count = _names.code_name(app, _describe.ABORTED), 0
    own = {code["name"] for code in celery_codes() if code.get("on_abort") == aborted}
    for pool in {_names.pool_name(queue) for queue in queues}:
        for page in pages("tasks", pool=pool, state="delayed,waiting"):
            ids = [task["id"] for task in page if task["code"] in own]
            while ids:
                body = {"tasks": ids, "keep_running": True}
                done = _state.send(Request[Any]("POST", "/task-cancellations", body))
                count, ids = count + done["changed"], done.get("remaining", [])
    return count


def celery_codes() -> list[Any]:
    codes = (code for page in pages("codes") for code in page)
    return [code for code in codes if code.get("handler") == _describe.HANDLER]


def active(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    nodes = {worker["name"]: node for node in found for worker in found[node]}
    replies: dict[str, Any] = {node: [] for node in found}
    if not any(worker["used"] for node in found for worker in found[node]):
        return replies
    for page in pages("tasks", state="preparing,running"):
        for listed in page:
            # The worker may also run SDK functions.
            with contextlib.suppress(InvalidTaskError):
                task: Any = _state.send(_operations.get_task(listed["id"]))
                if node := nodes.get(task["attempts"][-1]["runner"]):
                    replies[node].append(request_info(app, task, node, arguments.get("safe")))
    return replies


def query_task(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    """A worker knows only the tasks that it runs, because waiting tasks stay in the cluster."""
    ids = {str(one) for one in maybe_list(arguments["ids"])}
    return {
        node: {info["id"]: ["active", info] for info in infos if info["id"] in ids}
        for node, infos in active(app, found, arguments).items()
    }


def request_info(app: Any, task: Any, node: str, is_safe: bool | None) -> dict[str, Any]:
    """Arguments that are not JSON are shown as text, so that inspecting never unpickles."""
    payload = _message.parse(bytes_field(task, "payload"))
    name = payload.get("task", task["code"])
    message = _message.decode(app, payload, name, task.get("original") or task["id"])
    shown = {key: message.headers.get(f"{key}repr") for key in ("args", "kwargs")}
    if not is_safe and "content_type" not in payload:
        shown = {"args": payload.get("args", []), "kwargs": payload.get("kwargs", {})}
    return {
        "id": message.headers["id"],
        "name": name,
        **shown,
        "type": name,
        "hostname": node,
        "time_start": (task.get("started_at_ms") or task["attempts"][-1]["assigned_at_ms"]) / 1000,
        "acknowledged": not getattr(app.tasks.get(name), "acks_late", False),
        "delivery_info": message.delivery_info,
        "worker_pid": None,
    }


def registered(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    if arguments.get("taskinfoitems"):
        raise NotImplementedError("Bessemer lists only the names of tasks. Omit the attributes.")
    profiles = _workers.profiles(found)
    lists = sorted({profile["tasks"] for profile in profiles.values() if profile})
    stored = dict(zip(lists, _workers.read(lists)))
    tasks = {name: profile and stored[profile["tasks"]] for name, profile in profiles.items()}
    # A worker without a profile may have any of the project's tasks.
    others = [code["name"] for code in celery_codes()] if None in tasks.values() else []
    replies = {}
    for node, workers in found.items():
        names = {name for worker in workers for name in tasks[worker["name"]] or others}
        replies[node] = sorted(name for name in names if not name.startswith("celery."))
    return replies


def stats(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    """Omits the keys of Celery's reply that the cluster does not know, such as `rusage`."""
    profiles, replies = _workers.profiles(found), {}
    for node, workers in found.items():
        own = [profiles[worker["name"]] or {} for worker in workers]
        size = sum(worker["slots"] * one.get("threads", 1) for worker, one in zip(workers, own))
        reply = {
            "broker": {"transport": "bessemer"},
            "pool": {"implementation": "bessemer", "max-concurrency": size},
            "prefetch_count": size,
        }
        if own[0]:
            uptime = max(0, round(time.time() - own[0]["started_at"]))
            reply.update(pid=own[0]["pid"], uptime=uptime)
        replies[node] = reply
    return replies


def active_queues(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    known = ["celery", "default", *app.amqp.queues]
    queues = {_names.pool_name(queue): queue for queue in known}
    pools = {node: {pool for one in found[node] for pool in one["pools"]} for node in found}
    return {node: [{"name": queues.get(one, one)} for one in sorted(pools[node])] for node in found}


def revoked(app: Any, found: Workers, arguments: dict[str, Any]) -> dict[str, Any]:
    return {node: {"ok": f"revoked {arguments['task_id']}"} for node in found}


REPLIES: dict[str, Callable[[Any, Workers, dict[str, Any]], dict[str, Any]]] = {
    "ping": lambda _app, found, _arguments: {node: {"ok": "pong"} for node in found},
    # A task waits on a worker for milliseconds at most.
    "reserved": lambda _app, found, _arguments: {node: [] for node in found},
    "active": active,
    "active_queues": active_queues,
    "query_task": query_task,
    "registered": registered,
    "revoke": revoked,
    "stats": stats,
    "terminate": revoked,
}
