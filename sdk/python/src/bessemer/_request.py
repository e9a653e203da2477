"""A request that has not been sent, typed by its response."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, Generic, TypeVar
from urllib.parse import quote, unquote

from ._values import encode

T = TypeVar("T")

# The functions that this program defines. Their names cannot be misspelled, so their tasks wait
# for a worker that has not registered them yet.
IMPORTED: set[str] = set()


def segment(text: str) -> str:
    return text if text.isascii() and text.isalnum() else quote(text, safe="")


def query_text(value: object) -> str:
    if isinstance(value, dict):
        return segment(encode(value))
    if isinstance(value, list):
        return ",".join(map(query_text, value))
    return str(value).lower() if isinstance(value, int) else segment(str(value))


@dataclass
class Request(Generic[T]):
    method: str
    path: str
    body: Any = b""
    query: dict[str, Any] = field(default_factory=dict)
    idempotency_key: str | None = None
    raw: bool = False
    """Whether the response is bytes instead of JSON."""
    trace: dict[str, str] = field(default_factory=dict)
    """The headers `traceparent` and `tracestate`, in place of the client's."""
    is_read: bool = False
    """Whether it changes nothing, although it is not a GET."""

    def tasks(self) -> list[dict[str, Any]]:
        """The tasks that it submits, or adds to a group."""
        tasks = self.body.get("tasks") if isinstance(self.body, dict) else None
        return list(tasks or ()) if self.path.startswith(("/tasks", "/task-groups")) else []

    def with_accept_unknown(self, accepts: Callable[[str], bool] = bool) -> Request[T]:
        """Lets the tasks of the selected functions, by default all, wait for their registration."""
        flag = {"accept_unknown": True}
        if self.path.startswith("/codes/") and self.path.endswith("/invoke"):
            is_selected = accepts(unquote(self.path.split("/")[2]))
            return replace(self, query=self.query | flag) if is_selected else self

        def waiting(task: dict[str, Any]) -> dict[str, Any]:
            return task | flag if accepts(task.get("code", "")) else task

        def scheduled(schedule: dict[str, Any]) -> dict[str, Any]:
            return {**schedule, "task": waiting(schedule["task"])}

        if self.path == "/schedules" and self.method == "POST":
            return replace(self, body={"schedules": list(map(scheduled, self.body["schedules"]))})
        if self.path.startswith("/schedules/") and self.method == "PUT":
            return replace(self, body=scheduled(self.body))
        tasks = list(map(waiting, self.tasks()))
        return replace(self, body={**self.body, "tasks": tasks}) if tasks else self

    def waiting_forms(self, accepts: Callable[[str], bool]) -> Iterator[Request[T]]:
        """The same request, first with tasks that wait, and then also with a callback that does."""
        if isinstance(self.body, dict) and "outbox" in self.body:
            return  # Its writer has decided, so that every sender sends the same request.
        if (request := self.with_accept_unknown(accepts)) != self:
            yield request
        callback = self.path == "/task-groups" and self.body and self.body.get("then")
        if callback and accepts(callback.get("code", "")):
            yield replace(request, body={**request.body, "then_accept_unknown": True})

    def is_repeatable(self) -> bool:
        """Whether the cluster recognizes a repetition even after its idempotency key expires."""
        if tasks := self.tasks():
            return all(
                one.get("name") or one.get("once") or one.get("retry_of") or "supersede" in one
                for one in tasks
            )
        is_identified = self.path.endswith(("/steps", "/waits", "/stream"))
        return is_identified or self.path.startswith("/references")

    def follows_stream(self) -> bool:
        return self.method == "GET" and self.path.endswith("/stream")

    def target(self) -> str:
        pairs = [f"{name}={query_text(one)}" for name, one in self.query.items() if one is not None]
        return f"{self.path}?{'&'.join(pairs)}" if pairs else self.path

    def wait_seconds(self) -> float:
        """How long the node may hold a long poll."""
        fields = self.body if isinstance(self.body, dict) else self.query
        return float(fields.get("wait_ms") or 0) / 1000
