"""The HTTP API, from Python's standard library over one connection."""

import itertools
import json
import os
import uuid
from collections.abc import Iterator, Sequence
from typing import Any

from features_lab.clients.base import MESSAGES_MAX, TASKS_MAX, WAIT_MS, Client, chunks, payload
from loads import Api, Project


class Http(Client):
    def __init__(self) -> None:
        project = Project(os.environ["BESSEMER_PROJECT"], os.environ["BESSEMER_TOKEN"])
        self.api = Api(os.environ["BESSEMER_URL"], project)
        self.call = self.api.call

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Any:
        # The node may have closed the idle connection.
        self.api.close()
        self.api.connection.connect()
        return super().prepare(load, name, inputs)

    def pages(self, path: str, field: str) -> Iterator[Any]:
        """`path` ends with `?` or `&`."""
        previous = ""
        while True:
            page = self.call("GET", f"{path}per_page=100{previous}")
            yield from page[field]
            if not page.get("next"):
                return
            previous = f"&previous={page['next']}"

    def submit_all(self, function: str, calls: Sequence[Sequence[Any]]) -> Sequence[Any]:
        tasks = [{"code": function, "payload": payload(one)} for one in calls]
        responses = (
            self.call("POST", "/tasks", {"tasks": one}) for one in chunks(tasks, TASKS_MAX)
        )
        return [job for response in responses for job in response["ids"]]

    def result(self, job: Any) -> Any:
        return self.call("GET", f"/tasks/{job}/result?wait_ms={WAIT_MS}")

    def invoke(self, function: str, argument: Any) -> Any:
        path = f"/codes/{function}/invoke?wait_ms={WAIT_MS}"
        return self.call("POST", path, {"args": [argument]})

    def signal(self, job: Any, value: Any) -> None:
        self.call("POST", f"/tasks/{job}/signals", {"name": "go", "value": json.dumps(value)})

    def group(self, function: str, arguments: Sequence[Any]) -> Sequence[Any]:
        name = uuid.uuid4().hex
        tasks = [{"code": function, "payload": payload([one])} for one in arguments]
        self.call("POST", "/task-groups", {"name": name})
        for some in chunks(tasks, TASKS_MAX):
            self.call("POST", f"/task-groups/{name}/members", {"tasks": some})
        self.call("POST", f"/task-groups/{name}/seal")
        self.call("GET", f"/task-groups/{name}?wait_ms={WAIT_MS}")
        members = self.pages(f"/task-groups/{name}/members?results=true&", "members")
        return [json.loads(member["result"]) for member in members]

    def items(self, job: Any) -> Sequence[Any]:
        values, after = list[Any](), ""
        while True:
            page = self.call("GET", f"/tasks/{job}/stream?wait_ms={WAIT_MS}{after}")
            values += [json.loads(one["value"]) for one in page["events"] if one["kind"] == "item"]
            if page["ended"]:
                return values
            after = f"&after={page['next']}"

    def labels(self, count: int) -> Sequence[str]:
        tasks = self.pages("/tasks?", "tasks")
        return [task["label"] for task in itertools.islice(tasks, count)]

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        for some in chunks(bodies, MESSAGES_MAX):
            messages = [{"body": body} for body in some]
            self.call("POST", f"/queues/{queue}/messages", {"messages": messages})

    def take(self, queue: str, count: int) -> Sequence[str]:
        bodies, request = list[str](), {"count": min(count, MESSAGES_MAX), "wait_ms": WAIT_MS}
        while len(bodies) < count:
            messages = self.call("POST", f"/queues/{queue}/reservations", request)["messages"]
            handles = [{key: one[key] for key in ("id", "reservation_id")} for one in messages]
            self.call("POST", f"/queues/{queue}/acks", {"messages": handles})
            bodies += [one["body"] for one in messages]
        return bodies


if __name__ == "__main__":
    Http().serve()
