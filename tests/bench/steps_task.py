"""The handlers of `steps.py`."""

import http.client
import json
import os
import statistics
import threading
import time
import urllib.parse
from typing import Any

import bessemer

SLEEP = json.dumps({"name": "sleep", "kind": "sleep", "timeout_ms": 86_400_000}).encode()
VALUE = "x" * 200
THREAD = threading.local()


def job(sleeps: bool, context: Any) -> None:
    """Sleeps through the API, which fills the cluster with half the requests of the SDK."""
    if not sleeps:
        return
    if not hasattr(THREAD, "connection"):
        address = urllib.parse.urlsplit(os.environ["BESSEMER_URL"]).netloc
        THREAD.connection = http.client.HTTPConnection(address, timeout=60)
    path = f"/v1/projects/{os.environ['BESSEMER_PROJECT']}/tasks/{context.task_id}/waits"
    try:
        THREAD.connection.request("POST", path, SLEEP, {"Authorization": f"Bearer {context.token}"})
        response = json.load(THREAD.connection.getresponse())
    except OSError:
        THREAD.connection.close()
        raise
    if response.get("state") != "open":
        raise RuntimeError(response)


@bessemer.task
def latency(count: int) -> dict[str, float]:
    """The medians of alternating steps and posts of the same value."""
    queue, steps, posts = bessemer.Queue("posts"), [], []
    for number in range(count):
        started = time.monotonic()
        bessemer.step(f"step-{number}", lambda: VALUE)
        saved = time.monotonic()
        queue.post(VALUE)
        posts.append(1000 * (time.monotonic() - saved))
        steps.append(1000 * (saved - started))
    return {"step_ms": statistics.median(steps), "post_ms": statistics.median(posts)}
