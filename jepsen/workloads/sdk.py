"""Functions of both SDKs that call the API from dedicated runners, which are killed now and then.

A parent posts, and submits a group whose callback posts the members' results. None has retries. The
SDKs retry a task's request for four minutes, so no outage may fail a task.
"""

import collections
import contextlib
import json
import shutil
import sys

import testkit
from workloads.handlers import ATTEMPTS_MAX
from workloads.machines import FAIR_CPU, SETTLE_S, Machines

QUEUE, OPEN_MAX = "sdk-posts", 3
PYTHON = """
import time
import bessemer

def post(*body):
    key = f"{bessemer.current().original_id}-{body[0]}"
    bessemer.Queue("sdk-posts").post(body, idempotency_key=key)

@bessemer.task
def python_parent(number):
    post("first", number)
    time.sleep(number % 3)
    bessemer.current().progress(50)
    post("second", number)
    calls = [python_member.call(number), python_member.call(number + 1)]
    return bessemer.group(calls).then(python_callback, number).submit().name

@bessemer.task
def python_member(number):
    return 2 * number

@bessemer.task
def python_callback(results, number):
    post("callback", number, [one if isinstance(one, int) else None for one in results])
"""
NODE = """
import { setTimeout } from "node:timers/promises";
import { Queue, current, group, task } from "bessemer";

const post = (...body) =>
  new Queue("sdk-posts").post(body, { idempotencyKey: `${current().originalId}-${body[0]}` });

export const parent = task("node_parent", async (number) => {
  await post("first", number);
  await setTimeout(1000 * (number % 3));
  await current().progress(50);
  await post("second", number);
  const calls = [member.prepare(number), member.prepare(number + 1)];
  return (await group(calls).callback(callback, number).submit()).name;
});
export const member = task("node_member", (number) => 2 * number);
export const callback = task("node_callback", (results, number) =>
  post("callback", number, results.map((one) => (one instanceof Error ? null : one))));
"""
MANIFEST = """name = "sdk-{language}"
package = {{ language = "{language}", modules = ["{module}"] }}
defaults = {{ pool = "sdk", allow = ["post:sdk-posts"] }}
"""
APPLICATIONS = {"python": ("tasks.py", PYTHON), "node": ("tasks.mjs", NODE)}
CODES = [f"{one}_{role}" for role in ("parent", "member", "callback") for one in APPLICATIONS]
# A full disk refuses writes while runners keep their leases.
DISK_FULL = "disk is nearly full"


class Sdk(Machines):
    # Long enough for warm instances to outlive the node that they started with.
    name, pool, lives_s = "sdk", "sdk", (15, 40)

    @classmethod
    def lacking(cls):
        return [] if shutil.which("node") else ["node"]

    def env(self):
        python = {"VIRTUAL_ENV": sys.prefix, "PYTHONPATH": str(testkit.ROOT / "sdk/python/src")}
        return {**super().env(), **python}

    def set_up(self):
        self.start_machines(2, FAIR_CPU)
        self.request("PUT", f"queues/{QUEUE}", {})
        shutil.copytree(testkit.ROOT / "sdk/node", self.dir / "node/node_modules/bessemer")
        for language, (file, source) in APPLICATIONS.items():
            directory = self.dir / language
            directory.mkdir(exist_ok=True)
            (directory / file).write_text(source)
            manifest = MANIFEST.format(language=language, module=file.removesuffix(".py"))
            (directory / "bessemer.app.toml").write_text(manifest)
            testkit.execute(self.lab.binary, "deploy", cwd=directory, env=self.env())
        self.ids = []

    def clients(self):
        return [self.submit, self.lose]

    def submit(self):
        code = CODES[len(self.ids) % len(APPLICATIONS)]
        if self.open(code) < OPEN_MAX:
            task = {"code": code, "payload": json.dumps({"args": [len(self.ids)]})}
            self.ids += self.request("POST", "tasks", {"tasks": [task]})["ids"]
        self.stopping.wait(self.chance.uniform(0.5, 1.5))

    def outcome(self, task):
        found = self.request("GET", f"tasks/{task}")
        attempt = max((one["number"] for one in found.get("attempts", [])), default=0)
        return {"attempt": attempt, **{key: found[key] for key in ("id", "state", "message")}}

    def flow(self, parent):
        flow = {"parent": self.outcome(parent), "members": [], "callback": None}
        if flow["parent"]["state"] == "complete":
            group = "task-groups/" + self.request("GET", f"tasks/{parent}/result")
            members = self.request("GET", f"{group}/members")["members"]
            flow["members"] = [self.outcome(member["task"]) for member in members]
            callback = self.request("GET", group).get("callback", {}).get("task")
            flow["callback"] = callback and self.outcome(callback)
        return flow

    def settle(self):
        """The checker reports whatever the wait has not reached."""
        self.restart(0)
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until("no work", SETTLE_S, lambda: not any(map(self.open, CODES)), 0.5)
        flows = [self.flow(parent) for parent in self.ids]
        posts, reserve = [], {"count": 100, "timeout_ms": 3_600_000}
        while found := self.request("POST", f"queues/{QUEUE}/reservations", reserve)["messages"]:
            posts += [json.loads(message["body"]) for message in found]
        self.note(flows=flows, posts=posts)
        self.stop_machines()

    @staticmethod
    def check(history):
        """A run proves nothing without a completed callback."""
        violations, cases = [], 0
        for end in history.of(Sdk.name):
            posts = collections.defaultdict(list)
            for step, number, *rest in end["posts"]:
                posts[step, number].append(rest)
            for number, flow in enumerate(end["flows"]):
                violations += (f"flow {number}: {why}" for why in check_flow(number, flow, posts))
                cases += is_complete(flow["callback"])
            violations += (f"no task should have posted {post}" for post in posts)
        return violations, cases


def is_complete(task):
    return bool(task) and task["state"] == "complete"


def check_flow(number, flow, posts):
    """Removes the flow's own entries from `posts`."""
    parent, members, callback = flow["parent"], flow["members"], flow["callback"]
    for task in filter(None, [parent, *members, callback]):
        is_excused = task["attempt"] >= ATTEMPTS_MAX or DISK_FULL in task["message"]
        if not is_complete(task) and not (task["state"] == "error" and is_excused):
            yield f"a task did not complete: {task}"
    if is_complete(parent) and (len(members) != 2 or not callback):
        yield f"its group has {len(members)} members and the callback {callback}"
    results = [2 * (number + at) if is_complete(one) else None for at, one in enumerate(members)]
    steps = [("first", parent, []), ("second", parent, []), ("callback", callback, [results])]
    for step, task, expected in steps:
        found = posts.pop((step, number), [])
        if len(found) > 1 or (is_complete(task) and not found):
            yield f"{step} was posted {len(found)} times"
        elif is_complete(task) and found != [expected]:
            yield f"{step} posted {found[0]} instead of {expected}"
