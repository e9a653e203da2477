"""The SQL for the table, which is the same on PostgreSQL, MySQL, MariaDB and SQLite.

No statement takes an explicit lock or leaves state in its session.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from .._errors import ConfigurationError
from ._format import VERSIONS, Row, now_ms

Execute = Callable[[str, Sequence[Any]], Sequence[Sequence[Any]]]
"""Runs one statement, whose parameters are written `%s`, and returns its rows."""

NAME = "bessemer_outbox"
COLUMNS = ", ".join(Row._fields)
OWN = f"project = %s AND version IN {VERSIONS}"
BATCH_ROWS_MAX, BATCH_BYTES_MAX = 500, 8 << 20
LIST_ROWS_MAX = 100
ERROR_LENGTH_MAX = 1000
MISSING = re.compile(rf"no such table: \S*{NAME}|{NAME}['\"] does(n't| not) exist")


class Status(NamedTuple):
    """The rows that are not sent yet."""

    waiting: int
    """Includes the rows of other projects and of newer versions."""
    refused: int
    oldest_age_ms: int
    """The age of the oldest waiting row, or 0."""
    error: str
    """Why one of the rows was refused."""


def marks(values: Sequence[object]) -> str:
    return ", ".join(["%s"] * len(values))


def as_row(values: Sequence[Any]) -> Row:
    row = Row(*values)
    return row._replace(refused=bool(row.refused))


class Table:
    def __init__(self, execute: Execute, remedy: str) -> None:
        """`remedy` says how to create the table."""
        self._execute, self._remedy = execute, remedy

    def execute(self, sql: str, *parameters: object) -> Sequence[Sequence[Any]]:
        try:
            return self._execute(sql, parameters)
        except Exception as error:
            if MISSING.search(str(error)):
                raise ConfigurationError(f"The table {NAME} is missing. {self._remedy}") from error
            raise

    def select(self, condition: str, *parameters: object) -> list[Row]:
        found = self.execute(f"SELECT {COLUMNS} FROM {NAME} WHERE {condition}", *parameters)
        return list(map(as_row, found))

    def insert(self, row: Row) -> None:
        self.execute(f"INSERT INTO {NAME} ({COLUMNS}) VALUES ({marks(row)})", *row)

    def read(self, ids: Sequence[str]) -> list[Row]:
        return self.select(f"id IN ({marks(ids)}) ORDER BY created_ms", *ids)

    def existing(self, ids: Sequence[str]) -> list[str]:
        found = self.execute(f"SELECT id FROM {NAME} WHERE id IN ({marks(ids)})", *ids)
        return [id for (id,) in found]

    def find(self, project: str, reference: str) -> list[Row]:
        return self.select(f"reference = %s AND {OWN}", reference, project)

    def rows(self, only_refused: bool) -> Iterator[Row]:
        condition, previous = "refused AND " if only_refused else "", ""
        while page := self.select(
            f"{condition}id > %s ORDER BY id LIMIT {LIST_ROWS_MAX}", previous
        ):
            yield from page
            previous = page[-1].id

    def due(self, project: str, until_ms: int) -> list[str]:
        """The ids of the next batch."""
        found = self.execute(
            f"SELECT id, LENGTH(body) FROM {NAME} WHERE due_ms <= %s AND {OWN} "
            f"ORDER BY due_ms LIMIT {BATCH_ROWS_MAX}",
            until_ms,
            project,
        )
        ids, total = list[str](), 0
        for id, size in found:
            total += size
            if ids and total > BATCH_BYTES_MAX:
                break
            ids.append(id)
        return ids

    def set_due(self, ids: Sequence[str], due_ms: int) -> None:
        self.execute(f"UPDATE {NAME} SET due_ms = %s WHERE id IN ({marks(ids)})", due_ms, *ids)

    def record_failure(self, id: str, error: str, is_refusal: bool, due_ms: int) -> None:
        """An outage does not clear an earlier refusal, or hide its error."""
        text = error.encode("ascii", "backslashreplace").decode().replace("\0", " ")
        changes = "refused = TRUE, error = %s"
        if not is_refusal:
            changes = "error = CASE WHEN refused THEN error ELSE %s END"
        sql = f"UPDATE {NAME} SET {changes}, tries = tries + 1, due_ms = %s WHERE id = %s"
        self.execute(sql, text[:ERROR_LENGTH_MAX], due_ms, id)

    def delete(self, ids: Sequence[str]) -> None:
        self.execute(f"DELETE FROM {NAME} WHERE id IN ({marks(ids)})", *ids)

    def status(self, project: str) -> Status:
        refused = f"refused AND {OWN}"
        ((waiting, oldest_ms),) = self.execute(
            f"SELECT COUNT(*), MIN(created_ms) FROM {NAME} WHERE NOT ({refused})", project
        )
        ((count, error),) = self.execute(
            f"SELECT COUNT(*), MAX(error) FROM {NAME} WHERE {refused}", project
        )
        age_ms = max(0, now_ms() - oldest_ms) if isinstance(oldest_ms, int) else 0
        return Status(waiting, count, age_ms, error or "")
