"""The soak's program that calls `serve`. It has an outbox, a shared limit and a short retention."""

import fcntl
import os
import time

import sqlalchemy

import bessemer
from bessemer.sqlalchemy import Outbox, outbox_table

KEEP_S = 60
customers = bessemer.Limit("customers", key_concurrency=1)


def open_outbox() -> tuple[sqlalchemy.Engine, Outbox]:
    engine = sqlalchemy.create_engine(f"sqlite:///{os.environ['SOAK_DATABASE']}")
    metadata = sqlalchemy.MetaData()
    outbox_table(metadata)
    metadata.create_all(engine)
    return engine, Outbox(engine)


def hold(customer: str) -> str:
    """Fails if another task of this customer is running, in any process and of either function."""
    with open(f"{os.environ['SOAK_DATABASE']}.lock", "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(0.05)
    return customer


@bessemer.task(limit=customers, keep_successes=KEEP_S)
def charge(customer: str) -> str:
    return hold(customer)


@bessemer.task(limit=customers, keep_successes=KEEP_S)
def refund(customer: str) -> str:
    return hold(customer)


@bessemer.task(allow=["post:confirmations"])
def confirm(order: str) -> None:
    bessemer.Queue("confirmations").post(order)


if __name__ == "__main__":
    outbox = open_outbox()  # `serve` starts a sweeper for it.
    bessemer.serve([charge, refund, confirm], concurrency=4)
