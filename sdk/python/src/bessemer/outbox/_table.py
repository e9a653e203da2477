"""The SQL for the table, which is nearly the same on PostgreSQL, MySQL, MariaDB and SQLite.

No statement takes an explicit lock or leaves state in its session.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from .._errors import ConfigurationError
from ._format import VERSIONS, Row, now_ms

Execute = Callable[[str, Sequence[Any]], Sequence[Sequence[Any]]]
"""Runs one statement, and returns its rows. A parameter is written `%s`, and `%` is doubled."""

NAME = "bessemer_outbox"
COLUMNS = ", ".join(Row._fields)
OWN = f"project = %s AND version IN {VERSIONS}"
BATCH_ROWS_MAX, BATCH_BYTES_MAX = 500, 8 << 20
LIST_ROWS_MAX = 100
BOUND_IDS_MAX = 20
ID = re.compile("[0-9a-f]{32}")
ERROR_LENGTH_MAX = 1000
MYSQL = ("mysql", "mariadb")
VENDORS = ("postgresql", "sqlite", *MYSQL)
# The SQLSTATE of PostgreSQL, and the error number of MySQL.
UNDEFINED_TABLE = ("42P01", 1146)
INVALID_ENCODING = ("22021", "22P05")
LOCATE_POSTGRESQL = f"""
SELECT
    (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = to_regclass('{NAME}')),
    EXISTS (SELECT 1 FROM pg_class WHERE relname = '{NAME}'),
    current_user = session_user AND source NOT IN ('client', 'session'),
    current_setting('transaction_read_only') = 'on'
FROM pg_settings WHERE name = 'search_path'
""".strip()
LOCATE_MYSQL = (
    "SELECT table_schema, table_schema = DATABASE(), @@read_only "
    f"FROM information_schema.tables WHERE table_name = '{NAME}'"
)


class TableMissing(ConfigurationError):
    def __init__(self, remedy: str) -> None:
        super().__init__(f"The table {NAME} is missing. {remedy}")


class Location(NamedTuple):
    """What a connection knows about the table."""

    schema: str | None
    """Where the plain name leads, quoted for SQL. Empty without schemas, and None if nowhere."""
    is_universal: bool
    """Whether a new connection would certainly get the same answer."""
    is_read_only: bool = False


class Status(NamedTuple):
    """The rows that are not sent yet."""

    waiting: int
    """The number of waiting rows, including those of other projects and of newer versions."""
    refused: int
    """The number of refused rows."""
    oldest_age_ms: int
    """The age of the oldest waiting row, or 0."""
    error: str
    """Why one of the rows was refused."""


def marks(values: Sequence[object]) -> str:
    return ", ".join(["%s"] * len(values))


def has_id(ids: Sequence[str]) -> tuple[str, Sequence[str]]:
    """A condition and its parameters.

    Drivers are slow to bind hundreds of values, so many well-formed ids become literals. The first
    stays a parameter, because without any, some drivers would not undouble `%`.
    """
    if len(ids) > BOUND_IDS_MAX:
        with contextlib.suppress(TypeError):  # In SQLite, a damaged id may have any type.
            if all(map(ID.fullmatch, ids)):
                literals = "', '".join(ids[1:])
                return f"id IN (%s, '{literals}')", ids[:1]
    return f"id IN ({marks(ids)})", ids


def as_row(values: Sequence[Any]) -> Row:
    row = Row._make(values)
    return row if isinstance(row.refused, bool) else row._replace(refused=bool(row.refused))


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """Frameworks wrap the driver's error."""
    while error:
        yield error
        error = getattr(error, "orig", None) or error.__cause__


def has_code(error: Exception, codes: Sequence[object]) -> bool:
    """Drivers for PostgreSQL have an attribute, except pg8000. Those for MySQL have an argument."""
    for one in causes(error):
        first = one.args[0] if one.args else None
        argument = first.get("C") if isinstance(first, dict) else first
        state = getattr(one, "sqlstate", None) or getattr(one, "pgcode", None)
        if state in codes or argument in codes:
            return True
    return False


