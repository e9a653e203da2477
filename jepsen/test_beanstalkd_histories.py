"""The checker of the `beanstalkd` workload, on valid and on corrupted histories."""

import pytest

import history as histories
from workloads.beanstalkd import Beanstalkd


def held(action: str, reply: str, at: float) -> dict:
    times = dict(t_inv=at, t_ok=at + 0.1, t_action=at + 0.5, t_reply=at + 0.6)
    return dict(what="held", id="7", body="a", action=action, reply=reply, **times)


VALID = {
    "put": dict(what="put", body="a", reply="INSERTED 7"),
    "unknown put": dict(what="put", body="b", reply=""),
    "release": held("release", "RELEASED", 1),
    "bury": held("bury", "BURIED", 2),
    "kick": dict(what="kicked", count=1),
    "drop": held("drop", "USING beans", 3),
    "closed by the node": held("release", "", 4) | dict(t_action=6, t_reply=6),
    "timed out": held("delete", "NOT_FOUND", 5) | dict(t_action=10, t_reply=11),
    "delete": held("delete", "DELETED", 8),
    "end": dict(what="end", left=0),
}


def check(label: str, fields: dict) -> tuple[list[str], int]:
    lines = VALID | {label: VALID.get(label, {}) | fields}
    history = histories.History([{"op": "beanstalkd", **line} for line in lines.values()])
    return Beanstalkd.check(history)


def test_a_valid_history_passes() -> None:
    assert check("end", {}) == ([], 6)


@pytest.mark.parametrize("label", ["release", "bury", "drop", "delete"])
def test_an_unknown_outcome_is_allowed_and_proves_nothing(label: str) -> None:
    assert check(label, dict(reply="")) == ([], 0)


@pytest.mark.parametrize(
    ("label", "fields", "violation"),
    [
        ("unknown put", dict(reply="INSERTED 8"), "b is lost"),
        ("delete", dict(reply="NOT_FOUND"), "a is lost"),
        ("timed out", dict(reply="DELETED"), "a was deleted 2 times"),
        ("new", held("release", "RELEASED", 12), "a was reserved after its delete"),
        ("new", held("release", "RELEASED", 3.2), "a had two holders"),
        ("delete", held("delete", "DELETED", 7), "a had two holders"),
        ("bury", dict(body="c"), "c was never put"),
        ("put", dict(reply="OUT_OF_MEMORY"), "a was never put"),
        ("bury", dict(id="8"), "a has the ids ['7', '8']"),
        ("end", dict(left=2), "2 jobs are left"),
        ("new", dict(what="unexpected", reply="X", expected="Y"), "X instead of Y"),
    ],
)
def test_a_corrupted_history_is_rejected(label: str, fields: dict, violation: str) -> None:
    assert check(label, fields)[0] == [violation]
