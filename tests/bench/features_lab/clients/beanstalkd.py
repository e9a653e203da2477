"""The beanstalkd protocol, over one connection."""

import json
import os
import pathlib
from collections.abc import Sequence
from typing import Any

from features_lab.clients.base import Client, Run
from testkit.beanstalkd import Connection


class Beanstalkd(Client):
    def __init__(self) -> None:
        cluster = json.loads(pathlib.Path(os.environ["CLUSTER_FILE"]).read_text())
        self.connection = Connection(cluster["nodes"][0]["beanstalkd"])
        self.watched = "default"

    def prepare(self, load: str, name: str, inputs: list[Any]) -> Run:
        for command in f"use {name}", f"watch {name}", f"ignore {self.watched}":
            self.connection.call(command)
        self.watched = name
        return super().prepare(load, name, inputs)

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        for body in bodies:
            self.connection.put(body.encode())

    def take(self, queue: str, count: int) -> Sequence[str]:
        bodies = []
        for _ in range(count):
            self.connection.send("reserve-with-timeout 20")
            line, body = self.connection.read()
            if body is None or self.connection.call(f"delete {line.split()[1]}") != "DELETED":
                raise RuntimeError(f"No job was reserved and deleted: {line}")
            bodies.append(body.decode())
        return bodies


if __name__ == "__main__":
    Beanstalkd().serve()
