"""Data that is still in a socket's send buffer when its attempt ends.

A sender connects, and writes its marker once the router drops its packets. Afterwards the path
returns, and the scenario waits until no socket has anything left to deliver.
"""

import contextlib
import pathlib
import subprocess

import testkit
from egress_lab import echo, faults, network
from egress_lab.site import SPARE, expect, wait

PROJECT = "fenced"
# Pings on other connections until one fails. `then` runs with the connection open.
SENDER = (
    f"nc {network.ECHO} {echo.OTHER_PORT} -e sh -c '"
    f"while nc -w 3 {network.ECHO} {echo.PORT} -e echo {PROJECT} ping $TASK_ID 1; do sleep 1; done;"
    f"echo {PROJECT} marker $TASK_ID 1; echo written >&2; {{then}}'"
)
FIRST_ONLY = '[ "$TASK_ATTEMPT" = 1 ] || exit 0; '
KEEPS_OPEN, CLOSES = SENDER.format(then="sleep 600"), SENDER.format(then="true")
HANDLER = f"""
cd "$TMPDIR"
api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
while wget -qS -O event $api/next 2>headers; do
  id=$(sed -n 's/.*Aws-Request-Id: //p' headers)
  export TASK_ID=${{id%-*}}
  [ ${{id##*-}} != 1 ] || {KEEPS_OPEN}
  wget -q -O /dev/null --post-data null $api/$id/response
done
"""
CODES = {
    "open": [FIRST_ONLY + KEEPS_OPEN],
    "closed": [f"{FIRST_ONLY}{CLOSES}; sleep 600"],
    "reused": [FIRST_ONLY + KEEPS_OPEN, "--reuse"],
    "handler": [HANDLER, "--warm"],
    "cancelled": [KEEPS_OPEN],
    "failed": [f"{CLOSES}; exit 1"],
    "complete": [CLOSES],
}
LOST = ("open", "closed", "reused", "handler")


def is_flushed():
    """Whether no closed socket in the lab has data for the echo server."""
    namespaces = {}
    for path in pathlib.Path("/proc").glob("[0-9]*/ns/net"):
        with contextlib.suppress(OSError):
            namespaces[path.stat().st_ino] = path
    listing = ["ss", "-Htn", "state", "fin-wait-1", "dst", network.ECHO]
    return not any(
        subprocess.run(["nsenter", f"--net={path}", *listing], capture_output=True).stdout
        for path in namespaces.values()
    )


def buffered_data(site, load):
    """Only the marker of the task that succeeded may arrive, from a network that it shares."""

    def seen(kind):
        return [one for one in site.history.sightings if (one.project, one.kind) == (PROJECT, kind)]

    def has_written(task):
        return "written" in (site.call(PROJECT, "GET", f"/tasks/{task}/log") or {}).get("text", "")

    site.add_project(PROJECT, CODES)
    site.assign(PROJECT, SPARE)
    subscriber = {"name": "echo", "url": f"{echo.URL}push/{PROJECT}"}
    push = {"subscribers": [subscriber], "retries": 0, "timeout_ms": 2000}
    site.call(PROJECT, "PUT", "/queues/events", {"push": push})
    tasks = {code: site.submit(PROJECT, code, 1) for code in CODES}
    wait("every sender", lambda: {one.task for one in seen("ping")} == set(tasks.values()))
    # The next push finds this one's connection in the pool.
    load.post(PROJECT)
    wait("a push", lambda: seen("push") and not site.call(PROJECT, "GET", "/queues/events")["size"])
    expect(not seen("marker"), "a sender gave up before the fault")

    with network.dropping("router", f"ip saddr {site.local(1, SPARE)}"):
        load.post(PROJECT)
        wait("every marker", lambda: all(map(has_written, tasks.values())))
        site.call(PROJECT, "POST", f"/tasks/{tasks['cancelled']}/cancel", {})
        ending = [task for code, task in tasks.items() if code not in LOST]
        wait("their ends", lambda: all(site.task(PROJECT, it).get("ended_at_ms") for it in ending))
        with faults.partitioned(site, 1):
            site.wait_state(PROJECT, SPARE, "unheld")
        for code in LOST:
            site.output(PROJECT, tasks[code])

    # Retransmissions are up to two minutes apart.
    testkit.wait_recovered("empty send buffers", 150, is_flushed, 1.0)
    wait("the marker of the task that succeeded", lambda: seen("marker"))
    arrived = [code for code, task in tasks.items() if task in {it.task for it in seen("marker")}]
    arrived += ["push"] * (len(seen("push")) - 1)
    expect(arrived == ["complete"], f"buffered data arrived from {arrived}, not only 'complete'")
    site.release(PROJECT, SPARE)
