"""The Python SDK, as its guides use it."""

import functools
import itertools
import threading
from collections.abc import Sequence
from typing import Any

import bessemer
from features_lab import app
from features_lab.clients.base import Client

CONSUMERS = 16


class PythonSdk(Client):
    consumer: threading.Thread | None = None

    def submit(self, function: str, *arguments: Any) -> Any:
        return getattr(app, function).submit(*arguments)

    def submit_all(self, function: str, calls: Sequence[Sequence[Any]]) -> Sequence[Any]:
        return bessemer.submit_all([getattr(app, function).call(*one) for one in calls])

    def result(self, job: Any) -> Any:
        return job.result()

    def invoke(self, function: str, argument: Any) -> Any:
        return getattr(app, function).invoke(argument)

    def signal(self, job: Any, value: Any) -> None:
        job.signal("go", value)

    def group(self, function: str, arguments: Sequence[Any]) -> Sequence[Any]:
        return bessemer.group(map(getattr(app, function).call, arguments)).submit().results()

    def items(self, job: Any) -> Sequence[Any]:
        return [event.value for event in job.stream() if event.kind == "item"]

    def labels(self, count: int) -> Sequence[str]:
        return [task["label"] for task in itertools.islice(bessemer.list_tasks(), count)]

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        bessemer.Queue(queue).post_all(bodies)

    def take(self, queue: str, count: int) -> Sequence[str]:
        if count == 1:
            (message,) = bessemer.Queue(queue).reserve(wait=20)
            message.ack()
            return [message.body]
        bodies, stop = list[str](), threading.Event()

        def handle(message: bessemer.Message) -> None:
            bodies.append(message.body)
            if len(bodies) == count:
                stop.set()

        consume = functools.partial(bessemer.Queue(queue).consume, concurrency=CONSUMERS, stop=stop)
        self.consumer = threading.Thread(target=consume, args=[handle], daemon=True)
        self.consumer.start()
        stop.wait()
        return bodies

    def finish(self) -> None:
        """A consumer stops only when its last long poll has ended."""
        if self.consumer:
            self.consumer.join()


if __name__ == "__main__":
    PythonSdk().serve()
