"""Projects that connect to the echo server all the time, in every way that Bessemer offers.

| kind | connections |
|---|---|
| `fresh`, `reused` | of short tasks, in warm containers and with `--reuse` |
| `handler`, `batch` | of a warm instance, for a submitted task and for a batch of messages |
| `idle` | of such an instance between its tasks |
| `resident` | of a task that runs until it is stopped |
| `stream` | one that such a task keeps open |
| `dns` | its name lookups, which go through the engine's resolver |
| `push` | deliveries of a push queue |
"""

import math
import threading
import time

import testkit as clusters
from egress_lab import checker, echo, handlers, network
from egress_lab.site import PAIR_1, PAIR_2, SET_1, SET_3, SINGLE, wait

STEADY_KINDS = ("resident", "stream", "dns", "push")
# Containers cost most of the CPU time, so only the projects of the reassignment have both kinds.
SHORT_KINDS = {
    "pair": ("fresh", "reused", "handler"),
    "single": ("fresh", "batch"),
    "shared": ("reused",),
    "plain": ("fresh", "reused", "handler"),
}
# Where each project has a resident task; None is any node. Short tasks go to the first that is up.
RESIDENTS = {"pair": (1, 2), "single": (None,), "shared": (3, 1), "plain": (1, 3)}
RESIDENT_MS_MAX = 900_000
PUSH_PERIOD_S, RESIDENTS_PERIOD_S = 0.3, 2.0

CONNECT = f"nc -w 1 {network.ECHO} {echo.PORT} -e"
SHORT = "for i in 1 2 3 4 5; do {connect} echo {project} {kind} $TASK_ID $TASK_ATTEMPT; done; true"
SHORT_CODES = {
    "fresh": [SHORT],
    "reused": [SHORT, "--reuse"],
    "handler": [handlers.HANDLER, "--warm"],
    "batch": [handlers.HANDLER, "--warm"],
}
# A stream lasts until a line gets no answer.
RESIDENT = """
export line="{project} stream $TASK_ID $TASK_ATTEMPT"
while :; do
  {connect} sh -c 'while echo $line && read -t 2 seen; do usleep 100000; done'
  usleep 200000
done 2>/dev/null &
while :; do
  timeout 2 nslookup -type=a {project}.dns.$TASK_ID.$TASK_ATTEMPT.test
  usleep 700000
done >/dev/null 2>&1 &
while :; do
  {connect} echo {project} resident $TASK_ID $TASK_ATTEMPT
  usleep 150000
done 2>/dev/null
"""
# Runs its payload.
SCRIPT = {"script": ['sh "$PAYLOAD_FILE"']}
# Prints the target and the server's answer, if it can connect.
PROBE = """nc -w 2 {host} {port} -e sh -c 'echo probe; read -t 1 a; echo "{name}=$a" >&2' &\n"""


def submit_script(site, project, script, node=None):
    return site.submit(project, "script", node, payload=script)


def submit_probe(site, project, node, targets):
    """Submits a task that connects to all `targets`, which maps names to (host, port)."""
    lines = (PROBE.format(name=name, host=at[0], port=at[1]) for name, at in targets.items())
    return submit_script(site, project, "".join(lines) + "wait", node)


def reached(site, project, task):
    """The targets that a probe could connect to, each with the source that its server saw."""
    lines = site.output(project, task).splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line)


