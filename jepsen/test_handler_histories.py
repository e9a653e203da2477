"""The checker of the `handlers` workload, on a valid history and on corrupted ones."""

import unittest

from history import History
from workloads.handlers import Handlers


def result(task, attempt=1, number=None, done=(), failed=()):
    own = {"task": task, "attempt": attempt, "number": number}
    return {**own, "done": list(done), "batchItemFailures": list(failed)}


def check(change):
    """Task `a` lost an attempt. Message 1 failed in batch `b`, and succeeded in `c`."""
    end = {
        "tasks": [{"id": "a", "state": "complete", "attempt": 2, "result": result("a", 2, 0)}],
        "results": [result("a", 2, 0), result("b", done=[0], failed=[1]), result("c", done=[1])],
        "calls": ["a 1 x", "a 2 y", "b 1 y", "c 1 z"],
        "posted": 2,
        "acked": 2,
        "instances": [],
    }
    change(end)
    return Handlers.check(History([{"op": "handlers", **end}]))


class Checker(unittest.TestCase):
    def test_a_valid_history(self):
        self.assertEqual(check(lambda end: None), ([], 4))

    def test_nothing_is_proved_without_reuse_or_a_partial_failure(self):
        self.assertEqual(check(lambda end: end["calls"].remove("b 1 y")), ([], 0))
        self.assertEqual(check(lambda end: end["results"][1]["batchItemFailures"].pop()), ([], 0))

    def test_corrupted_histories(self):
        for change, text in [
            (lambda end: end["calls"].append("a 2 z"), "handled 2 times"),
            (lambda end: end["results"].append(result("a", 1, 0)), "has 2 results"),
            (lambda end: end["results"].pop(0), "handed over []"),
            (lambda end: end["tasks"][0].update(result=None), "instead of"),
            (lambda end: end["tasks"][0].update(result=result("a", 1, 0)), "instead of"),
            (lambda end: end["tasks"][0].update(result=result("a", 2, 1)), "instead of"),
            (lambda end: end["tasks"][0].update(result=result("b", 2, 0)), "instead of"),
            (lambda end: end["tasks"][0].update(state="error"), "did not complete"),
            (lambda end: end["tasks"][0].update(state="queued", id="d"), "did not complete"),
            (lambda end: end["results"].pop(), "message 1 was acked by 0"),
            (lambda end: end["results"][2]["done"].append(0), "message 0 was acked by 2"),
            (lambda end: end["results"][2]["done"].append(2), "never posted"),
            (lambda end: end.update(acked=3), "3 acks for 2"),
            (lambda end: end["instances"].append("x"), "x outlived"),
        ]:
            with self.subTest(text):
                self.assertIn(text, "\n".join(check(change)[0]))
