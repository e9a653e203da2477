"""The management command that sends, lists, retries and discards the rows of the outboxes."""

from __future__ import annotations

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from ..... import Error
from .....outbox import _command
from ..._database import aliases, outbox_of


class Command(BaseCommand):  # type: ignore[misc]
    help = _command.DESCRIPTION

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument(
            "--database", help="Alias of one database. Default: all that have an outbox."
        )
        _command.add_arguments(parser)

    def handle(self, *, database: str | None, **options: Any) -> None:
        def write(line: str) -> None:
            self.stdout.write(line)
            self.stdout.flush()

        try:
            outboxes = map(outbox_of, [database] if database else aliases())
            used = [one for one in outboxes if database or one._is_used()]
            _command.execute(used, options, write)
        except Error as error:
            raise CommandError(str(error)) from None