class Load:
    """Submits short tasks after each fault, and also every `tasks_period_s`."""

    def __init__(self, site, tasks_period_s):
        self.site, self.tasks_period_s = site, tasks_period_s
        self.residents = {}
        self.stopping = threading.Event()
        self.threads = []
        self.failure = None

    def set_up(self):
        site = self.site
        site.each(self.add_project, RESIDENTS)
        site.each(
            lambda command: command(),
            [
                lambda: site.assign("pair", PAIR_1, PAIR_2),
                lambda: site.assign("single", SINGLE),
                lambda: site.use_set("shared", "partners", SET_1, SET_3),
            ],
        )

    def add_project(self, project):
        words = {"connect": CONNECT, "project": project}
        codes = {"resident": [RESIDENT.format(**words)]}
        for kind in SHORT_KINDS[project]:
            command, *options = SHORT_CODES[kind]
            codes[kind] = [command.format(kind=kind, **words), *options]
        self.site.add_project(project, codes | SCRIPT)
        if "batch" in codes:
            worker = {"code": "batch", "batch": handlers.BATCH}
            self.site.call(project, "PUT", handlers.QUEUE, {"worker": worker})
        subscriber = {"name": "echo", "url": f"{echo.URL}push/{project}"}
        push = {"subscribers": [subscriber], "retries": 0, "timeout_ms": 1000}
        self.site.call(project, "PUT", "/queues/events", {"push": push})

    def start(self):
        for project in RESIDENTS:
            self.keep_residents(project)
        for period_s, action in (
            (PUSH_PERIOD_S, self.post),
            (RESIDENTS_PERIOD_S, self.keep_residents),
            (self.tasks_period_s, self.submit_all_short),
        ):
            thread = threading.Thread(target=self.repeat, args=(period_s, action), daemon=True)
            self.threads.append(thread)
            thread.start()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        for (project, _), task in self.residents.items():
            if not self.site.task(project, task).get("ended_at_ms"):
                self.site.call(project, "POST", f"/tasks/{task}/cancel", {})
        handlers.retire(self.site)

    def repeat(self, period_s, action):
        try:
            while not self.stopping.wait(period_s):
                for project in RESIDENTS:
                    action(project)
        except clusters.Failed as failure:
            self.failure = failure

    def post(self, project):
        self.site.call(project, "POST", "/queues/events/messages", {"messages": [{"body": "x"}]})

    def submit_all_short(self, project):
        for kind in SHORT_KINDS[project]:
            self.submit_short(project, kind)

    def submit_short(self, project, kind):
        """Returns the task, or None for a batch."""
        if kind == "batch":
            return handlers.post_batch(self.site, project)
        node = next(node for node in RESIDENTS[project] if node not in self.site.down)
        return self.site.submit(project, kind, node)

    def keep_residents(self, project):
        """A task that was lost too often has failed, and needs a successor."""
        for node in RESIDENTS[project]:
            task = self.residents.get((project, node))
            if task is None or self.site.task(project, task).get("ended_at_ms"):
                task = self.site.submit(project, "resident", node, timeout_ms=RESIDENT_MS_MAX)
                self.residents[project, node] = task

    def recover(self, fault, without=()):
        """Waits until every project has connected in every way, and from each of its addresses
        that is not in `without`. Returns early if there is a wrong source."""
        site, history = self.site, self.site.history
        expected = [(project, "idle") for project in handlers.KINDS]
        for project in RESIDENTS:
            expected += [(project, kind) for kind in STEADY_KINDS + SHORT_KINDS[project]]
            expected += [(project, one) for one in site.granted(project) if one not in without]
        recovery = checker.Recovery(fault, time.time(), math.inf, tuple(expected))
        submitted = {}

        def is_over():
            if self.failure:
                raise self.failure
            missing = checker.missing(history.sightings, recovery)
            # The fault may have stopped the instance, and only a task starts another.
            wanted = {(of, handlers.KINDS[of] if what == "idle" else what) for of, what in missing}
            for project, kind in (one for one in wanted if one[1] in SHORT_KINDS[one[0]]):
                task = submitted.get((project, kind))
                if task is None or site.task(project, task).get("ended_at_ms"):
                    submitted[project, kind] = self.submit_short(project, kind)
            return not missing or checker.wrong_sources(history)

        try:
            wait(f"progress after {fault}", is_over, 0.25)
        finally:
            history.recoveries.append(recovery._replace(until=time.time()))


def note_attempts(site):
    """Adds to the history what the API reports of each task that has connected."""
    tasks = {(seen.project, seen.task) for seen in site.history.sightings if seen.has_task}
    reported = site.each(lambda one: site.task(*one), tasks)
    for (project, _), found in zip(tasks, reported, strict=True):
        handlers.note_result(site, project, found)
        for attempt in found["attempts"]:
            record = checker.Attempt(
                attempt["assigned_at_ms"] / 1000, attempt.get("egress_address")
            )
            site.history.attempts[found["id"], attempt["number"]] = record
