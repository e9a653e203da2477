"""The job of `jobs.py` as a function of the SDK."""

import bessemer
from jobs_task import work

job = bessemer.task(name="sdk")(work)
