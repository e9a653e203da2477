"""Limits per key, rates, memory, unique tasks, retries and task groups.

Members are handlers, on the nodes and on a runner that is killed now and then; unique tasks are
fresh processes. Outside the cluster, each takes a file lock as its permit. The checker also
recomputes every limit from the attempts' times. A payload repeats its task's key and group.
"""

import collections
import contextlib
import itertools
import json
import math
import time
from collections.abc import Callable, Iterator
from typing import Any

import testkit
from history import History
from workloads.machines import SETTLE_S, Machines

Json = dict[str, Any]

MEMBER, UNIQUE, CALLBACK, QUEUE = "member", "debounced", "callback", "rate-limited"
# Rates are per second, with a burst of one.
KEY_LIMIT, RATE, KEY_RATE = 2, 6, 3
TASK_MIB, RUNNER_MIB = 64, 100
RETRY_DELAY_MS, RETRY_DELAY_MS_MAX = 1000, 4000
OPEN_MAX, REFILLED_S = 8, 20
HANDLER = f"""
import fcntl, os, time

def permit(key, task):
    directory = os.environ["RECORDS"]
    for number in range({KEY_LIMIT}):
        file = open(f"{{directory}}/permit-{{key}}-{{number}}", "w")
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return file
        except BlockingIOError:
            file.close()
    return open(f"{{directory}}/excess-{{task}}", "w")

def handler(event, context):
    if "key" in event:
        with permit(event["key"], context.task_id):
            time.sleep(event["seconds"])
        if event["fails"] > os.urandom(1)[0] / 256:
            raise ValueError(event)
    return event
"""
WORKER = """
exec 9> {dir}/unique
flock -n 9 || touch {dir}/excess-$TASK_ID
sleep 0.5
cat "$PAYLOAD_FILE" > "$RESULT_FILE"
"""


