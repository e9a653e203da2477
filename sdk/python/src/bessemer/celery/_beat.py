"""Converts `beat_schedule` to schedules of the cluster, and refuses what would run differently."""

from __future__ import annotations

import hashlib
import itertools
import re
from datetime import timedelta
from typing import Any

from celery import schedules
from celery.beat import BeatLazyFunc
from kombu import serialization
from kombu.utils.functional import maybe_list

from .._options import check_way_in, given_options
from . import _checks, _internals, _message, _names, _options

REMEDY = "Change it, or run `celery beat` instead of --beat."
NAME_LENGTH_MAX = 64
INTERVAL_SECONDS_MIN = 10
# The cluster counts a run as missed when it is this late.
DEADLINE_SECONDS_MAX = 30
CLEANUP = "celery.backend_cleanup"
STANDARD_SCHEDULERS = ("celery.beat.PersistentScheduler", "celery.beat.Scheduler")
ENTRY_KEYS = {"task", "schedule", "args", "kwargs", "options", "relative"}
# Those that a task may also have as attributes.
TASK_OPTIONS = (
    *("queue", "exchange", "routing_key", "priority", "expires"),
    *("serializer", "time_limit", "soft_time_limit", "ignore_result"),
)
# They concern only the way to a broker.
TRANSPORT_OPTIONS = ("compression", "delivery_mode", "retry", "retry_policy")
OPTIONS = {
    *TASK_OPTIONS,
    *TRANSPORT_OPTIONS,
    "countdown",
    "headers",
    "shadow",
    "link",
    "link_error",
}


def unsupported(what: str) -> ValueError:
    return ValueError(f"{what} is not supported. {REMEDY}")


def slug(text: str, forbidden: str, length_max: int) -> str:
    """A text that had to change ends with its digest, so that names stay distinct."""
    safe = re.sub(forbidden, "-", text)
    if safe == text and len(text) <= length_max:
        return text
    return f"{safe[: length_max - 9]}-{hashlib.sha256(text.encode()).hexdigest()[:8]}"


def prefix(app: Any) -> str:
    """No application's prefix starts with another's."""
    return f"beat.{slug(app.main or 'app', r'[^A-Za-z0-9_-]+', 20)}."


def manifests(app: Any, report: _checks.Report) -> dict[str, Any]:
    """A part of a manifest for each entry, by the place that its errors name."""
    if _checks.name_of(app.conf.beat_scheduler).replace(":", ".") not in STANDARD_SCHEDULERS:
        report.errors.append(str(unsupported(f"beat_scheduler = {app.conf.beat_scheduler!r}")))
    if (deadline := app.conf.beat_cron_starting_deadline or 0) > DEADLINE_SECONDS_MAX:
        what = f"beat_cron_starting_deadline = {deadline!r}, above {DEADLINE_SECONDS_MAX} seconds,"
        report.errors.append(str(unsupported(what)))
    for receiver in beat_only_receivers():
        report.errors.append(str(unsupported(f"The beat_init receiver {receiver}")))
    entries = dict(app.conf.beat_schedule)
    if app.conf.result_expires and not app.backend.supports_autoexpire:
        daily = {"schedule": schedules.crontab(0, 4), "options": {"expires": 12 * 3600}}
        entries.setdefault(CLEANUP, {"task": CLEANUP, **daily})
    found, start = {}, prefix(app)
    for key, entry in entries.items():
        with report.about(place := f"beat_schedule[{key!r}]"):
            if wrong := (entry.keys() - ENTRY_KEYS) | ({"task", "schedule"} - entry.keys()):
                raise ValueError(f"Unknown or missing keys: {', '.join(sorted(wrong))}.")
            name = start + slug(str(key), r"[^A-Za-z0-9._-]+", NAME_LENGTH_MAX - len(start))
            found[place] = {"schedules": {name: {**timetable(app, entry), **call(app, entry)}}}
    return found


def beat_only_receivers() -> list[str]:
    """They may add entries or send tasks. One that also initializes a worker is still called."""
    starts = "celeryd_init", "celeryd_after_setup", "worker_init", "worker_process_init"
    called = _checks.receivers(*starts, "worker_ready")
    own = _checks.receivers("beat_init", "beat_embedded_init")
    return sorted({_checks.name_of(one) for one in own if one not in called})


def has_own_apply_async(task: Any) -> bool:
    """Tracing libraries patch Celery's own class, and do not count."""
    classes = [one for one in type(task).__mro__ if not one.__module__.startswith("celery.")]
    return any("apply_async" in vars(one) for one in (task, *classes))


def timetable(app: Any, entry: dict[str, Any]) -> dict[str, Any]:
    when = entry["schedule"]
    if isinstance(when, (int, float, timedelta)):
        when = schedules.maybe_schedule(when, entry.get("relative", False), app)
    if type(when) not in (schedules.schedule, schedules.crontab):
        raise unsupported(f"A schedule of the type {_checks.name_of(type(when))}")
    if when.nowfun:
        raise unsupported("nowfun")
    if type(when) is schedules.crontab:
        when.app = app
        catch_up = "one" if app.conf.beat_cron_starting_deadline is None else "never"
        return {"cron": cron(when), "time_zone": zone_name(when.tz), "catch_up": catch_up}
    if when.relative:
        raise unsupported("An interval with relative=True")
    if when.seconds < INTERVAL_SECONDS_MIN:
        raise unsupported(f"An interval under {INTERVAL_SECONDS_MIN} seconds")
    return {"every": duration(when.seconds, "schedule")}


