"""The commands `send`, `list`, `retry` and `discard`, for `manage.py` and for `python -m`."""

from __future__ import annotations

import json
import os
import sys
from argparse import ArgumentParser
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from .._context import default_client
from .._errors import Error
from ._format import VERSIONS, Row, now_ms, stored_requests
from ._outbox import Outbox

DESCRIPTION = "Sends, lists, retries or discards the jobs that wait in an outbox."
# As in the CLI, this is the status of a program that SIGPIPE has ended.
READER_GONE = 141


def add_arguments(parser: ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="action", required=True)
    send = actions.add_parser("send", help="Send rows as a worker does, until interrupted.")
    send.add_argument("--once", action="store_true", help="Exit when no row is due.")
    listing = actions.add_parser("list", help="List the rows that are not sent yet.")
    listing.add_argument("--refused", action="store_true", help="List only refused rows.")
    listing.add_argument("--json", action="store_true", help="Print whole rows as JSON lines.")
    for name, text in ("retry", "Send rows now."), ("discard", "Delete rows without sending them."):
        chosen = actions.add_parser(name, help=text).add_mutually_exclusive_group(required=True)
        chosen.add_argument("ids", nargs="*", default=[], metavar="ID", help="Ids from `list`.")
        chosen.add_argument("--refused", action="store_true", help="Select all refused rows.")
        chosen.add_argument("--all", action="store_true", help="Select all rows.")


def describe(row: Row, project: str) -> str:
    state = "refused" if row.refused else "waiting"
    if row.version not in VERSIONS:
        return f"{row.id}  has format {row.version}, which needs a newer SDK"
    if row.project != project:
        state = f"belongs to the project {row.project}"
    try:
        codes = {str(task.get("code")) for one in stored_requests(row) for task in one.tasks()}
        summary = f"{(now_ms() - row.created_ms) // 1000} s old  {','.join(sorted(codes))}"
    except (TypeError, ValueError):
        summary = "invalid"
    return f"{row.id}  {state}  {summary}  {row.error}".rstrip()


def send_due(outboxes: Sequence[Outbox], write: Callable[[str], object]) -> None:
    for outbox in outboxes:
        sent, status = outbox.sweep(), outbox.status()
        write(f"{outbox.name}: {sent} sent, {status.waiting} waiting, {status.refused} refused")


def execute(
    outboxes: Sequence[Outbox], options: Mapping[str, Any], write_line: Callable[[str], object]
) -> None:
    """Raises Error if the command has failed, and exits if the reader of its output has gone."""

    def write(line: str) -> None:
        try:
            write_line(line)
        except BrokenPipeError:
            # Python would otherwise report another error when it flushes the output at its exit.
            os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
            sys.exit(READER_GONE)

    action = options["action"]
    if action == "send" and options["once"]:
        send_due(outboxes, write)
    elif action == "send":
        for outbox in outboxes:
            outbox.status()  # A wrong setting or a missing table is an error at the start.
        write(f"Sending the rows of {', '.join(outbox.name for outbox in outboxes)}.")
        for thread in [outbox._start_sweeper() for outbox in outboxes]:
            thread.join()
    elif action == "list":
        project = "" if options["json"] else default_client()._project
        for row in (row for one in outboxes for row in one.rows(refused=options["refused"])):
            write(
                json.dumps(row._asdict(), default=repr)
                if options["json"]
                else describe(row, project)
            )
    else:
        found, errors = set(), []
        for outbox in outboxes:
            ids = options["ids"] or [row.id for row in outbox.rows(refused=options["refused"])]
            found.update(outbox.retry(*ids) if action == "retry" else outbox.discard(*ids))
        if action == "retry":
            send_due(outboxes, write)
            for row in (row for one in outboxes for row in one.rows(refused=True)):
                if row.id in found:
                    errors.append(f"The row {row.id} was refused again: {row.error}")
        else:
            write(f"{len(found)} discarded")
        if missing := [id for id in options["ids"] if id not in found]:
            errors.append(f"The outbox has no row {' or '.join(missing)}. It may have been sent.")
        if errors:
            raise Error("\n".join(errors))
