"""What a case needs in the cluster, and how its outputs are checked. None of this is timed."""

import json
import re
import uuid
from collections.abc import Iterator
from typing import Any

import testkit as clusters
from features_lab import blocked_app
from features_lab.lab import Lab
from flow import submit
from jobs_load import TIMEOUT_S
from loads import Api, connect


def listed(api: Api, query: str) -> Iterator[dict[str, Any]]:
    previous = ""
    while True:
        page = api.call("GET", f"/tasks?per_page=100&{query}{previous}")
        yield from page["tasks"]
        if not page.get("next"):
            return
        previous = f"&previous={page['next']}"


def cancel(api: Api, ids: list[str]) -> None:
    for first in range(0, len(ids), 1000):
        remaining = ids[first : first + 1000]
        while remaining:
            remaining = api.call("POST", "/task-cancellations", {"tasks": remaining})["remaining"]


class Fixture:
    """Every function returns its argument, so by default the outputs must equal the inputs."""

    def __init__(self, lab: Lab, interface: str, name: str, inputs: list[Any], units: int) -> None:
        self.lab, self.interface = lab, interface
        self.name, self.inputs, self.units = name, inputs, units

    def set_up(self) -> None:
        """May replace `name`, `inputs` and `units`, which the client has not received yet."""

    def wait_ready(self) -> None:
        """Runs when the client has prepared the load."""

    def is_right(self, outputs: list[Any]) -> bool:
        """Also removes what would slow later loads."""
        return outputs == self.inputs


class Suspended(Fixture):
    """Jobs that wait for a signal."""

    def wait_ready(self) -> None:
        if self.interface == "dbos":
            return
        with self.lab.api(self.interface) as api:

            def all_wait() -> bool:
                return len(list(listed(api, f"code={self.name}&suspended=true"))) == self.units

            clusters.wait_until("the jobs wait for their signals", TIMEOUT_S, all_wait)


class Submitted(Fixture):
    """A paused function, whose waiting tasks show what was submitted."""

    def set_up(self) -> None:
        with self.lab.api(self.interface) as api:
            api.call("POST", f"/codes/{self.name}/pause")

    def take_tasks(self) -> list[dict[str, Any]]:
        with self.lab.api(self.interface) as api:
            tasks = list(listed(api, f"code={self.name}&state=waiting&preview=true"))
            cancel(api, [task["id"] for task in tasks])
        return tasks

    def is_right(self, outputs: list[Any]) -> bool:
        previews = [task["payload_preview"] for task in self.take_tasks()]
        found = [text for preview in previews for text in re.findall(r"\w{20,}", preview)]
        return sorted(found) == sorted(self.inputs)


class Listed(Submitted):
    """The project's newest tasks, whose labels are the inputs."""

    def set_up(self) -> None:
        super().set_up()
        with self.lab.api(self.interface) as api:
            submit(api, [{"code": self.name, "label": text} for text in self.inputs])

    def is_right(self, outputs: list[Any]) -> bool:
        self.take_tasks()
        return outputs == self.inputs[::-1]


class Queue(Fixture):
    """A new queue, which must be empty afterwards."""

    def set_up(self) -> None:
        self.name = f"q{uuid.uuid4().hex}"
        with self.lab.api(self.interface) as api:
            api.call("PUT", f"/queues/{self.name}", {})

    def is_right(self, outputs: list[Any]) -> bool:
        with self.lab.api(self.interface) as api:
            left = api.call("GET", f"/queues/{self.name}")["size"]
        return not left and sorted(outputs) == sorted(self.inputs)


class Blocked(Fixture):
    """For each job of the load, another function has a waiting task and no worker."""

    def set_up(self) -> None:
        self.lab.register_blocked()
        numbers = range(min(self.units, blocked_app.COUNT))
        tasks = [{"code": f"blocked-{number}"} for number in numbers]
        with self.lab.api(self.interface) as api:
            self.ids = api.call("POST", "/tasks", {"tasks": tasks})["ids"]

    def is_right(self, outputs: list[Any]) -> bool:
        with self.lab.api(self.interface) as api:
            still_waits = api.call("GET", f"/tasks/{self.ids[0]}")["state"] == "waiting"
            cancel(api, self.ids)
        return still_waits and super().is_right(outputs)


class Program(Fixture):
    """A shell command that the nodes run, and that returns its payload."""

    def set_up(self) -> None:
        self.lab.upload_program(self.interface, self.name)

    def is_right(self, outputs: list[Any]) -> bool:
        return outputs == [{"args": [text]} for text in self.inputs]


class Pages(Fixture):
    """A project with a queue and a task for each input. The unit is a page that shows them."""

    def set_up(self) -> None:
        texts, cluster = sorted(self.inputs), self.lab.cluster
        project, is_new = self.lab.project(f"pages-{len(texts)}")
        with connect(cluster, project) as api:
            if is_new:
                fill(api, texts)
            newest = next(listed(api, "code=parked"))["id"]
        # Each path, and a text that its page must show.
        pages = {
            "": "Overview",
            "/queues": texts[0],
            f"/queues/{texts[-1]}": texts[-1],
            "/tasks": "parked",
            f"/tasks/{newest}": texts[-1],
        }
        self.name, self.units = project.token, len(pages)
        self.inputs = [[f"/ui/p/{project.id}{path}", text] for path, text in pages.items()]


def fill(api: Api, texts: list[str]) -> None:
    api.call("PUT", "/codes/parked", {"command": "true"})
    api.call("POST", "/codes/parked/pause")
    submit(api, [{"code": "parked", "payload": json.dumps(text)} for text in texts])
    posts = [{"post": {"queue": text, "messages": [{"body": text}]}} for text in texts]
    for first in range(0, len(posts), 100):
        api.call("POST", "/transactions", {"commands": posts[first : first + 100]})