def zone_name(zone: Any) -> str:
    if name := getattr(zone, "key", None) or getattr(zone, "zone", None):
        return str(name)
    if str(zone) == "UTC":
        return "UTC"
    raise ValueError('The time zone has no name. Set timezone to one such as "Europe/Berlin".')


def cron(when: Any) -> str:
    """Uses Celery's expansion of each field, because its steps and ranges differ from cron's."""
    day, weekday = field(when.day_of_month, 31), field(when.day_of_week, 7)
    # In Celery both must match, which `+` selects. In cron, either does.
    both = "" if "*" in (day, weekday) else "+"
    time = f"{field(when.minute, 60)} {field(when.hour, 24)}"
    return f"{time} {day} {field(when.month_of_year, 12)} {both}{weekday}"


def field(values: set[int], size: int) -> str:
    if len(values) == size:
        return "*"
    groups = itertools.groupby(enumerate(sorted(values)), lambda pair: pair[1] - pair[0])
    runs = [[value for _, value in group] for _, group in groups]
    return ",".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)


def duration(seconds: Any, option: str) -> str:
    if not isinstance(seconds, (int, float)):
        raise unsupported(f"{option} as a {type(seconds).__name__} instead of seconds")
    return f"{round(seconds * 1000)}ms"


def call(app: Any, entry: dict[str, Any]) -> dict[str, Any]:
    """Routes and serializes the entry's task, without the side effects of sending it."""
    name, task = entry["task"], app.tasks.get(entry["task"])
    if task and has_own_apply_async(_internals.unwrap(task)):
        raise unsupported("A task with its own apply_async")
    args, kwargs = list(entry.get("args") or ()), dict(entry.get("kwargs") or {})
    if any(isinstance(value, BeatLazyFunc) for value in [*args, *kwargs.values()]):
        raise unsupported("BeatLazyFunc")
    options = {option: getattr(task, option, None) for option in TASK_OPTIONS}
    options.update(entry.get("options") or {})
    options = {option: value for option, value in options.items() if value is not None}
    own = _options.resolve(task, options.pop("bessemer", {}), args, kwargs)
    check_way_in("Schedule", own)
    if unknown := options.keys() - OPTIONS:
        raise unsupported(f"The option {min(unknown)}")
    if check_arguments := task and task.typing and _internals.argument_checker(task):
        check_arguments(*args, **kwargs)
    options = app.amqp.router.route(options, name, args, kwargs, task)
    queue = queue_name(app, options)
    fields = {
        "overlap": "skip" if own.get("unique") and not own.get("replace") else "allow",
        **manifest_options(own),
        "code": _names.code_name(app, name),
        "payload": payload(app, args, kwargs, options, queue),
        "pool": _names.pool_name(queue),
        "priority": _names.priority(app, options.get("priority")),
    }
    for key, option in ("delay", "countdown"), ("expires", "expires"), ("timeout", "time_limit"):
        if options.get(option):
            fields[key] = duration(options[option], option)
    return fields


def manifest_options(fields: dict[str, Any]) -> dict[str, Any]:
    """Fields of NewTask, with the keys and values of the manifest."""
    return {
        name: duration(value, name) if f"{name}_ms" in fields else value
        for name, value in given_options(fields).items()
    }


def queue_name(app: Any, route: dict[str, Any]) -> str:
    queue = route.get("queue") or app.amqp.default_queue
    exchange, key = route.get("exchange"), route.get("routing_key")
    kind = route.get("exchange_type") or getattr(queue.exchange, "type", "direct")
    if kind == "direct" and not (exchange and key):
        return str(queue.name)
    exchange = exchange or queue.exchange
    with app.connection_for_write() as connection:
        names: list[str] = connection.default_channel.bound_queues(
            getattr(exchange, "name", exchange), key or queue.routing_key
        )
    if len(names) > 1:
        raise unsupported("A route to several queues")
    return names[0]


def payload(app: Any, args: Any, kwargs: Any, options: dict[str, Any], queue: str) -> str:
    links = {"callbacks": options.get("link"), "errbacks": options.get("link_error")}
    canvas = {**_message.CANVAS, **{key: maybe_list(value) for key, value in links.items()}}
    serializer = options.get("serializer") or app.conf.task_serializer
    content_type, encoding, body = serialization.dumps((args, kwargs, canvas), serializer)
    headers: dict[str, Any] = {
        option: options[option] for option in ("shadow", "ignore_result") if option in options
    }
    if any(limits := [options.get("time_limit"), options.get("soft_time_limit")]):
        headers["timelimit"] = limits
    fields = _message.body_fields(body, content_type, encoding)
    fields["headers"] = {**headers, **options.get("headers", {}), "celery_beat_task": True}
    fields["delivery"] = {"exchange": "", "routing_key": queue}
    if "priority" in options:
        fields["properties"] = {"priority": options["priority"]}
    return _message.dumps(fields)
