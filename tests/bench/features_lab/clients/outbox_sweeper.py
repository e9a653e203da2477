"""One sweep of a Django outbox on PostgreSQL. Writing its rows is not timed."""

import os
import urllib.parse
from typing import Any
from unittest import mock

from django.db import transaction

import outbox as outbox_bench
from bessemer.django import outbox
from bessemer.outbox._writer import Writer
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
        # As if the writer had died after its commit, some seconds ago.
        with mock.patch.object(Writer, "send", lambda *_: []), transaction.atomic():
            for text in inputs:
                outbox.submit(getattr(app, name).call(text))
        outbox_bench.execute("UPDATE bessemer_outbox SET due_ms = created_ms")
        outbox_bench.execute("VACUUM ANALYZE bessemer_outbox")

        def sweep() -> list[Any]:
            if (sent := outbox.get().sweep()) != len(inputs):
                raise RuntimeError(f"The sweep has sent {sent} of {len(inputs)} rows.")
            return []

        return sweep


if __name__ == "__main__":
    Sweeper().serve()
