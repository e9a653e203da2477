"""The checker of the `concurrent` workload, on a valid history and on corrupted ones."""

import unittest

from history import History
from workloads.concurrent import Concurrent


def check(task=(), call=()):
    """The task lost its first attempt with a shared instance."""
    first = {"task": "a", "attempt": 1, "together": 4, "own": True, "key": True}
    calls = [first | dict(call), first | {"attempt": 2, "together": 1}]
    tasks = [{"id": "a", "state": "complete", "attempt": 2, "result": ["a", 2]} | dict(task)]
    return Concurrent.check(History([{"op": "concurrent", "tasks": tasks, "calls": calls}]))


class Checker(unittest.TestCase):
    def test_a_valid_history_proves_something_only_if_an_instance_was_shared(self):
        self.assertEqual(check(), ([], 1))
        self.assertEqual(check(call={"together": 1}), ([], 0))

    def test_corrupted_histories(self):
        for change, text in [
            ({"call": {"attempt": 2}}, "handled 2 times"),
            ({"call": {"own": False}}, "attempts of a task overlapped"),
            ({"call": {"key": False}}, "tasks of a key overlapped"),
            ({"call": {"together": 5}}, "exceeded its concurrency"),
            ({"task": {"result": ["b", 2]}}, "not its own"),
            ({"task": {"state": "error"}}, "did not complete"),
            ({"task": {"state": "waiting", "attempt": 5}}, "did not complete"),
        ]:
            with self.subTest(text):
                self.assertIn(text, "\n".join(check(**change)[0]))
