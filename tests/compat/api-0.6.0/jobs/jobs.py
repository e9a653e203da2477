"""Jobs for the Python SDK. Each result names the SDK that computed it.

As a program, it sends jobs to the pools in its arguments, and prints their results as JSON.
"""

import contextvars
import datetime
import json
import os
import pathlib
import sys
import uuid

import bessemer

# The test names each SDK's directory after its release.
SDK = pathlib.Path(bessemer.__file__).parents[1].name
DAY = datetime.date(2027, 1, 4)
SUBMITTER = contextvars.ContextVar("submitter")


@bessemer.hooks.on_start
def start() -> None:
    os.environ["STARTED"] = "yes"


@bessemer.hooks.around_submit
def send_header(info: bessemer.hooks.SubmitInfo):
    info.headers["sdk"] = SDK
    yield


@bessemer.hooks.around_call
def read_header(info: bessemer.hooks.CallInfo):
    SUBMITTER.set(info.headers.get("sdk"))
    yield


@bessemer.task
def double(number: int) -> list:
    return [2 * number, SDK]


@bessemer.task
def hooked() -> list:
    return [os.environ.get("STARTED"), SUBMITTER.get(), SDK]


@bessemer.task(codec="typed")
def next_day(day: datetime.date) -> datetime.date:
    return day + datetime.timedelta(days=1)


@bessemer.task(retries=1, retry_delay=0)
def flaky() -> list:
    if not bessemer.current().retry:
        raise OSError("the first try fails")
    return [bessemer.current().retry, SDK]


@bessemer.task
def broken() -> None:
    raise bessemer.PermanentError("broken")


@bessemer.task
def collect(results: list) -> list:
    return [results, SDK]


@bessemer.task(allow=["invoke:pool:*"])
def parent(pool: str) -> list:
    saved = bessemer.step("saved", lambda: SDK)
    children = bessemer.wait_tasks("children", [double.options(pool=pool).call(1)])
    return [saved, children]


@bessemer.task
def speak() -> None:
    bessemer.current().emit(SDK)


@bessemer.task(batch=2, batch_wait="1m")
def batched(numbers: list[int]) -> list:
    return [[number, len(numbers), SDK] for number in numbers]


@bessemer.task
def approval() -> dict:
    """One worker runs the step before the signal, and another one runs the step after it."""
    before = bessemer.step("before", lambda: [SDK, bessemer.step_key()])
    signal = bessemer.wait_signal("approved")
    after = bessemer.step("after", lambda: [SDK, bessemer.step_key()])
    return {"before": before, "signal": signal, "after": after}


def failure(handle: bessemer.TaskHandle) -> str | None:
    try:
        return handle.result()
    except bessemer.TaskFailed as error:
        return error.error_type


def is_superseded(pool: str) -> bool:
    """Whether a job gives way to an earlier one with a higher number."""
    unique = uuid.uuid4().hex
    double.options(pool=pool, unique=unique, supersede=2).submit(1)
    try:
        double.options(pool=pool, unique=unique, supersede=1).submit(1).result()
    except bessemer.TaskFailed as error:
        return error.superseded
    return False


def send(pool: str, other: str) -> dict:
    reference = uuid.uuid4().hex
    double.options(pool=pool, reference=reference).submit(21)
    members = [double.options(pool=pool).call(1), double.options(pool=other).call(2)]
    handles = {
        "result": bessemer.TaskHandle.find(reference),
        "hooks": hooked.options(pool=pool).submit(),
        "retry": flaky.options(pool=pool).submit(),
        "steps": parent.options(pool=pool).submit(other),
        "group": bessemer.group(members).on_success(collect.options(pool=pool)).submit(),
    }
    batch = bessemer.submit_all([batched.options(pool=pool).call(number) for number in (1, 2)])
    events = speak.options(pool=pool).submit().stream()
    return {
        "stream": [event.value for event in events if event.kind == "item"],
        "batch": [handle.result() for handle in batch],
        "superseded": is_superseded(pool),
        "typed": next_day.options(pool=pool).invoke(DAY).isoformat(),
        "failure": failure(broken.options(pool=pool).submit()),
        **{name: handle.result() for name, handle in handles.items()},
    }


if __name__ == "__main__":
    first, second = sys.argv[1:]
    print(json.dumps({"sender": SDK, first: send(first, second), second: send(second, first)}))
