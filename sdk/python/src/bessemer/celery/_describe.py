"""A Celery application's tasks, queues and settings, as `bessemer worker` registers them."""

from __future__ import annotations

import inspect
import os
import time
from fractions import Fraction
from typing import Any, cast

from celery.utils.time import rate

from .._errors import Error
from .._options import code_settings
from .._settings import Settings
from . import _beat, _checks, _names, _options, _state, _workers

ABORTED = "celery.aborted"
HANDLER = "bessemer.celery._entry.handle"
# As on a broker, a task may send, read and revoke any other.
PERMISSIONS = ["invoke:*", "read:*", "reference:*"]
OPTIONS = (
    *("max_concurrency", "key_concurrency", "rate", "burst", "key_rate", "key_burst"),
    *("secrets", "allow", "instance_concurrency", "disconnect_grace"),
    *("limit", "max_unfinished", "keep_successes", "keep_failures"),
)


def describe(app: Any, flags: dict[str, Any], hostname: str) -> dict[str, Any]:
    """Exits with a list of everything that is not supported."""
    report = _checks.check(app, flags)
    if _state.stays_in_process(app):
        report.errors.append(
            "The broker memory:// keeps tasks in the process that sends them, so this worker "
            "would get none. Remove that broker_url."
        )
    aborted = {"allow": PERMISSIONS, "retries": 3, "retry_delay_ms": 1000, "priority": "high"}
    functions = [function(app, ABORTED, describe, aborted)]
    for name, task in sorted(app.tasks.items()):
        with report.about(f"task {name}"):
            functions.append(function(app, name, task.run, settings(app, task)))
    worker: dict[str, Any] = {
        "name": _names.fit(hostname, _workers.NAME_BYTES_MAX),
        "pools": [_names.pool_name(queue) for queue in app.amqp.queues.consume_from],
        "manifests": {},
    }
    with report.about("settings"):
        worker["processes"] = concurrency(app, flags)
        if _checks.pool(app, flags) == "threads":
            worker.update(processes=1, threads=worker["processes"] or os.cpu_count())
        worker["tasks_per_process_max"] = count(app, "worker_max_tasks_per_child")
        worker["resident_kib_max"] = count(app, "worker_max_memory_per_child")
    if ms := flags["run_time_ms_max"]:
        # Celery has no time limit by default.
        worker["manifests"]["quota run_time_ms_max"] = {"defaults": {"timeout": f"{ms}ms"}}
    if flags["beat"]:
        worker["beat_prefix"] = _beat.prefix(app)
        worker["manifests"].update(_beat.manifests(app, report))
    warnings = report.finish()
    try:
        store_profile(app, flags, worker)
    except Error as error:
        warnings.append(f"inspect().registered() and stats() lack this worker's details: {error}")
    return {"functions": functions, "worker": worker, "warnings": warnings}


def store_profile(app: Any, flags: dict[str, Any], worker: dict[str, Any]) -> None:
    fields = {
        "pid": flags["pid"],
        "started_at": time.time(),
        "threads": flags["threads"] or worker.get("threads") or 1,
    }
    pools = flags["pools"] or worker["pools"]
    _workers.store_profile(worker["name"], pools, sorted(app.tasks), fields)


def count(app: Any, setting: str) -> int | None:
    value = app.conf[setting] or 0
    if not str(value).removesuffix(".0").isdecimal():
        raise ValueError(f"{setting} must be a whole number, not {value!r}.")
    return int(float(value)) or None


def concurrency(app: Any, flags: dict[str, Any]) -> int | None:
    if flags["concurrency"]:
        return int(flags["concurrency"])
    if _checks.pool(app, flags) == "solo":
        return 1
    return None if app.conf.worker_concurrency == "auto" else count(app, "worker_concurrency")


def function(app: Any, name: str, source: Any, fields: dict[str, Any]) -> dict[str, Any]:
    code = getattr(inspect.unwrap(source), "__code__", None)
    return {
        "name": _names.code_name(app, name),
        "handler": HANDLER,
        "file": os.path.relpath(os.path.realpath(code.co_filename)) if code else name,
        "line": code.co_firstlineno if code else 1,
        "settings": fields,
    }


def settings(app: Any, task: Any) -> dict[str, Any]:
    given = getattr(task, "bessemer", None) or {}
    if not isinstance(given, dict):
        raise TypeError(f"The option bessemer must be a dict, not {given!r}.")
    known = [*OPTIONS, *_options.CALL_OPTIONS]
    if unknown := [name for name in given if name not in known]:
        raise ValueError(f"bessemer has no option {unknown[0]!r}. Use {', '.join(known)}.")
    own = {name: given[name] for name in OPTIONS if name in given}
    if "rate" not in own and not app.conf.worker_disable_rate_limits:
        own["rate"] = cluster_rate(task.rate_limit)
    fields = code_settings(cast(Settings, own))
    if seconds := task.time_limit or app.conf.task_time_limit:
        fields["timeout_ms"] = max(1000, round(float(seconds) * 1000))
    installed = _state.options(app)
    return {
        **fields,
        "allow": [*PERMISSIONS, *fields.get("allow", ())],
        "priority": _names.priority(app, task.priority),
        "at_most_once": not (task.acks_late or (installed and installed.rerun_lost)),
        "on_abort": _names.code_name(app, ABORTED),
    }


def cluster_rate(limit: Any) -> str | None:
    """Celery's `rate_limit` with whole numbers: "1.5/m" is "3/2m"."""
    try:
        if not rate(limit):
            return None
    except (KeyError, ValueError):
        raise ValueError(f'rate_limit must be a rate such as "100/m", not {limit!r}.') from None
    number, _, unit = str(limit).partition("/")
    starts = Fraction(number).limit_denominator(86_400)
    return f"{starts.numerator}/{starts.denominator}{unit or 's'}"
