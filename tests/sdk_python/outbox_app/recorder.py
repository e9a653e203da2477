"""The function of the fault test. It records each run in a file, where the test counts them."""

import os

import bessemer
from bessemer.outbox import _connection

_connection.STATEMENT_SECONDS_MAX = 5


def append(name, line):
    file = os.open(name, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(file, f"{line}\n".encode())
    os.close(file)


@bessemer.task(disconnect_grace=0, retries=10, retry_delay=0)
def record(number):
    # Two tasks of one row would have the same early id.
    append("runs", f"{number} {bessemer.current()._job_id}")
