"""One sweep of a Django outbox on PostgreSQL. Writing its rows is not timed."""

import os
import urllib.parse
from typing import Any

from django.db import transaction

import outbox as outbox_bench
from bessemer.django import outbox
from features_lab import app
from features_lab.clients.base import Client, Run
from testkit.databases import Postgres


class Sweeper(Client):
    def __init__(self) -> None:
        database = Postgres()
        database.port = urllib.parse.urlsplit(os.environ["DATABASE_URL"]).port or 0
        outbox_bench.set_up(database)

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        outbox_bench.execute("TRUNCATE bessemer_outbox")
        transaction.set_autocommit(False)  # The writer leaves such rows to a sweeper.
        for text in inputs:
            outbox.submit(getattr(app, name).call(text))
        transaction.commit()
        transaction.set_autocommit(True)
        outbox_bench.execute("ANALYZE bessemer_outbox")
        return lambda: [outbox.get().sweep()]


if __name__ == "__main__":
    Sweeper().serve()
