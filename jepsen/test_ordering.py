"""The checkers of the `fifo` and `priorities` workloads, on valid and on corrupted histories."""

import copy
import unittest

import history as histories
import sqs_client
import workloads

TOP = (1 << 32) - 1


def received(group, numbers, name, t_inv):
    messages = [{"number": n, "id": f"m{group}-{n}", "handle": f"{name}{n}"} for n in numbers]
    return dict(what="received", group=group, messages=messages, t_inv=t_inv, t_ok=t_inv + 0.1)


def finished(what, handle, t_inv):
    return dict(what=what, handle=handle, status=200, t_inv=t_inv, t_ok=t_inv + 0.1)


def reserved(queue, ids, t_inv):
    return dict(what="reserved", queue=queue, ids=list(ids), t_inv=t_inv, t_ok=t_inv + 0.1)


FIFO = {
    "sending": dict(what="sending", group=0, numbers=[0, 1, 2, 3]),
    **{f"sent {n}": dict(what="sent", group=0, number=n, id=f"m0-{n}") for n in range(4)},
    "a": received(0, [0, 1, 2], "a", 1.0),
    "delete 0": finished("deleted", "a0", 1.2),
    "repeat": dict(what="sent", group=0, number=0, id="m0-0"),
    "release 1": finished("released", "a1", 1.4),
    # The released head returns at once, while its first holder still has message 2.
    "b": received(0, [1], "b", 1.6),
    # Both time out. A delete with a superseded handle answers 200 and removes nothing.
    "c": received(0, [1, 2], "c", 5.0),
    "late delete": finished("deleted", "b1", 5.2),
    "d": received(0, [1, 2], "d", 9.0),
    "delete 1": finished("deleted", "d1", 9.2),
    "delete 2": finished("deleted", "d2", 9.4),
    "e": received(0, [3], "e", 9.6),
    "delete 3": finished("deleted", "e3", 9.8),
    "end": dict(what="end", left=0),
}

LIVE, STORED = "ranked-live", "ranked-stored"
PRIORITIES = {
    "post": dict(what="posted", queue=LIVE, ranks={"a": [7, 0], "b": [7, 1], "c": [9, 2]}, t_ok=1),
    "first": reserved(LIVE, "a", 2.0),
    # It is posted during the second reserve, which need not see it.
    "urgent": dict(what="posted", queue=LIVE, ranks={"d": [0, 3]}, t_ok=3.05),
    "second": reserved(LIVE, "b", 3.0),
    "third": reserved(LIVE, "dac", 6.0),
    "acks": dict(what="acked", queue=LIVE, ids=list("abcd")),
    "end": dict(what="end", queue=LIVE, left=0),
    "store": dict(what="posted", queue=STORED, ranks={"x": [TOP, 0], "y": [1024, 1]}, t_ok=1),
    "drain": reserved(STORED, "yx", 9.0),
    "drained": dict(what="acked", queue=STORED, ids=list("xy")),
    "stored end": dict(what="end", queue=STORED, left=0),
}


def check(name, lines, changes):
    """`changes` replace fields of the named lines, add lines, or remove those set to `None`."""
    lines = copy.deepcopy(lines)
    for label, fields in changes.items():
        lines[label] = None if fields is None else lines.get(label, {}) | fields
    history = histories.History([{"op": name, **line} for line in lines.values() if line])
    return workloads.kinds()[name].check(history)


class Checkers(unittest.TestCase):
    def assert_found(self, name, lines, cases):
        for words, changes in cases:
            with self.subTest(words=words, changes=changes):
                violations, _ = check(name, lines, changes)
                self.assertTrue(any(words in one for one in violations), violations)

    def test_valid_histories_pass(self):
        self.assertEqual(check("fifo", FIFO, {}), ([], 5))
        self.assertEqual(check("priorities", PRIORITIES, {}), ([], 4))

    def test_a_younger_group_may_pass_a_returned_one(self):
        younger = {
            "other group": dict(what="sending", group=1, numbers=[0]),
            "passes": received(1, [0], "x", 8.5),
        }
        self.assertEqual(check("fifo", FIFO, younger), ([], 6))

    def test_a_history_without_a_repeat_or_an_end_proves_nothing(self):
        self.assertEqual(check("fifo", FIFO, {"repeat": None}), ([], 0))
        self.assertEqual(check("fifo", FIFO, {"end": None}), ([], 0))
        self.assertEqual(check("priorities", PRIORITIES, {"stored end": None}), ([], 0))

    def test_corrupted_fifo_histories_are_rejected(self):
        cases = [
            ("(0, 0) was stored as", {"repeat": {"id": "other"}}),
            ("different messages have the id m0-0", {"sent 1": {"id": "m0-0"}}),
            ("(0, 3) was received, but never sent", {"sending": {"numbers": [0, 1, 2]}}),
            ("one receive has [2, 1]", {"c": received(0, [2, 1], "c", 5.0)}),
            ("one receive has [1, 3]", {"c": received(0, [1, 3], "c", 5.0)}),
            ("(0, 3) was received before", {"e": {"t_inv": 9.2, "t_ok": 9.3}}),
            ("two holders", {"release 1": None}),
            ("two holders", {"b": received(0, [1, 2], "b", 1.6)}),
            ("two holders", {"other": received(0, [3], "f", 5.05)}),
            ("(0, 3) was received again", {"again": received(0, [3], "f", 20.0)}),
            ("(0, 3) was sent and is lost", {"e": None, "delete 3": None}),
            ("2 messages are left", {"end": {"left": 2}}),
            ("refused: a send", {"refusal": {"what": "refused", "why": "a send"}}),
        ]
        self.assert_found("fifo", FIFO, cases)

    def test_corrupted_priority_histories_are_rejected(self):
        cases = [
            ("[7, 1] was delivered while [7, 0] waited", {"first": {"ids": ["b"]}}),
            ("[7, 1] was delivered while [0, 3] waited", {"urgent": {"t_ok": 2.5}}),
            ("one response has", {"drain": {"ids": ["x", "y"]}}),
            ("z was never posted", {"drain": {"ids": ["y", "x", "z"]}}),
            ("d was acknowledged 0 times", {"acks": {"ids": list("abc")}}),
            ("a was acknowledged 2 times", {"acks": {"ids": list("aabcd")}}),
            ("1 messages are left", {"end": {"left": 1}}),
        ]
        self.assert_found("priorities", PRIORITIES, cases)

    def test_a_lost_reserve_may_hold_the_message_that_is_passed_over(self):
        lost = dict(what="lost", queue=LIVE, t_inv=1.1, t_ok=1.2)
        changes = {"first": {"ids": ["b"]}, "lost": lost}
        self.assertEqual(check("priorities", PRIORITIES, changes)[0], [])

    def test_the_client_signs_as_specified(self):
        headers = {"host": "localhost", "x-amz-date": "20260101T000000Z"}
        self.assertEqual(
            sqs_client.signature("secret", headers, b"{}"),
            "62bdc8e0edd019e40eea3446a98d9e1737f37928d71872b68f76fafbd0bd64a0",
        )
