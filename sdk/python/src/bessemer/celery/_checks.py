"""Names what an application relies on and `bessemer worker` lacks, before any task runs."""

from __future__ import annotations

import contextlib
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from celery import signals
from celery.app.defaults import DEFAULTS
from celery.bootsteps import ConsumerStep, StepType
from celery.exceptions import ImproperlyConfigured
from celery.utils.imports import symbol_by_name
from kombu.common import Broadcast

from . import _state

FORKING_POOLS = ("prefork", "processes")
TIMER_STEP = "celery.worker.components:Timer"
# These are the only bootsteps of Celery's own that run, by the name of their blueprint.
PROVIDED_STEPS = {"worker": TIMER_STEP, "consumer": "celery.worker.consumer:Connection"}
NO_CONSUMER = "Remove it: Celery's consumer does not run."
NO_EVENTS = "there are no Celery events, and the console shows tasks and workers"
NO_PREFETCH = "only short tasks are prefetched, and never behind a long one"
REFUSED_SETTINGS = {
    "task_protocol": "Remove it to use protocol 2.",
    "worker_agent": NO_CONSUMER,
    "worker_consumer": NO_CONSUMER,
    "worker_timer": NO_CONSUMER,
    "worker_autoscaler": "Remove it, and scale the number of workers by their pool's demand.",
}
NEEDLESS_SETTINGS = {
    "task_send_sent_event": NO_EVENTS,
    "worker_send_task_events": NO_EVENTS,
    "worker_prefetch_multiplier": NO_PREFETCH,
    "worker_eta_task_limit": "delayed tasks wait in the cluster",
    "worker_state_db": "the cluster remembers revoked ids",
    "worker_pool_restarts": "restart the worker instead",
    "worker_proc_alive_timeout": "give --start-timeout-secs instead",
    "worker_soft_shutdown_timeout": "give --drain-secs instead",
    "worker_lost_wait": "a lost process is reported at once",
    "broker_transport_options": "the old broker is not used",
    "broker_use_ssl": "BESSEMER_URL and BESSEMER_CA_FILE select TLS",
    "beat_enable_remote_control": "only workers are inspected",
}
REGISTERED_SETTINGS = (
    *("task_acks_late", "task_annotations", "task_default_rate_limit", "task_time_limit"),
    *("worker_concurrency", "worker_disable_rate_limits"),
    *("worker_max_memory_per_child", "worker_max_tasks_per_child"),
)
UNSENT_SIGNALS = {
    "heartbeat_sent": "For a health check, use `bessemer worker --check`",
    "worker_before_create_process": "Use worker_process_init",
    "task_unknown": "An unknown task waits for a worker, and `bessemer attention` lists it",
}


class Report:
    def __init__(self) -> None:
        self.errors: list[str] = []
        self.warnings: list[str] = []

    @contextlib.contextmanager
    def about(self, subject: str) -> Iterator[None]:
        """Records an exception as an error. Routers and serializers may raise any kind."""
        try:
            yield
        except Exception as error:
            self.errors.append(f"{subject}: {error}")

    def finish(self) -> list[str]:
        """Returns the warnings, or exits with the errors."""
        if self.errors:
            sys.exit("\n".join(self.errors))
        return self.warnings


def require_installed(app: Any) -> None:
    if _state.options(app) is None:
        raise ImproperlyConfigured(
            "The application would send its tasks to the old broker. Call "
            "bessemer.celery.install(app) where it is created, and do not set "
            "BESSEMER_CELERY_DISABLED."
        )


@contextlib.contextmanager
def registration_unchanged(app: Any) -> Iterator[None]:
    """The worker has registered its queues and limits before any startup signal is sent."""
    queues = set(app.amqp.queues.consume_from)
    settings = {name: app.conf[name] for name in REGISTERED_SETTINGS}
    yield
    changes = [
        f"A startup signal's receiver changes {name} too late. Set it in the configuration."
        for name, value in settings.items()
        if app.conf[name] != value
    ]
    if (wanted := set(app.amqp.queues.consume_from)) != queues:
        names = ",".join(sorted(wanted))
        changes.append(f"A startup signal's receiver changes the queues too late. Give -Q {names}.")
    if changes:
        raise ImproperlyConfigured(" ".join(changes))


def pool(app: Any, flags: dict[str, Any]) -> Any:
    return flags["pool"] or app.conf.worker_pool


def is_changed(app: Any, setting: str) -> bool:
    return setting in DEFAULTS and app.conf.get(setting) not in (DEFAULTS[setting], None)


