"""The placement of tasks that share a slot: queue workers, counters, and yielding the slot."""

import pytest

from test_shared_instances import SHARED, SharedTest
from testkit import wait_until

WAITER = """
import os, time

def handler(event, context):
    while not os.path.exists(event["Records"][0]["body"]):
        time.sleep(0.02)
"""


@pytest.mark.slow
class Placement(SharedTest):
    config = {"runner_slots": 1}

    def usage(self):
        return self.ok(self.call("GET", self.v1))["usage"]

    def test_messages_share_a_slot(self):
        self.upload(*SHARED, source=WAITER)
        self.ok(self.call("PUT", f"{self.v1}/queues/q", {"worker": {"code": "app"}}))
        messages = {"messages": [{"body": str(self.work / "go")}] * 6}
        self.ok(self.call("POST", f"{self.v1}/queues/q/messages", messages))
        wait_until("the slot is full", 60, lambda: self.usage()["running_tasks"] == 4)
        self.assertEqual(self.usage()["slots_used"], 1)
        self.assertEqual(self.cli("pool", "demand", "default", status=0).stdout.strip(), "2")
        self.release()
        wait_until("all are acked", 60, lambda: self.usage()["messages"] == 0)

    @pytest.mark.nightly("long-workers")
    def test_a_slot_drains_for_a_higher_priority(self):
        self.upload(*SHARED)
        self.upload(name="urgent")
        first, done = self.hold(), self.work / "done"
        self.submit(f"os.mkdir('{done}')", code="urgent", priority="medium")
        later = self.submit(f"os.path.exists('{done}')")
        self.assertFalse(self.result(self.submit(f"os.path.exists('{done}')", priority="high")))
        self.release()
        self.assertTrue(self.result(later))
        self.assertEqual(self.attempts(first, later), [1, 1])
