"""Warm handlers and message batches, on the nodes and on a runner that is killed now and then.

Each result names its task, attempt and messages, and `on_success` collects it in a queue. Outside
the cluster, an instance records its calls and holds a file lock for as long as it lives.
"""

import collections
import contextlib
import fcntl
import json
import time

import testkit
from workloads.machines import SETTLE_S, Machines

CODE, QUEUE, RESULTS = "handler", "batches", "handler-results"
OPEN_MAX, BACKLOG_MAX, BATCH = 8, 40, 5
# A task that was lost this often has failed.
ATTEMPTS_MAX = 5
STOPPED_S = 60
HANDLER = """
import fcntl, os, time

directory, instance = os.environ["RECORDS"], os.urandom(6).hex()
alive = open(f"{directory}/instance-{instance}", "w")
fcntl.flock(alive, fcntl.LOCK_EX)

def handler(event, context):
    with open(f"{directory}/calls", "a") as calls:
        calls.write(f"{context.task_id} {context.attempt} {instance}\\n")
    time.sleep(os.urandom(1)[0] / 1000)
    done, failed = [], []
    for record in event.get("Records", []):
        number = int(record["body"])
        is_first = record["attributes"]["ApproximateReceiveCount"] == "1"
        if is_first and number % 60 == 29:
            raise ValueError(number)
        if is_first and number % 60 == 59:
            os._exit(1)
        if is_first and number % 7 == 3:
            failed.append({"itemIdentifier": record["messageId"]})
        else:
            done.append(number)
    own = {"task": context.task_id, "attempt": context.attempt, "number": event.get("number")}
    return {**own, "done": done, "batchItemFailures": failed}
"""


class Handlers(Machines):
    name, pool = "handlers", "warm"

    def set_up(self):
        (self.dir / "calls").touch()
        (self.dir / "app.py").write_text(HANDLER)
        self.start_machines(1)
        self.request("PUT", f"queues/{RESULTS}", {})
        options = f"--handler app.handler --warm-min 1 --on-success queue:{RESULTS}".split()
        options += ["--env", f"RECORDS={self.dir}"]
        self.command("code", "upload", CODE, self.dir / "app.py", *options)
        self.request("PUT", f"queues/{QUEUE}", {"worker": {"code": CODE, "batch": BATCH}})
        self.ids, self.posted = [], 0

    def clients(self):
        return [self.submit, self.post, self.replace, self.lose]

    def submit(self):
        if self.open(CODE) < OPEN_MAX:
            pool = self.chance.choice(["default", self.pool])
            task = {"code": CODE, "pool": pool, "payload": json.dumps({"number": len(self.ids)})}
            self.ids += self.request("POST", "tasks", {"tasks": [task]})["ids"]
        time.sleep(self.chance.uniform(0.2, 0.8))

    def post(self):
        if self.queue()["size"] < BACKLOG_MAX:
            count = self.chance.randint(2, BATCH + 2)
            messages = [{"body": str(self.posted + index)} for index in range(count)]
            self.request("POST", f"queues/{QUEUE}/messages", {"messages": messages})
            self.posted += count
        time.sleep(self.chance.uniform(0.5, 2.0))

    def replace(self):
        """A rollback creates a revision, which replaces all instances."""
        if not self.stopping.wait(self.chance.uniform(10, 25)):
            revision = self.request("GET", f"codes/{CODE}")["revision"]
            self.request("POST", f"codes/{CODE}/rollback", {"revision": revision})

    def queue(self):
        return self.request("GET", f"queues/{QUEUE}")

    def instances(self):
        alive = []
        for path in self.dir.glob("instance-*"):
            with open(path) as file:
                try:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    alive.append(path.name)
        return alive

    def settle(self):
        """The checker reports whatever a wait has not reached."""
        self.restart(0)
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until(
                "no work", SETTLE_S, lambda: not (self.queue()["size"] or self.open(CODE)), 0.5
            )
        tasks = [{"id": task, **self.outcome(task)} for task in self.ids]
        self.request("DELETE", f"codes/{CODE}")
        results, reserve = [], {"count": 100, "timeout_ms": 3_600_000}
        while found := self.request("POST", f"queues/{RESULTS}/reservations", reserve)["messages"]:
            results += [json.loads(message["body"]) for message in found]
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until("no instance", STOPPED_S, lambda: not self.instances())
        self.note(
            tasks=tasks,
            results=results,
            posted=self.posted,
            acked=self.queue()["activity"]["acked"],
            calls=(self.dir / "calls").read_text().splitlines(),
            instances=self.instances(),
        )
        self.stop_machines()

    @staticmethod
    def check(history):
        """A run proves nothing without a reused instance and a partly failed batch."""
        violations, cases = [], 0
        for end in history.of(Handlers.name):
            calls = [line.split() for line in end["calls"]]
            violations += [*check_tasks(end, calls), *check_messages(end)]
            violations += [f"{name} outlived its code package" for name in end["instances"]]
            is_reused = len({instance for *_, instance in calls}) < len(calls)
            is_partial = any(one["done"] and one["batchItemFailures"] for one in end["results"])
            cases += len(calls) if is_reused and is_partial else 0
        return violations, cases


def check_tasks(end, calls):
    for (task, attempt), count in collections.Counter(tuple(call[:2]) for call in calls).items():
        if count > 1:
            yield f"attempt {attempt} of task {task} was handled {count} times"
    results = collections.defaultdict(list)
    for result in end["results"]:
        results[result["task"]].append(result)
    yield from (f"task {task} has {len(it)} results" for task, it in results.items() if len(it) > 1)
    called = {task for task, *_ in calls}
    for number, task in enumerate(end["tasks"]):
        name, result = task["id"], task["result"]
        if task["state"] == "complete":
            own = {"task": name, "attempt": task["attempt"], "number": number}
            if not result or not own.items() <= result.items():
                yield f"task {name} has the result {result} instead of {own}"
        # A failing disk can keep an instance from starting.
        elif task["state"] != "error" or (name in called and task["attempt"] < ATTEMPTS_MAX):
            yield f"task {name} did not complete: {task}"
        if results[name][:1] != ([result] if result else []):
            yield f"task {name} stored {result}, but handed over {results[name]}"


def check_messages(end):
    done = collections.Counter(number for result in end["results"] for number in result["done"])
    for number in sorted({*range(end["posted"]), *done}):
        if number >= end["posted"]:
            yield f"message {number} was never posted"
        elif done[number] != 1:
            yield f"message {number} was acked by {done[number]} tasks"
    if end["acked"] != end["posted"]:
        yield f"the queue counts {end['acked']} acks for {end['posted']} messages"