def name_of(thing: Any) -> str:
    # The qualified name of a bootstep already has its module.
    is_named = hasattr(thing, "__qualname__") and not isinstance(thing, StepType)
    return f"{thing.__module__}.{thing.__qualname__}" if is_named else str(thing)


def receivers(*names: str) -> list[Any]:
    """The receivers of these signals, except Celery's own."""
    connected = [one for name in names for _, one in getattr(signals, name).receivers]
    found = [one() if isinstance(one, weakref.ref) else one for one in connected]
    return [one for one in found if one and not name_of(one).startswith("celery.")]


def check(app: Any, flags: dict[str, Any]) -> Report:
    report = Report()
    report.errors += errors(app, flags)
    report.warnings += warnings(app, flags)
    return report


def errors(app: Any, flags: dict[str, Any]) -> Iterator[str]:
    for setting, remedy in REFUSED_SETTINGS.items():
        if is_changed(app, setting):
            yield f"{setting} = {app.conf[setting]!r} is not supported. {remedy}"
    if (kind := pool(app, flags)) not in (*FORKING_POOLS, "solo", "threads"):
        yield (
            f"The pool {name_of(kind)} (-P or worker_pool) is not supported. "
            "Give -P prefork or -P threads, and the number of tasks at once with -c. "
            "Threads do not work with the monkey patching of gevent or eventlet."
        )
    elif kind == "solo" and max(flags["concurrency"] or 1, flags["threads"] or 1) > 1:
        yield "The pool solo runs one task at a time. Remove -c and --threads, or give -P prefork."
    elif kind == "threads" and flags["threads"]:
        yield (
            "In the pool threads, -c is the number of threads. Remove --threads, "
            "or give -P prefork for -c processes with --threads each."
        )
    yield from refused_steps(app, has_parent=flags.get("has_parent", False))
    if not app.amqp.queues.consume_from:
        yield "No queue is left to take tasks from. Change -Q or -X."
    for queue in app.amqp.queues.consume_from.values():
        if isinstance(queue, Broadcast):
            yield (
                f"The broadcast queue {queue.alias} is not supported: a task runs on one worker. "
                "Remove it from task_queues, or select other queues with -Q."
            )
    for name, task in app.tasks.items():
        if task.Strategy != "celery.worker.strategy:default":
            yield f"task {name}: Its own Strategy is not supported. Use a Request class or signals."


def refused_steps(app: Any, *, has_parent: bool) -> Iterator[str]:
    remedy = "Move its work to the signal worker_ready or worker_process_init, or remove it."
    for blueprint, provided in PROVIDED_STEPS.items():
        for step in sorted(app.steps[blueprint], key=name_of):
            subject = f"The {blueprint} bootstep {name_of(step)}"
            if issubclass(symbol_by_name(step), ConsumerStep):
                yield f"{subject} is not supported: there is no broker to consume from. {remedy}"
            elif missing := ", ".join(sorted(missing_steps(step, provided))):
                yield f"{subject} needs {missing}, which does not run. {remedy}"
            elif not has_parent:
                yield (
                    f"{subject} needs a parent process. Add the step where the application is "
                    "created, and use an interpreter that inherits open files."
                )


def missing_steps(step: Any, provided: str) -> set[str]:
    """Celery's own steps that `step` requires, directly or through others, except `provided`."""
    seen, unvisited, missing = {symbol_by_name(provided)}, [step], set()
    while unvisited:
        if (found := symbol_by_name(unvisited.pop())) in seen:
            continue
        seen.add(found)
        if found.__module__.startswith("celery."):
            missing.add(found.name)
        else:
            unvisited += found.requires
    return missing


def warnings(app: Any, flags: dict[str, Any]) -> Iterator[str]:
    for setting, reason in NEEDLESS_SETTINGS.items():
        if is_changed(app, setting):
            yield f"{setting} has no effect: {reason}."
    for signal, remedy in UNSENT_SIGNALS.items():
        if signal == "worker_before_create_process" and flags.get("has_parent"):
            continue
        for name in map(name_of, receivers(signal)):
            yield f"The signal {signal} is not sent, so {name} is not called. {remedy}."
    limited = sorted(name for name, task in app.tasks.items() if task.rate_limit)
    if limited and not app.conf.worker_disable_rate_limits:
        others = f" and {len(limited) - 3} more" if limited[3:] else ""
        yield (
            f"The rate_limit of {', '.join(limited[:3])}{others} counts all workers together, "
            "not each one."
        )
