"""Submits groups whose names the SDK derives, and prints the case of each."""

import datetime
import os

from bessemer import Group, function, group


def submit(case: str, calls: Group, key: str | None = None) -> None:
    calls.submit(idempotency_key=key)
    print(case)


work, done = function("work"), function("done")
pair = [work.call(1), work.call(2)]
submit("idempotency key outside a task", group(pair), "key")

os.environ.update(TASK_ID="100", TASK_ATTEMPT="1", PAYLOAD_FILE=os.devnull)
submit("first try", group(pair))
os.environ.update(TASK_ID="200", TASK_ORIGINAL_ID="100")
submit("repeated in another order", group(reversed(pair)))
submit("empty", group([]))
submit("equal calls", group([work.call(), work.call(), done.call()]))
submit("values", group([work.call('é😀"\n', 1.0, 1e21, None, z=True, a={"b": [], "a": 1})]))
submit("pool, label and key", group([work.options(pool="p", label="l", key=7).call(1)]))
submit("other options", group([work.options(priority="high", delay=1, timeout=60).call(1)]))
submit("named member", group([work.options(member="first").call(1), work.call(2)]))
submit("named group", group(pair, name="given"))
submit("callback", group(pair).then(done))
submit("callback with arguments", group(pair).then(done.options(pool="p"), 1, a=2))
submit("callback on success", group(pair).on_success(done, 1))
os.environ.update(TASK_ATTEMPT="2")  # In one attempt, it would be a repeat of "other options".
submit("expiry", group([work.options(expires=60).call(1)]))
typed = function("work", codec="typed")
submit("typed values", group([typed.call({"b": b"\0", "a": datetime.date(2027, 1, 4)})]))
