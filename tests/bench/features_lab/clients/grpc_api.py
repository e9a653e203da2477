"""The unary gRPC calls, from grpcio, with the types of the Rust client's descriptors."""

import itertools
import json
import os
import urllib.parse
import uuid
from collections.abc import Iterator, Sequence
from typing import Any

import grpc
from features_lab.clients.base import MESSAGES_MAX, TASKS_MAX, WAIT_MS, Client, chunks, payload
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from testkit import ROOT

DESCRIPTORS = ROOT / "crates/client/descriptors/latest.bin"


class Grpc(Client):
    def __init__(self) -> None:
        address = urllib.parse.urlsplit(os.environ["BESSEMER_URL"]).netloc
        channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
        self.project = os.environ["BESSEMER_PROJECT"]
        self.metadata = [("authorization", f"Bearer {os.environ['BESSEMER_TOKEN']}")]
        self.methods: dict[str, tuple[Any, Any]] = {}
        pool, type_of = descriptor_pool.Default(), message_factory.GetMessageClass
        for file in descriptor_pb2.FileDescriptorSet.FromString(DESCRIPTORS.read_bytes()).file:
            added = pool.AddSerializedFile(file.SerializeToString())
            for service in added.services_by_name.values():
                for method in service.methods:
                    request, response = type_of(method.input_type), type_of(method.output_type)
                    path = f"/{service.full_name}/{method.name}"
                    stub = channel.unary_unary(path, request.SerializeToString, response.FromString)
                    self.methods[method.name] = stub, request

    def call(self, method: str, **fields: Any) -> Any:
        stub, request = self.methods[method]
        return stub(request(project=self.project, **fields), metadata=self.metadata)

    def pages(self, method: str, field: str, **fields: Any) -> Iterator[Any]:
        previous = ""
        while True:
            page = self.call(method, per_page=100, previous=previous, **fields)
            yield from getattr(page, field)
            if not (previous := page.next):
                return

    def submit_all(self, function: str, calls: Sequence[Sequence[Any]]) -> Sequence[Any]:
        tasks = [{"code": function, "payload": payload(one).encode()} for one in calls]
        responses = (self.call("SubmitTasks", tasks=some) for some in chunks(tasks, TASKS_MAX))
        return [job for response in responses for job in response.ids]

    def result(self, job: Any) -> Any:
        return json.loads(self.call("GetTaskResult", task=job, wait_ms=WAIT_MS).body)

    def invoke(self, function: str, argument: Any) -> Any:
        request = {"code": function, "payload": payload([argument]).encode(), "wait_ms": WAIT_MS}
        return json.loads(self.call("InvokeCode", **request).result.body)

    def signal(self, job: Any, value: Any) -> None:
        self.call("SignalTask", task=job, name="go", value=json.dumps(value))

    def group(self, function: str, arguments: Sequence[Any]) -> Sequence[Any]:
        name = uuid.uuid4().hex
        tasks = [{"code": function, "payload": payload([one]).encode()} for one in arguments]
        self.call("CreateTaskGroup", name=name)
        for some in chunks(tasks, TASKS_MAX):
            self.call("AddTaskGroupMembers", group=name, tasks=[{"task": one} for one in some])
        self.call("SealTaskGroup", group=name)
        self.call("GetTaskGroup", group=name, wait_ms=WAIT_MS)
        members = self.pages("ListTaskGroupMembers", "members", group=name, results=True)
        return [json.loads(member.result) for member in members]

    def items(self, job: Any) -> Sequence[Any]:
        values, after = list[Any](), ""
        while True:
            page = self.call("ReadStream", task=job, after=after, wait_ms=WAIT_MS)
            values += [json.loads(event.value) for event in page.events if event.value]
            if page.ended:
                return values
            after = page.next

    def labels(self, count: int) -> Sequence[str]:
        return [task.label for task in itertools.islice(self.pages("ListTasks", "tasks"), count)]

    def post(self, queue: str, bodies: Sequence[str]) -> None:
        for some in chunks(bodies, MESSAGES_MAX):
            self.call(
                "PostMessages", queue=queue, messages=[{"body": one.encode()} for one in some]
            )

    def take(self, queue: str, count: int) -> Sequence[str]:
        bodies, request = list[str](), {"count": min(count, MESSAGES_MAX), "wait_ms": WAIT_MS}
        while len(bodies) < count:
            messages = self.call("ReserveMessages", queue=queue, **request).messages
            handles = [{"id": one.id, "reservation_id": one.reservation_id} for one in messages]
            self.call("AckMessages", queue=queue, messages=handles)
            bodies += [one.body.decode() for one in messages]
        return bodies


if __name__ == "__main__":
    Grpc().serve()