class Flow(Machines):
    name, pool = "flow", "small"

    def set_up(self) -> None:
        (self.dir / "app.py").write_text(HANDLER)
        (self.dir / "worker.sh").write_text(WORKER.format(dir=self.dir))
        self.start_machines(1, "--task-memory-total-bytes", str(RUNNER_MIB << 20))
        options = (
            f"--handler app.handler --memory-mib {TASK_MIB} --key-concurrency {KEY_LIMIT}"
            f" --rate {RATE}/s --key-rate {KEY_RATE}/s"
            f" --retries 2 --retries-delay-max-secs {RETRY_DELAY_MS_MAX // 1000}"
        ).split()
        options += ["--env", f"RECORDS={self.dir}"]
        self.command("code", "upload", MEMBER, self.dir / "app.py", *options)
        self.command("code", "upload", UNIQUE, "--command", f"bash {self.dir}/worker.sh")
        self.command("code", "upload", CALLBACK, "--command", "true")
        self.request("PUT", f"queues/{QUEUE}", {"worker": {"code": MEMBER}})
        self.groups: list[Json] = []
        # The task that each update of the unique task was answered with.
        self.updates: list[str] = []

    def clients(self) -> list[Callable[[], None]]:
        return [self.build_group, self.update, self.lose]

    def member(self, group: str, index: int) -> Json:
        """The first member always fails, so that every run has a retry."""
        key, pool = self.chance.choice("aab"), self.chance.choice(["default", self.pool])
        fails = 0.2 if self.groups or index else 1
        payload = {"group": group, "index": index, "key": key, "fails": fails}
        text = json.dumps({**payload, "seconds": self.chance.choice([0, 0.3, 1.2])})
        return {"code": MEMBER, "name": str(index), "key": key, "pool": pool, "payload": text}

    def build_group(self) -> None:
        """Sends each group twice, and cancels some members and groups."""
        if self.open(MEMBER) < OPEN_MAX:
            number = len(self.groups)
            name, limit = f"group-{number}", 1 if number % 6 >= 3 else KEY_LIMIT
            self.request("PATCH", f"codes/{MEMBER}/limits", {"key_concurrency": limit})
            tasks = [self.member(name, index) for index in range(4 - number % 5)]
            body = {"name": name, "then": {"code": CALLBACK}, "tasks": tasks, "seal": True}
            created = self.request("POST", "task-groups", body)
            self.request("POST", "task-groups", body)
            group = {"name": name, "size": len(tasks), "limit": limit, "cancelled": False}
            # Either is refused if it comes too late.
            if number % 5 == 1:
                self.sure("POST", f"{self.project}/tasks/{created['ids'][0]}/cancel", {})
            if number % 7 == 2:
                response = self.sure("POST", f"{self.project}/task-groups/{name}/cancel", {})
                group["cancelled"] = response.status == 200
            self.groups.append({**group, "at_ms": created["group"]["created_at_ms"]})
            self.request("POST", f"queues/{QUEUE}/messages", {"messages": [{"body": "x"}] * 2})
        time.sleep(self.chance.uniform(0.5, 2.0))

    def update(self) -> None:
        task = {"code": UNIQUE, "unique": "one", "replace": True, "delay_ms": 500}
        payload = json.dumps({"update": len(self.updates)})
        body = {"tasks": [{**task, "payload": payload}]}
        self.updates += self.request("POST", "tasks", body)["ids"]
        time.sleep(self.chance.uniform(0, 1.2))

    def tasks(self, code: str) -> Iterator[Json]:
        previous: str | None = ""
        while previous is not None:
            page = self.request("GET", f"tasks?code={code}&per_page=100&previous={previous}")
            previous = page.get("next")
            for listed in page["tasks"]:
                task = self.request("GET", f"tasks/{listed['id']}")
                task["payload"] = json.loads(task["payload"])
                if code == UNIQUE and task["state"] == "complete":
                    task["result"] = self.request("GET", f"tasks/{task['id']}/result")
                yield task

    def settle(self) -> None:
        """The checker reports whatever a wait has not reached."""

        def messages() -> int:
            return self.request("GET", f"queues/{QUEUE}")["size"]

        def keys() -> int:
            return self.request("GET", f"codes/{MEMBER}/keys")["total"]

        def is_idle() -> bool:
            return not messages() and not any(map(self.open, codes))

        codes = (MEMBER, UNIQUE, CALLBACK)
        self.restart(0)
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until("no work", SETTLE_S, is_idle, 0.5)
            testkit.wait_until("no key", REFILLED_S, lambda: not keys(), 0.5)
        for group in self.groups:
            page = self.request("GET", f"task-groups/{group['name']}/members?results=true")
            group["results"] = [json.loads(one.get("result", "null")) for one in page["members"]]
        self.note(
            tasks={task["id"]: task for code in codes for task in self.tasks(code)},
            groups=self.groups,
            updates=self.updates,
            excess=[path.name.removeprefix("excess-") for path in self.dir.glob("excess-*")],
            left={"keys": keys(), "messages": messages()},
        )
        self.stop_machines()

    @staticmethod
    def check(history: History) -> tuple[list[str], int]:
        """A run proves nothing without a retry, a callback and a unique task."""
        violations, cases = [], 0
        for end in history.of(Flow.name):
            tasks = end["tasks"].values()
            violations += [f"task {task} found no free permit" for task in end["excess"]]
            violations += [f"{n} {what} are left" for what, n in end["left"].items() if n]
            unfinished = [f"task {it['id']} never ended" for it in tasks if "ended_at_ms" not in it]
            checks = (check_limits, check_unique, check_backoff, check_groups)
            violations += unfinished or [text for check in checks for text in check(end)]
            if any("again" in task for task in tasks) and of_code(end, CALLBACK) and end["updates"]:
                cases += len(tasks)
        return violations, cases


def of_code(end: Json, code: str) -> list[Json]:
    return [task for task in end["tasks"].values() if task["code"] == code]


def concurrency(attempts: list[Json]) -> Iterator[tuple[int, int]]:
    """The time of each start, and how many attempts were then in progress."""
    starts = [(one["assigned_at_ms"], 1) for one in attempts]
    count = 0
    for at_ms, change in sorted(starts + [(one["ended_at_ms"], -1) for one in attempts]):
        count += change
        if change > 0:
            yield at_ms, count


def check_rate(attempts: list[Json], rate: int, what: str) -> Iterator[str]:
    """Every window allows one start, its share of the rate, and a tolerance of half a start."""
    least = math.inf
    for index, at_ms in enumerate(sorted(one["assigned_at_ms"] for one in attempts)):
        ahead = 1000 * index - rate * at_ms
        if ahead - least > 500:
            yield f"{what} exceeds its rate at {at_ms}"
        least = min(least, ahead)


