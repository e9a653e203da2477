"""The checker of the `flow` workload, on a valid history and on corrupted ones."""

import unittest
from collections.abc import Callable

from history import History
from workloads.flow import CALLBACK, MEMBER, UNIQUE, Flow, Json

Change = Callable[[Json], object]


def task(code: str, payload: Json, created: int, started: int, ended: int, **more: object) -> Json:
    attempts = [{"runner": "node-1", "assigned_at_ms": started, "ended_at_ms": ended}]
    times = {"created_at_ms": created, "ended_at_ms": ended, "attempts": attempts}
    return {"code": code, "payload": payload, "state": "complete", **times, **more}


def check(*changes: Change) -> tuple[list[str], int]:
    """`a` and `b` are members, and `c` retries `a`. `v` succeeds the unique task `u`."""
    first, second = ({"group": "g", "index": index, "key": "k"} for index in range(2))
    counts = {"group": "g", "total": 2, "complete": 2, "failed": 0, "cancelled": 0}
    tasks = {
        "a": task(MEMBER, first, 0, 0, 500, state="error", again="c"),
        "b": task(MEMBER, second, 0, 400, 900),
        "c": task(MEMBER, first, 500, 1500, 1600, original="a"),
        "message": task(MEMBER, {}, 1000, 1000, 1100),
        "callback": task(CALLBACK, counts, 1600, 1600, 1700),
        "u": task(UNIQUE, {"update": 1}, 0, 100, 300, result={"update": 1}),
        "v": task(UNIQUE, {"update": 2}, 200, 300, 400, result={"update": 2}),
    }
    group = {"size": 2, "limit": 2, "cancelled": False, "results": [first, second]}
    cancelled = {"size": 0, "limit": 1, "cancelled": True, "results": []}
    end = {
        "tasks": {name: {"id": name, **one} for name, one in tasks.items()},
        "groups": [{"name": "g", "at_ms": 0, **group}, {"name": "h", "at_ms": 2000, **cancelled}],
        "updates": ["u", "u", "v"],
        "excess": [],
        "left": {"keys": 0},
    }
    for change in changes:
        change(end)
    return Flow.check(History([{"op": "flow", **end}]))


def edit(name: str, **fields: object) -> Change:
    return lambda end: end["tasks"][name].update(fields)


def attempt(name: str, **fields: object) -> Change:
    return lambda end: end["tasks"][name]["attempts"][0].update(fields)


def copy(name: str) -> Change:
    return lambda end: end["tasks"].update(copy={**end["tasks"][name], "id": "copy"})


class Checker(unittest.TestCase):
    def test_a_valid_history(self) -> None:
        self.assertEqual(check(), ([], 7))

    def test_nothing_is_proved_without_work(self) -> None:
        self.assertEqual(check(lambda end: end.update(tasks={}, groups=[], updates=[])), ([], 0))

    def test_corrupted_histories(self) -> None:
        for text, *changes in [
            ("no free permit", lambda end: end["excess"].append("a")),
            ("1 keys are left", lambda end: end["left"].update(keys=1)),
            ("never ended", lambda end: end["tasks"]["b"].pop("ended_at_ms")),
            ("key k has 3 tasks", copy("b")),
            ("key k has 2 tasks", lambda end: end["groups"][0].update(limit=1)),
            ("key k exceeds its rate", attempt("b", assigned_at_ms=160)),
            ("package exceeds its rate", attempt("message", assigned_at_ms=480)),
            ("memory", attempt("a", runner="small-0"), attempt("b", runner="small-0")),
            ("not those that were submitted", copy("u")),
            ("not those that were submitted", edit("v", attempts=[])),
            ("u lost", edit("u", result={"update": 0})),
            ("v duplicates", edit("v", created_at_ms=99)),
            ("v overlaps", attempt("v", assigned_at_ms=299)),
            ("backoff", attempt("c", assigned_at_ms=1499)),
            ("3 members", copy("b")),
            ("2 callbacks", copy("callback")),
            ("0 callbacks", lambda end: end["tasks"].pop("callback")),
            ("1 callbacks", lambda end: end["groups"][0].update(cancelled=True)),
            ("not created at 1600", edit("callback", created_at_ms=900)),
            ("counts", edit("c", state="error")),
            ("has the results", lambda end: end["groups"][0]["results"].reverse()),
        ]:
            with self.subTest(text):
                self.assertIn(text, "\n".join(check(*changes)[0]))
