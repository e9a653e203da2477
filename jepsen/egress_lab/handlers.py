"""The warm part of the load: a handler in BusyBox's shell, and what remains of it at the end."""

import contextlib
import pathlib

import testkit
from egress_lab.site import wait

# Each of these projects has one warm code package, which is named after its kind of connection.
KINDS = {"pair": "handler", "plain": "handler", "single": "batch"}
BATCH = 3
QUEUE = "/queues/batches"
# Returns its request id. A background process connects while the instance has no task.
HANDLER = """
cd "$TMPDIR"
api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
while :; do
  usleep 300000
  [ -e busy ] || {connect} echo {project} idle none 0
done 2>/dev/null &
while wget -qS -O event $api/next 2>headers; do
  touch busy
  id=$(sed -n 's/.*Aws-Request-Id: //p' headers)
  for i in 1 2 3; do {connect} echo {project} {kind} ${{id%-*}} ${{id##*-}}; done
  wget -q -O /dev/null --post-data '{{"id": "'$id'"}}' $api/$id/response
  rm busy
done
"""


def post_batch(site, project):
    """Does nothing while the last batch is unfinished."""
    if not site.call(project, "GET", QUEUE)["size"]:
        site.call(project, "POST", f"{QUEUE}/messages", {"messages": [{"body": "x"}] * BATCH})


def instance_processes():
    """Their ids. The lab has its own PID namespace."""
    found = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if b"AWS_LAMBDA_RUNTIME_API=" in (process / "environ").read_bytes():
                found.append(process.name)
    return found


def retire(site):
    """Finishes the batches, pauses the code packages, and notes the acks and what still runs."""
    if not instance_processes():
        raise testkit.Failed("no instance is visible, so one that is left would be missed")
    for project, kind in KINDS.items():
        if kind == "batch":
            note_acks(site, project)
        site.call(project, "POST", f"/codes/{kind}/pause", {})
    with contextlib.suppress(testkit.NotRecovered):
        wait("no instance", lambda: not instance_processes())
    site.history.leftovers = instance_processes()


def note_acks(site, project):
    wait("the last batch", lambda: not site.call(project, "GET", QUEUE)["size"])
    activity = site.call(project, "GET", QUEUE)["activity"]
    site.history.acks[project] = (activity["posted"], activity["acked"])


def note_result(site, project, task):
    """`task` is as the API reports it."""
    if task["code"] == KINDS.get(project) and task["state"] == "complete":
        result = site.call(project, "GET", f"/tasks/{task['id']}/result")
        site.history.results[task["id"], task["attempts"][-1]["number"]] = result
