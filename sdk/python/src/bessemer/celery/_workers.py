"""The cluster's Celery workers, and the profile that each one stores when it starts.

The cluster lists a worker's name, pools and processes, but not its tasks or threads. The profile
is a reference that holds those. A worker that failed to store it runs without one.
"""

from __future__ import annotations

import hashlib
import json
import math
from collections.abc import Iterable
from typing import Any

from .._request import Request
from .._values import bytes_field
from . import _names, _references, _state

# The cluster allows 64, and the worker adds 9.
NAME_BYTES_MAX = 55

Workers = dict[str, list[Any]]
"""The cluster's workers by node name. Several may have the same one."""


def find(destination: Iterable[str] | None, until: float = math.inf) -> Workers:
    """Returns the workers that run Celery tasks and hold a lease. `until` is monotonic time."""
    wanted = {_names.fit(node, NAME_BYTES_MAX): node for node in destination or ()}
    found: Workers = {}
    for worker in _state.send(Request[Any]("GET", "/workers"), until)["workers"]:
        node = node_of(worker)
        is_selected = node in wanted if wanted else "@" in node
        if is_selected and (worker["slots"] or worker["used"]):
            found.setdefault(wanted.get(node, node), []).append(worker)
    return found


def node_of(worker: Any) -> str:
    """A worker's name is worker/PROJECT/NODE-RANDOM."""
    return str(worker["name"].split("/", 2)[-1].rpartition("-")[0])


def reference_name(kind: str, identity: object) -> str:
    return f"celery-worker-{kind}-{hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:32]}"


def profile_name(node: str, pools: Iterable[str]) -> str:
    """Workers of one machine often have the same node name, so their pools tell them apart."""
    return reference_name("profile", [node, sorted(set(pools))])


def store_profile(node: str, pools: list[str], tasks: list[str], fields: dict[str, Any]) -> None:
    """Workers with the same tasks share one list, because each container has a new node name."""
    tasks_name = reference_name("tasks", tasks)
    _references.put(tasks_name, json.dumps(tasks).encode(), None)
    profile = json.dumps({**fields, "tasks": tasks_name}).encode()
    _references.put(profile_name(node, pools), profile, None)


def profiles(found: Workers) -> dict[str, Any]:
    """Returns each worker's profile by its name. The profile is None if the worker stored none."""
    workers = [worker for node in found for worker in found[node]]
    stored = read([profile_name(node_of(worker), worker["pools"]) for worker in workers])
    return {worker["name"]: profile for worker, profile in zip(workers, stored)}


def read(names: list[str]) -> list[Any]:
    return [json.loads(bytes_field(one, "value") or "null") for one in _references.read(names)]
