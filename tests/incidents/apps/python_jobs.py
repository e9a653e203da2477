"""The same jobs with the Python SDK. Each saves its work as a step."""

import os

import bessemer
from ledger import PREFIX, work


@bessemer.task(name="python_child")
def child():
    if not os.path.exists(os.environ["INCIDENT_LEDGER"] + ".fixed"):
        raise RuntimeError("the bug is not fixed yet")


@bessemer.task(name=f"{PREFIX}python")
def run(job, seconds, has_child):
    bessemer.step("work", work, job, seconds)
    if has_child:
        bessemer.wait_tasks("child", [child.call()])
