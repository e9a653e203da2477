"""Python's half of test_both_outboxes.py. It has the same functions as app.mjs.

As a program, it reads a call from each line of its input, and writes the outcome as a line.
"""

import json
import os
import sys
from typing import Any

import sqlalchemy as sa

import bessemer
from bessemer.outbox import _connection, _sweeper
from bessemer.sqlalchemy import Outbox

URL = os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg:")
engine = sa.create_engine(URL, pool_size=1, max_overflow=0)
if schema := os.environ.get("DATABASE_SCHEMA"):
    select = f"SET LOCAL search_path = {schema}"
    sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql(select))
if seconds := os.environ.get("DEADLINE_SECONDS"):
    _connection.STATEMENT_SECONDS_MAX = int(seconds)
# On a busy machine, a sweep would otherwise leave a row for later.
_sweeper.REQUEST_SECONDS_MAX = 60
outbox = Outbox(engine, name="shop")


def prepare(code: str = "job", args: Any = (), **options: Any) -> bessemer.Call[Any]:
    return bessemer.function(code).options(**options).call(*args)


def transaction(steps: list[Any]) -> None:
    with engine.begin() as connection:
        for step in steps:
            if isinstance(step, str):
                connection.exec_driver_sql(step)
            elif isinstance(step, list):
                outbox.submit(connection, [prepare(**call) for call in step])
            elif "members" not in step:
                outbox.submit(connection, prepare(**step))
            else:
                members = [prepare(**call) for call in step["members"]]
                outbox.submit(connection, bessemer.group(members, name=step.get("name")))


@bessemer.task(name="commit-each")
def commit_each(transactions: list[list[Any]]) -> None:
    for steps in transactions:
        transaction(steps)


if __name__ == "__main__":
    for line in sys.stdin:
        name, *args = json.loads(line)
        try:
            outcome = {"value": {"transaction": transaction, "sweep": outbox.sweep}[name](*args)}
        except Exception as error:
            kinds = bessemer.ConfigurationError, ValueError, type(error)
            kind = next(one for one in kinds if isinstance(error, one))
            outcome = {"error": f"{kind.__name__}: {error}"}
        print(json.dumps(outcome), flush=True)
