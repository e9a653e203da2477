"""The checker of the `steps` workload, on a valid history and on corrupted ones."""

import unittest

from history import History
from workloads.steps import Steps

# The signal came before the first step.
JOURNAL = [
    {"name": "approved", "kind": "signal", "value": '"first"'},
    {"name": "charge", "kind": "step", "value": "[0, 2]"},
    {"name": "pause", "kind": "sleep"},
    {"name": "ship", "kind": "tasks"},
    {"name": "receipt", "kind": "step", "value": "[1, 1]"},
]
# The first attempt was lost before it saved the charge, and the second just after that.
RECORDS = [
    {"name": "charge", "by": [0, 1], "key": "a"},
    {"name": "charge", "by": [0, 2], "key": "a"},
    {"name": "charge", "outcome": [0, 2]},
    {"name": "approved", "outcome": "first"},
    {"name": "pause", "outcome": None},
    {"name": "ship", "outcome": ["parcel"]},
    {"name": "receipt", "key": "b"},
]


def check(*extra, records=RECORDS, order=(), **rows):
    journal = [row | {"state": "done"} | rows.get(row["name"], {}) for row in JOURNAL]
    valid = {"id": "1", "state": "complete", "message": "", "signals": ["first", "first"]}
    orders = [valid | {"journal": journal} | dict(order)]
    records = [{"order": "1", "by": [1, 1]} | record for record in [*records, *extra]]
    return Steps.check(History([{"op": "steps", "orders": orders, "records": records}]))


class Checker(unittest.TestCase):
    def test_an_unsaved_step_may_repeat(self):
        self.assertEqual(check(), ([], 1))

    def test_a_single_attempt_proves_nothing(self):
        records = [{"name": name, "key": name} for name in ("charge", "receipt")]
        self.assertEqual(check(records=records, charge={"value": "[1, 1]"}), ([], 0))

    def test_corrupted_histories(self):
        charge, twice = {"name": "charge", "key": "a"}, "has several outcomes"
        for (violations, _), text in [
            (check(charge | {"by": [0, 3]}), "repeated by [[0, 3]]"),
            (check(charge | {"by": [1, 1]}), "repeated by [[1, 1]]"),
            (check(charge | {"by": [0, 2]}), "called 2 times"),
            (check(charge | {"by": [0, 1], "key": "c"}), "several idempotency keys"),
            (check(charge | {"order": "2"}), "not submitted"),
            (check(receipt={"value": "[1, 2]"}), "called 0 times"),
            (check(charge={"value": "[0, 1]"}), f"charge {twice}"),
            (check({"name": "approved", "outcome": "timed_out"}), f"approved {twice}"),
            (check(approved={"value": '"second"'}), f"approved {twice}"),
            (check(approved={"state": "timed_out"}), f"approved {twice}"),
            (check(order={"signals": ["first", "second"]}), f"approved {twice}"),
            (check(pause={"state": "open"}), f"pause {twice}"),
            (check({"name": "ship", "outcome": ["another"]}), f"ship {twice}"),
            (check(order={"journal": []}), "completed with the journal"),
            (check(order={"state": "delayed"}), "did not complete"),
        ]:
            with self.subTest(text):
                self.assertIn(text, "\n".join(violations))
