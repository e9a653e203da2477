"""A job that waits, with hooks, an alias and two limits. The tests copy it to tasks.py."""

from dataclasses import dataclass
from datetime import date

import bessemer

requests = bessemer.Limit("requests", rate="1000/s")
tokens = bessemer.Limit("tokens", rate="100000/s")


@dataclass
class Upload:
    id: int
    day: date = date.min


@bessemer.task(limit=[requests, tokens])
def read(upload: Upload) -> Upload:
    return Upload(upload.id, date.max)


@bessemer.task(aliases=["load"])
def ingest(upload: Upload, divisor: int = 1) -> list[object]:
    first = bessemer.step("first", int, divisor)
    calls = [read.options(cost={tokens: 1800}).call(Upload(1))]
    (child,) = bessemer.wait_tasks("read", calls)
    return [first, child.day.year, bessemer.wait_signal("approved") / divisor]


@ingest.on_failure
@ingest.on_cancel
async def report(error: bessemer.TaskFailed, upload: Upload, divisor: int) -> list[object]:
    return [upload.id, error.state, error.error_type, error.superseded, str(error)]
