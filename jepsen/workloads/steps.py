"""Python functions with durable steps and each kind of wait, on a runner that is often killed.

Each order fails once after its waits, so a retry replays them. Two signals race each other and the
timeout. Outside the cluster, an attempt records each step that it calls and each outcome it gets.

A step's value names the attempt that computed it. Only a current attempt can save a step, so a call
by a later attempt repeats a saved step, even if the response to the save was lost.
"""

import collections
import contextlib
import json
import sys

import testkit
from workloads.machines import FAIR_CPU, SETTLE_S, Machines

CODE, OPEN_MAX, TIMED_OUT = "steps_order", 4, "timed_out"
NAMES = {"charge", "approved", "pause", "ship", "receipt"}
SOURCE = """
import json, os, time
import bessemer

def attempt():
    return [bessemer.current().retry, bessemer.current().attempt]

def record(name, **fields):
    order = bessemer.current().original_id
    with open(os.environ["RECORDS"], "a") as file:
        file.write(json.dumps({"order": order, "name": name, "by": attempt(), **fields}) + "\\n")

def effect(name):
    record(name, key=bessemer.step_key())
    time.sleep(0.2)
    return attempt()

def approval():
    try:
        return bessemer.wait_signal("approved", timeout=1)
    except bessemer.WaitTimeout:
        return "timed_out"

@bessemer.task(retries=100, retry_delay=0.5)
def steps_order():
    record("charge", outcome=bessemer.step("charge", effect, "charge"))
    record("approved", outcome=approval())
    record("pause", outcome=bessemer.sleep("pause", 0.3))
    record("ship", outcome=bessemer.wait_tasks("ship", [steps_parcel.call()]))
    record("receipt", outcome=bessemer.step("receipt", effect, "receipt"))
    if not bessemer.current().is_retry:
        raise RuntimeError("the first try fails")

@bessemer.task(retries=100, retry_delay=0.5)
def steps_parcel():
    return os.urandom(8).hex()
"""
MANIFEST = """name = "steps"
package = {{ language = "python", modules = ["tasks"] }}
defaults = {{ pool = "steps", instance_concurrency = 4, env = {{ RECORDS = "{records}" }} }}
"""


class Steps(Machines):
    name, pool, lives_s = "steps", "steps", (8, 20)

    def set_up(self):
        self.start_machines(1, FAIR_CPU)
        self.records, app = self.dir / "records", self.dir / "app"
        self.records.touch()
        app.mkdir()
        (app / "tasks.py").write_text(SOURCE)
        (app / "bessemer.app.toml").write_text(MANIFEST.format(records=self.records))
        python = {"VIRTUAL_ENV": sys.prefix, "PYTHONPATH": str(testkit.ROOT / "sdk/python/src")}
        testkit.execute(self.lab.binary, "deploy", cwd=app, env=self.env() | python)
        self.signals = {}
        # Every order must complete, so this one guarantees that the checker has a case.
        self.order()

    def clients(self):
        return [self.submit, self.lose]

    def order(self):
        [task] = self.request("POST", "tasks", {"tasks": [{"code": CODE, "payload": "{}"}]})["ids"]
        self.signals[task] = []
        return task

    def submit(self):
        if self.open(CODE) >= OPEN_MAX:
            self.stopping.wait(1)
            return
        task = self.order()
        for value in "first", "second":
            self.stopping.wait(self.chance.uniform(0, 2))
            self.signal(task, value)

    def signal(self, task, value):
        """Keeps the wait's outcome according to the response."""
        body = {"name": "approved", "value": json.dumps(value)}
        response = self.sure("POST", f"{self.project}/tasks/{task}/signals", body)
        if response.status == 200:
            self.signals[task].append(json.loads(response.body["value"]))
        elif response.body["code"] == "WaitTimedOut":
            self.signals[task].append(TIMED_OUT)
        elif response.body["code"] != "TaskEnded":
            raise testkit.Failed(f"the signal to {task}: {response}")

    def outcome(self, task):
        last = self.request("GET", f"tasks/{task}")
        while "again" in last:
            last = self.request("GET", f"tasks/{last['again']}")
        journal = self.request("GET", f"tasks/{last['id']}/steps")["steps"]
        end = {"state": last["state"], "message": last["message"]}
        return {"id": task, **end, "journal": journal, "signals": self.signals[task]}

    def settle(self):
        """The checker reports whatever the wait has not reached."""
        self.restart(0)
        with contextlib.suppress(testkit.Failed):
            testkit.wait_until("no work", SETTLE_S, lambda: not self.open(CODE), 0.5)
        orders = [*map(self.outcome, self.signals)]
        self.note(orders=orders, records=[*map(json.loads, self.records.read_text().splitlines())])
        self.stop_machines()

    @staticmethod
    def check(history):
        """Only orders that ran in several attempts prove anything."""
        violations, cases = [], 0
        for end in history.of(Steps.name):
            records = collections.defaultdict(list)
            for record in end["records"]:
                records[record["order"]].append(record)
            for order in end["orders"]:
                own = records.pop(order["id"], [])
                violations += (f"order {order['id']}: {why}" for why in check_order(order, own))
                cases += len({tuple(record["by"]) for record in own}) > 1
            violations += (f"order {order} ran, but was not submitted" for order in records)
        return violations, cases


def check_order(order, records):
    journal = order["journal"]
    if order["state"] != "complete":
        yield f"it did not complete: {order['state']}, {order['message']}"
    elif {row["name"] for row in journal if row["state"] != "open"} != NAMES:
        yield f"it completed with the journal {journal}"
    for row in journal:
        own = [record for record in records if record["name"] == row["name"]]
        yield from (f"{row['name']} {why}" for why in check_row(row, own, order["signals"]))


def check_row(row, records, signals):
    outcomes = [record["outcome"] for record in records if "outcome" in record]
    if row["kind"] == "signal":
        outcomes += signals
    if row["state"] == "done" and row["kind"] in ("step", "signal"):
        outcomes.append(json.loads(row["value"]))
    elif row["state"] != "done":
        outcomes.append(row["state"])
    if any(outcome != outcomes[0] for outcome in outcomes):
        yield f"has several outcomes: {outcomes}"
    if row["kind"] == "step":
        yield from check_calls(outcomes[0], [record for record in records if "key" in record])


def check_calls(saver, calls):
    attempts = [call["by"] for call in calls]
    if attempts.count(saver) != 1:
        yield f"was called {attempts.count(saver)} times by attempt {saver}, which saved it"
    if later := [attempt for attempt in attempts if attempt > saver]:
        yield f"was saved by attempt {saver}, and repeated by {later}"
    if len({call["key"] for call in calls}) > 1:
        yield f"has several idempotency keys: {calls}"
