"""Relates steps to Django's transactions, whose rollback can undo the work of a step.

A step that wrote inside a transaction is saved at the commit. Any other step is saved at once,
because a rollback must not repeat an effect that it cannot undo, such as a payment.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator
from typing import Any

from .._errors import StepError
from ._commits import Callback, is_manual, thread_connections

READ = re.compile(r"[\s(]*(?:SELECT|SHOW|SAVEPOINT|RELEASE|ROLLBACK)\b", re.IGNORECASE)


def open_blocks() -> list[object]:
    """The `atomic` blocks that this thread is in."""
    return [block for one in thread_connections() for block in one.atomic_blocks]


class StepTransactions:
    """The transactions around one call of a step."""

    def __init__(self, enclosing: list[object], is_eager: bool) -> None:
        """`enclosing` are the blocks that were open before the task's function began."""
        self.enclosing, self.is_eager = enclosing, is_eager
        self.written: set[Any] = set()
        # The callback of each written connection that has not committed.
        self.callbacks: dict[Any, Callback] = {}

    def is_own(self, block: Any) -> bool:
        return block not in self.enclosing and not getattr(block, "_from_testcase", False)

    def is_open(self, connection: Any) -> bool:
        if connection.in_atomic_block:
            return not self.is_eager or any(map(self.is_own, connection.atomic_blocks))
        return is_manual(connection)

    def can_follow(self, connection: Any) -> bool:
        """After the function has ended, a suspended task can no longer save a step."""
        blocks = connection.atomic_blocks
        return not blocks or self.is_eager or self.is_own(blocks[0])

    def observe(self, execute: Any, sql: object, params: Any, many: bool, context: Any) -> Any:
        if not READ.match(str(sql)):
            self.written.add(context["connection"])
        return execute(sql, params, many, context)

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Encloses the step's function, and records the connections on which it writes."""
        watched = [one for one in thread_connections() if self.is_open(one)]
        counts = {one: len(one.run_on_commit) for one in watched}
        with contextlib.ExitStack() as stack:
            for connection in counts:
                stack.enter_context(connection.execute_wrapper(self.observe))
            yield
        # A rollback also drops the step's callbacks, such as that of a submit.
        self.written.update(one for one, count in counts.items() if len(one.run_on_commit) > count)

    def defer(self, name: str, save: Callable[[], None]) -> bool:
        """Arranges for `save` to run at the commit. Returns False if the caller must save now."""

        def follow(connection: Any) -> None:
            def committed() -> None:
                if self.callbacks.pop(connection, None) and not self.callbacks:
                    save()

            self.callbacks[connection] = Callback(connection, committed, is_literal=True)

        for connection in self.written:
            if not self.can_follow(connection):
                raise StepError(
                    f"Step {name!r} has written to the database {connection.alias!r} in a "
                    "transaction that began before the task's function, and whose rollback would "
                    "undo a saved step. Move transaction.atomic() into the step's function."
                )
        for connection in self.written:
            follow(connection)
        return bool(self.callbacks)

    def is_rolled_back(self) -> bool:
        return any(callback.is_dropped() for callback in self.callbacks.values())

    def finish_eager(self) -> None:
        """A test's transaction never commits, so the end of the attempt stands for the commit."""
        if not self.is_rolled_back():
            for connection, callback in list(self.callbacks.items()):
                kept = [entry for entry in connection.run_on_commit if entry[1] is not callback]
                connection.run_on_commit = kept
                callback()
