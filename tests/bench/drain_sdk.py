"""The SDK's application of `jobs_drain.py`. As a script, it submits COUNT jobs of SECONDS each."""

import sys

import bessemer
import drain_job


@bessemer.task
def job(number: int, seconds: float) -> int:
    return drain_job.work(number, seconds)


if __name__ == "__main__":
    bessemer.submit_all(job.call(number, float(sys.argv[2])) for number in range(int(sys.argv[1])))
