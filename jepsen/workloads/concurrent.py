"""Bursts of tasks in concurrent instances, with a limit per key. Some tasks end their instance.

Outside the cluster, a call holds a file lock for its task and one for its key, and records whether
it got them.
"""

import collections
import contextlib
import json
import time

import testkit
from workloads.handlers import ATTEMPTS_MAX
from workloads.machines import FAIR_CPU, SETTLE_S, Machines

CODE, CONCURRENCY, KEYS, BURST = "concurrent", 4, 6, 8
HANDLER = """
import fcntl, json, os, time

directory, running = os.environ["RECORDS"], set()

def lock(file):
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    except BlockingIOError:
        return False

def handler(event, context):
    task = context.task_id
    with open(f"{directory}/{task}", "w") as own, open(f"{directory}/{event['key']}", "w") as key:
        try:
            running.add(task)
            call = {"task": task, "attempt": context.attempt, "together": len(running)}
            with open(f"{directory}/calls", "a") as calls:
                calls.write(json.dumps({**call, "own": lock(own), "key": lock(key)}) + "\\n")
            time.sleep(0.1 + os.urandom(1)[0] / 1000)
            if event["is_fatal"]:
                os._exit(1)
        finally:
            # The instance outlives a call that the runner interrupts.
            running.discard(task)
    return [task, context.attempt]
"""


def is_fatal(number):
    return number % 40 == 21


class Concurrent(Machines):
    name, pool = "concurrent", "shared"

    def set_up(self):
        (self.dir / "calls").touch()
        (self.dir / "app.py").write_text(HANDLER)
        self.start_machines(1, FAIR_CPU)
        options = f"--instance-concurrency {CONCURRENCY} --key-concurrency 1".split()
        options += ["--handler", "app.handler", "--env", f"RECORDS={self.dir}"]
        self.command("code", "upload", CODE, self.dir / "app.py", *options)
        self.ids = []

    def clients(self):
        return [self.submit, self.lose]

    def task(self, number):
        key = f"key-{number % KEYS}"
        payload = json.dumps({"key": key, "is_fatal": is_fatal(number)})
        return {"code": CODE, "pool": self.pool, "key": key, "payload": payload}

    def submit(self):
        if self.open(CODE) < BURST:
            tasks = [self.task(len(self.ids) + index) for index in range(BURST)]
            self.ids += self.request("POST", "tasks", {"tasks": tasks})["ids"]
        time.sleep(self.chance.uniform(1, 4))

    def settle(self):
        self.restart(0)
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until("no work", SETTLE_S, lambda: not self.open(CODE), 0.5)
        calls = [*map(json.loads, (self.dir / "calls").read_text().splitlines())]
        self.note(tasks=[{"id": task, **self.outcome(task)} for task in self.ids], calls=calls)
        self.stop_machines()

    @staticmethod
    def check(history):
        """Only calls that shared an instance prove anything."""
        violations, cases = [], 0
        for end in history.of(Concurrent.name):
            violations += [*check_calls(end["calls"]), *check_tasks(end["tasks"], end["calls"])]
            cases += sum(call["together"] > 1 for call in end["calls"])
        return violations, cases


def check_calls(calls):
    counts = collections.Counter((call["task"], call["attempt"]) for call in calls)
    yield from (f"attempt {one} was handled {n} times" for one, n in counts.items() if n > 1)
    for call in calls:
        if not call["own"]:
            yield f"two attempts of a task overlapped: {call}"
        if not call["key"]:
            yield f"two tasks of a key overlapped: {call}"
        if call["together"] > CONCURRENCY:
            yield f"an instance exceeded its concurrency: {call}"


def check_tasks(tasks, calls):
    called = {(call["task"], call["attempt"]) for call in calls}
    for number, task in enumerate(tasks):
        last = task["id"], task["attempt"]
        may_fail = is_fatal(number) or task["attempt"] >= ATTEMPTS_MAX or last not in called
        if task["state"] == "complete":
            if is_fatal(number) or task["result"] != list(last):
                yield f"a task has a result that is not its own: {task}"
        elif task["state"] != "error" or not may_fail:
            yield f"a task did not complete: {task}"
