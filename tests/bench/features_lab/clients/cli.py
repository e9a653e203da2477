"""The CLI, with one process for each command, as in a shell script."""

import json
import os
import subprocess
import uuid
from collections.abc import Sequence
from typing import Any

from features_lab.clients.base import Client, payload


def run(*words: str, stdin: str = "") -> str:
    command = [os.environ["CLI_PROGRAM"], *words]
    return subprocess.check_output(command, input=stdin, text=True)


def json_lines(text: str) -> list[Any]:
    return list(map(json.loads, text.splitlines()))


class Cli(Client):
    def submit(self, function: str, *arguments: Any) -> Any:
        return run("task", "submit", function, "-", stdin=payload(arguments)).strip()

    def result(self, job: Any) -> Any:
        run("task", "wait", job)
        return json.loads(run("task", "result", job))

    def invoke(self, function: str, argument: Any) -> Any:
        return json.loads(run("code", "invoke", function, "-", stdin=payload([argument])))

    def signal(self, job: Any, value: Any) -> None:
        run("task", "signal", job, "go", json.dumps(value))

    def group(self, function: str, arguments: Sequence[Any]) -> Sequence[Any]:
        name = uuid.uuid4().hex
        run("task", "group", "create", name)
        for argument in arguments:
            run("task", "submit", function, payload([argument]), "--group", name)
        run("task", "group", "seal", name)
        run("task", "group", "status", name, "--wait")
        return json_lines(run("task", "group", "results", name))

    def items(self, job: Any) -> Sequence[Any]:
        events = json_lines(run("task", "stream", job, "--json"))
        return [json.loads(event["value"]) for event in events if event["kind"] == "item"]

    def labels(self, count: int) -> Sequence[str]:
        tasks = list[Any]()
        while len(tasks) < count:
            previous = [f"--previous={task['id']}" for task in tasks[-1:]]
            tasks += json.loads(run("task", "list", "--per-page=100", "--json", *previous))["tasks"]
        return [task["label"] for task in tasks[:count]]

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        run("queue", "post", queue, "--file", "-", stdin="\n".join(bodies))

    def take(self, queue: str, count: int) -> Sequence[str]:
        messages = json_lines(run("queue", "follow", queue, f"--count={count}", "--json"))
        return [message["body"] for message in messages]


if __name__ == "__main__":
    Cli().serve()
