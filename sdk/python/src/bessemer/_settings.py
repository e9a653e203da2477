# Generated from crates/deploy/src/keys.rs by sdk/generate. Do not edit.
# fmt: off
"""The settings of `task`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, TypedDict

from ._limits import Limit
from ._values import Duration


class Settings(TypedDict, total=False):
    """The settings of a function, which a worker or `bessemer deploy` applies."""

    name: str
    """The function's name in the project, where it must be unique. Default: its Python name."""
    codec: Literal["json", "typed"]
    """With "typed", datetime, date, UUID, Decimal, bytes and registered types are allowed."""
    retry_on: type[BaseException] | tuple[type[BaseException], ...]
    """Only these exceptions, and Retry, use the function's retries. Default: all."""
    soft_timeout: Duration
    """Raises SoftTimeout inside the function after this time. It must be below timeout."""
    retries: int
    """Retries of a failed task. From 0 to 100. Default: only Retry causes a retry."""
    retry_delay: Duration
    """Delay before a retry. Seconds, a timedelta, or text such as "30s". Without
    retry_delay_max, it is fixed. Default: backoff from 1 second to 10 minutes."""
    retry_delay_max: Duration
    """The retry delay doubles up to this maximum. Seconds, a timedelta, or text such as "30s".
    Default: 10 minutes, unless retry_delay is set."""
    timeout: Duration
    """Maximum run time of a task. Seconds, a timedelta, or text such as "30s". Default: the
    project's maximum, which is initially 24 hours."""
    priority: Literal["low", "medium", "high"]
    """Priority of tasks that specify none. Default: low."""
    pool: str
    """Runner pool of the tasks. Default: the pool `default`."""
    memory_mib: int
    """Memory per task, in MiB. From 16 to 67,108,864. Default: the limit of the pool or runner."""
    warm_min: int
    """Instances that each runner keeps ready. From 0 to 100. Default: 0."""
    cpus: float
    """CPU cores per task, such as 2 or 0.5. Default: it shares the runner's cores."""
    disk_mib: int
    """Disk per task, in MiB. From 1 to 67,108,864. Default: the limit of the pool or runner."""
    shm_mib: int
    """Size of a container's /dev/shm, in MiB. From 1 to 67,108,864. Default: 64."""
    volumes: list[str]
    """Volumes of the runner to mount, such as "media:/data" or "models:/models:ro". Default:
    none."""
    devices: list[str]
    """Devices that each task has to itself, such as "gpu=1". Default: none."""
    max_concurrency: int
    """Tasks that run at once. At least 1. They are counted across the cluster. Default:
    unlimited."""
    key_concurrency: int
    """Tasks with the same key that run at once. At least 1. Default: unlimited."""
    rate: str
    """Maximum rate of task starts, such as "100/s". Default: unlimited."""
    burst: int
    """Tasks that may start at once under the rate. At least 1. Default: the starts of a tenth of
    a second."""
    key_rate: str
    """Maximum rate of starts for tasks with the same key. Default: unlimited."""
    key_burst: int
    """Tasks that may start at once under key_rate. At least 1. Default: the starts of a tenth of
    a second."""
    limit: str | Limit | Sequence[str | Limit]
    """Up to 4 shared limits that apply beside the function's own. Give a Limit or its name, or a
    list of them. Default: none."""
    max_unfinished: int
    """Unfinished tasks at which submits are refused. At least 1. Default: only the project's
    quota applies."""
    keep_successes: Duration
    """How long completed and cancelled jobs are kept. Seconds, a timedelta, or text such as
    "30s". Default: 7 days."""
    keep_failures: Duration
    """How long jobs that failed or timed out are kept. Seconds, a timedelta, or text such as
    "30s". Default: 90 days."""
    instance_concurrency: int
    """Tasks that one instance runs at once, in one slot and without isolation. From 1 to 1,000.
    Default: 1, or a worker's --threads."""
    batch: int
    """Tasks with the same key that one call gets as a list. From 1 to 1,000. The function
    returns one result for each. Default: one call for each task."""
    batch_wait: Duration
    """How long the oldest task waits for its batch to fill. Seconds, a timedelta, or text such
    as "30s". Default: 1 second."""
    secrets: list[str]
    """Secrets that tasks get as environment variables. Give their names. They add to the
    manifest's."""
    allow: list[str]
    """Permissions of the tasks' tokens, such as "post:results". They add to those that the
    application has."""
    aliases: list[str]
    """Former names of the function, whose jobs it still runs. Give up to 8. Default: none."""
    on_abort: str
    """Function that is notified of tasks that end without a result. Give its name. It gets
    timeouts, crashes, losses, cancellations and expiries."""
    at_most_once: bool
    """A task that is lost after its start fails, and does not run again. Default: it runs again."""
    disconnect_grace: Duration
    """How long a task keeps running while its worker cannot reach the cluster. Seconds, a
    timedelta, or text such as "30s". A dead worker's task reruns that much later. Default:
    the time that the task has run, from 1 to 10 minutes."""
    revision: Literal["latest", "pinned"]
    """With pinned, a task runs the revision that was the newest when it was submitted. Default:
    latest, the newest when it starts."""


# The kind of each value, or the words that it may be.
SETTING_KINDS: dict[str, str | list[str]] = {
    "name": "text",
    "retries": "count",
    "retry_delay": "duration",
    "retry_delay_max": "duration",
    "timeout": "duration",
    "priority": ["low", "medium", "high"],
    "pool": "text",
    "memory_mib": "count",
    "warm_min": "count",
    "cpus": "number",
    "disk_mib": "count",
    "shm_mib": "count",
    "volumes": "list",
    "devices": "list",
    "max_concurrency": "count",
    "key_concurrency": "count",
    "rate": "rate",
    "burst": "count",
    "key_rate": "rate",
    "key_burst": "count",
    "limit": "text",
    "max_unfinished": "count",
    "keep_successes": "duration",
    "keep_failures": "duration",
    "instance_concurrency": "count",
    "batch": "count",
    "batch_wait": "duration",
    "secrets": "list",
    "allow": "list",
    "aliases": "list",
    "on_abort": "text",
    "at_most_once": "flag",
    "disconnect_grace": "duration",
    "revision": ["latest", "pinned"],
}
# The fields of PutCode that are not named as their settings.
RENAMED = {
    "max_concurrency": "concurrency_max",
    "revision": "revision_policy",
}
# The fields of its `limits`.
LIMITS = {
    "key_concurrency": "key_concurrency",
    "rate": "rate",
    "burst": "burst",
    "key_rate": "key_rate",
    "key_burst": "key_burst",
    "limit": "limit",
    "max_unfinished": "unfinished_max",
    "keep_successes_ms": "keep_successes_ms",
    "keep_failures_ms": "keep_failures_ms",
}
