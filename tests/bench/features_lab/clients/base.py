"""The loads, in terms of the calls that each interface implements.

A client is a program that reads one JSON request per line, and responds with one line:

| request | what the client does | response |
|---|---|---|
| `{"load": …, "name": …, "inputs": […]}` | It prepares the load for a function or queue. | null |
| `"run"` | It runs the load. Only this is measured. | null |
| `"outputs"` | It reports what the load has received. | a list |

`node_sdk.cjs` and `crates/client/examples/bench_features.rs` implement the same loads.
"""

import json
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

Item = TypeVar("Item")
Run = Callable[[], Sequence[Any]]
WAIT_MS = 25_000
TASKS_MAX, MESSAGES_MAX = 1000, 100


def chunks(items: Sequence[Item], size: int) -> Iterator[Sequence[Item]]:
    return (items[first : first + size] for first in range(0, len(items), size))


def payload(arguments: Sequence[Any]) -> str:
    """What an SDK sends for a call."""
    return json.dumps({"args": arguments})


class Client:
    """An interface overrides the calls that its cases need. A job is whatever `submit` returns."""

    def submit(self, function: str, *arguments: Any) -> Any:
        return self.submit_all(function, [arguments])[0]

    def submit_all(self, function: str, calls: Sequence[Sequence[Any]]) -> Sequence[Any]:
        return [self.submit(function, *arguments) for arguments in calls]

    def result(self, job: Any) -> Any:
        raise NotImplementedError

    def invoke(self, function: str, argument: Any) -> Any:
        raise NotImplementedError

    def signal(self, job: Any, value: Any) -> None:
        raise NotImplementedError

    def group(self, function: str, arguments: Sequence[Any]) -> Sequence[Any]:
        """Returns the members' results."""
        raise NotImplementedError

    def items(self, job: Any) -> Sequence[Any]:
        """Reads the job's stream to its end."""
        raise NotImplementedError

    def labels(self, count: int) -> Sequence[str]:
        """Those of the project's newest tasks."""
        raise NotImplementedError

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        raise NotImplementedError

    def take(self, queue: str, count: int) -> Sequence[str]:
        """Receives and acknowledges that many messages."""
        raise NotImplementedError

    def finish(self) -> None:
        """Waits for what the load has left running."""

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        calls = [[one] for one in inputs]
        waiting = self.submit_all(name, [[] for _ in inputs]) if load == "signal" else []

        def signal(job: Any, value: Any) -> Any:
            self.signal(job, value)
            return self.result(job)

        def submit() -> list[Any]:
            self.submit_all(name, calls)
            return []

        def round_trip(bodies: Sequence[str]) -> Sequence[str]:
            self.post(name, bodies)
            return self.take(name, len(bodies))

        loads: dict[str, Run] = {
            "one_by_one": lambda: [self.result(self.submit(name, one)) for one in inputs],
            "together": lambda: [self.result(job) for job in self.submit_all(name, calls)],
            "invoke": lambda: [self.invoke(name, one) for one in inputs],
            "signal": lambda: list(map(signal, waiting, inputs)),
            "group": lambda: self.group(name, inputs),
            "stream": lambda: [self.items(self.submit(name, one)) for one in inputs],
            "submit": submit,
            "list": lambda: self.labels(len(inputs)),
            "messages": lambda: [round_trip([one])[0] for one in inputs],
            "message_batches": lambda: round_trip(inputs),
        }
        return loads[load]

    def serve(self) -> None:
        run: Run = list
        outputs: Sequence[Any] = []
        for request in map(json.loads, sys.stdin):
            if request == "run":
                outputs = run()
            elif request == "outputs":
                self.finish()
            else:
                run = self.prepare(**request)
            print(json.dumps(outputs if request == "outputs" else None), flush=True)
