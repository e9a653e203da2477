"""A request that has not been sent, typed by its response."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any, Generic, TypeVar
from urllib.parse import quote

T = TypeVar("T")


def segment(text: str) -> str:
    return text if text.isascii() and text.isalnum() else quote(text, safe="")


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

    def with_accept_unknown(self) -> Request[T]:
        tasks = [{**task, "accept_unknown": True} for task in self.tasks()]
        return replace(self, body={**self.body, "tasks": tasks})

    def is_repeatable(self) -> bool:
        """Whether the cluster recognizes a repetition even after its idempotency key expires."""
        if tasks := self.tasks():
            return all(one.get("name") or one.get("once") or one.get("retry_of") for one in tasks)
        return self.path.startswith("/references") or self.path.endswith(("/steps", "/waits"))

    def target(self) -> str:
        pairs = [
            f"{name}={str(value).lower() if isinstance(value, int) else segment(str(value))}"
            for name, value in self.query.items()
            if value is not None
        ]
        return f"{self.path}?{'&'.join(pairs)}" if pairs else self.path

    def wait_seconds(self) -> float:
        """How long the node may hold a long poll."""
        fields = self.body if isinstance(self.body, dict) else self.query
        return float(fields.get("wait_ms") or 0) / 1000
