"""What every Python job does, and the settings that the test gives to the applications."""

import os
import time

# An old release of the application has other names, so it lacks the functions that are called.
PREFIX = os.environ.get("INCIDENT_PREFIX", "")


def record(event, job):
    with open(os.environ["INCIDENT_LEDGER"], "a") as file:
        file.write(f"{event} {job} {os.getpid()} {time.time()}\n")


def work(job, seconds):
    record("start", job)
    # The jobs that an incident is to hit count their time from the same moment.
    while os.path.exists(os.environ["INCIDENT_LEDGER"] + ".hold"):
        time.sleep(0.1)
    time.sleep(seconds)
    record("end", job)