def check_limits(end: Json) -> Iterator[str]:
    by_key = collections.defaultdict(list)
    for task in of_code(end, MEMBER):
        by_key[task["payload"].get("key")] += task["attempts"]
    attempts = list(itertools.chain(*by_key.values()))
    yield from check_rate(attempts, RATE, "the code package")
    for at_ms, count in concurrency([one for one in attempts if Flow.pool in one["runner"]]):
        if count * TASK_MIB > RUNNER_MIB:
            yield f"the runner's memory is exceeded at {at_ms}"
    # The limit changes at an unknown time between the creations of two groups.
    spans = [
        (range(one["at_ms"] + 1, other["at_ms"]), max(one["limit"], other["limit"]))
        for one, other in itertools.pairwise(end["groups"])
    ]
    for key in filter(None, by_key):
        yield from check_rate(by_key[key], KEY_RATE, f"key {key}")
        for at_ms, count in concurrency(by_key[key]):
            if count > next((limit for span, limit in spans if at_ms in span), KEY_LIMIT):
                yield f"key {key} has {count} tasks at {at_ms}"


def check_unique(end: Json) -> Iterator[str]:
    last = {task: {"update": number} for number, task in enumerate(end["updates"])}
    if set(last) != {task["id"] for task in of_code(end, UNIQUE) if task["attempts"]}:
        yield "the unique tasks that ran are not those that were submitted"
        return
    tasks = [end["tasks"][task] for task in last]
    for task in tasks:
        # A task that failed has no result.
        if task.get("result", task["payload"]) != last[task["id"]]:
            yield f"task {task['id']} lost {last[task['id']]}"
    for earlier, later in itertools.pairwise(tasks):
        if later["created_at_ms"] < earlier["attempts"][0]["assigned_at_ms"]:
            yield f"task {later['id']} duplicates {earlier['id']}"
        if later["attempts"][0]["assigned_at_ms"] < earlier["ended_at_ms"]:
            yield f"task {later['id']} overlaps {earlier['id']}"


def tries(end: Json, task: Json) -> list[Json]:
    return [task, *(tries(end, end["tasks"][task["again"]]) if "again" in task else [])]


def check_backoff(end: Json) -> Iterator[str]:
    for first in (task for task in of_code(end, MEMBER) if "original" not in task):
        for number, (failed, retry) in enumerate(itertools.pairwise(tries(end, first))):
            due_ms = failed["ended_at_ms"] + min(RETRY_DELAY_MS << number, RETRY_DELAY_MS_MAX // 2)
            if any(one["assigned_at_ms"] < due_ms for one in retry["attempts"]):
                yield f"task {retry['id']} started during its backoff"


def check_groups(end: Json) -> Iterator[str]:
    first_tries = collections.defaultdict(list)
    for task in (task for task in end["tasks"].values() if "original" not in task):
        first_tries[task["code"], task["payload"].get("group")].append(task)
    for group in end["groups"]:
        name = group["name"]
        members = sorted(first_tries[MEMBER, name], key=lambda task: task["payload"]["index"])
        callbacks, last = first_tries[CALLBACK, name], [tries(end, task)[-1] for task in members]
        if len(members) != group["size"]:
            yield f"{name} has {len(members)} members"
        if len(callbacks) != (0 if group["cancelled"] else 1):
            yield f"{name} has {len(callbacks)} callbacks"
        due_ms = max((task["ended_at_ms"] for task in last), default=group["at_ms"])
        states = collections.Counter(task["state"] for task in last)
        counts = {"complete": states["complete"], "cancelled": states["cancelled"]}
        counts |= {"total": len(last), "failed": states["error"] + states["timed_out"]}
        for callback in callbacks:
            if callback["created_at_ms"] != due_ms:
                yield f"the callback of {name} was not created at {due_ms}"
            if not counts.items() <= callback["payload"].items():
                yield f"the callback of {name} counts {callback['payload']} instead of {counts}"
            pairs = zip(last, group["results"], strict=False)
            results = [result for task, result in pairs if task["state"] == "complete"]
            if results != [task["payload"] for task in last if task["state"] == "complete"]:
                yield f"{name} has the results {group['results']}"