class Table:
    def __init__(self, execute: Execute, vendor: str, remedy: str, schema: str = "") -> None:
        """`remedy` says how to create the table. `schema` is that of a `Location`."""
        self._execute, self.vendor, self.remedy = execute, vendor, remedy
        self.name = f"{schema.replace('%', '%%')}.{NAME}" if schema else NAME

    def execute(self, sql: str, *parameters: object) -> Sequence[Sequence[Any]]:
        try:
            return self._execute(sql, parameters)
        except Exception as error:
            if self.is_missing(error):
                raise TableMissing(self.remedy) from error
            raise

    def is_missing(self, error: Exception) -> bool:
        if self.vendor == "sqlite":
            with contextlib.suppress(Exception):
                return self.locate().schema is None
        return has_code(error, UNDEFINED_TABLE)

    def locate(self) -> Location:
        """Asks the catalog, because a failed statement would abort PostgreSQL's transaction."""
        if self.vendor == "postgresql":
            ((schema, exists, has_default_path, is_read_only),) = self._execute(
                LOCATE_POSTGRESQL, ()
            )
            return Location(schema, has_default_path or not exists, is_read_only)
        if self.vendor in MYSQL:
            found = self._execute(LOCATE_MYSQL, ())
            for schema, is_current, is_read_only in found:
                if is_current:
                    return Location(f"`{schema.replace('`', '``')}`", False, bool(is_read_only))
            return Location(None, not found)
        if self.vendor == "sqlite":
            found = self._execute(f"SELECT 1 FROM sqlite_master WHERE name = '{NAME}'", ())
            return Location("" if found else None, True)
        return Location("", True)

    def is_undecodable(self, id: str, error: Exception) -> bool:
        """Whether reading the row has failed because its text is not UTF-8."""
        if self.vendor != "sqlite":
            is_local = any(isinstance(one, UnicodeDecodeError) for one in causes(error))
            return is_local or has_code(error, INVALID_ENCODING)
        columns = ", ".join(f"CAST({column} AS BLOB)" for column in Row._fields)
        found = self.execute(f"SELECT {columns} FROM {self.name} WHERE id = %s", id)
        values = [value for row in found for value in row if value]
        return any(value.decode(errors="replace").encode() != value for value in values)

    def select(self, condition: str, *parameters: object) -> list[Row]:
        found = self.execute(f"SELECT {COLUMNS} FROM {self.name} WHERE {condition}", *parameters)
        return list(map(as_row, found))

    def insert(self, row: Row) -> None:
        self.execute(f"INSERT INTO {self.name} ({COLUMNS}) VALUES ({marks(row)})", *row)

    def read(self, ids: Sequence[str]) -> list[Row]:
        condition, bound = has_id(ids)
        return self.select(f"{condition} ORDER BY created_ms", *bound)

    def existing(self, ids: Sequence[str]) -> list[str]:
        condition, bound = has_id(ids)
        found = self.execute(f"SELECT id FROM {self.name} WHERE {condition}", *bound)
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
        # PostgreSQL loads a whole value to count its characters.
        length = "OCTET_LENGTH" if self.vendor == "postgresql" else "LENGTH"
        found = self.execute(
            f"SELECT id, {length}(body) FROM {self.name} WHERE due_ms <= %s AND {OWN} "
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
        condition, bound = has_id(ids)
        self.execute(f"UPDATE {self.name} SET due_ms = %s WHERE {condition}", due_ms, *bound)

    def record_failure(self, id: str, error: str, is_refusal: bool, due_ms: int) -> None:
        """An outage does not clear an earlier refusal, or hide its error."""
        text = error.encode("ascii", "backslashreplace").decode().replace("\0", " ")
        changes = "refused = TRUE, error = %s"
        if not is_refusal:
            changes = "error = CASE WHEN refused THEN error ELSE %s END"
        sql = f"UPDATE {self.name} SET {changes}, tries = tries + 1, due_ms = %s WHERE id = %s"
        self.execute(sql, text[:ERROR_LENGTH_MAX], due_ms, id)

    def delete(self, ids: Sequence[str]) -> None:
        condition, bound = has_id(ids)
        self.execute(f"DELETE FROM {self.name} WHERE {condition}", *bound)

    def status(self, project: str) -> Status:
        refused = f"refused AND {OWN}"
        ((waiting, oldest_ms),) = self.execute(
            f"SELECT COUNT(*), MIN(created_ms) FROM {self.name} WHERE NOT ({refused})", project
        )
        ((count, error),) = self.execute(
            f"SELECT COUNT(*), MAX(error) FROM {self.name} WHERE {refused}", project
        )
        age_ms = max(0, now_ms() - oldest_ms) if isinstance(oldest_ms, int) else 0
        return Status(waiting, count, age_ms, error or "")
