"""The checker of the `sdk` workload, on valid histories and on corrupted ones."""

import pytest

from history import History
from workloads.sdk import DISK_FULL, Sdk

REFUSED = {"state": "error", "message": "Unavailable: Connection refused"}


def check(change):
    parent, first, second, callback = (
        {"id": name, "state": "complete", "attempt": 1, "message": ""} for name in "abcd"
    )
    flow = {"parent": parent, "members": [first, second], "callback": callback}
    posts = [["first", 0], ["second", 0], ["callback", 0, [0, 2]]]
    change(flow, posts)
    return Sdk.check(History([{"op": "sdk", "flows": [flow], "posts": posts}]))


def test_a_valid_history():
    assert check(lambda flow, posts: None) == ([], 1)


@pytest.mark.parametrize("excuse", [{"attempt": 5}, {"message": DISK_FULL}])
def test_an_excused_failure_proves_nothing(excuse):
    assert check(lambda flow, posts: flow["callback"].update(state="error", **excuse)) == ([], 0)


@pytest.mark.parametrize(
    ("change", "text"),
    [
        (lambda flow, posts: flow["callback"].update(REFUSED), "Connection refused"),
        (lambda flow, posts: flow["parent"].update(REFUSED), "Connection refused"),
        (lambda flow, posts: flow["parent"].update(state="running", attempt=5), "did not complete"),
        (lambda flow, posts: flow.update(callback=None), "the callback None"),
        (lambda flow, posts: flow["members"].append(flow["parent"]), "has 3 members"),
        (lambda flow, posts: posts.pop(1), "second was posted 0 times"),
        (lambda flow, posts: posts.append(posts[2]), "callback was posted 2 times"),
        (lambda flow, posts: posts[2][2].reverse(), "instead of"),
        (lambda flow, posts: posts.append(["first", 1]), "no task should"),
    ],
)
def test_corrupted_histories(change, text):
    assert text in "\n".join(check(change)[0])
