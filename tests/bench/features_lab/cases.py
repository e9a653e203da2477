"""What is measured: the cases, their interfaces, and their seeded inputs."""

import base64
import dataclasses
import random
from collections.abc import Callable, Sequence
from typing import Any

from features_lab import fixtures

PEER = "dbos"
SDKS = ("python", "node", "rust")
# These submit to the Python SDK's worker.
APIS = ("cli", "http", "grpc")
BATCHES = (*SDKS, *APIS, "sqs")
QUEUES = (*BATCHES, "beanstalkd")
# The Rust SDK has no groups, `wait_tasks`, `invoke` or task listing of its own.
SCRIPTED = ("python", "node")
SIZES = {"small": 1, "large": 10}
LARGE_BYTES = 256 << 10
WORKFLOW_STEPS = 10
# In these loads the CLI starts a process for each unit, so it gets fewer units.
CLI_SHARES = {"one_by_one": 0.4, "invoke": 0.4, "signal": 0.6, "messages": 0.2, "group": 0.1}


def as_one_argument(texts: list[str]) -> list[Any]:
    return [texts]


def as_workflows(texts: list[str]) -> list[Any]:
    return [texts[first : first + WORKFLOW_STEPS] for first in range(0, len(texts), WORKFLOW_STEPS)]


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    unit: str
    # The units of the small input, before the seed varies them by up to 10%.
    count: int
    # A method of `clients.base.Client`, and the function that it calls.
    load: str
    function: str
    interfaces: Sequence[str]
    fixture: type[fixtures.Fixture] = fixtures.Fixture
    # Turns one text for each unit into the load's inputs.
    shape: Callable[[list[str]], list[Any]] = list
    # The length of each text. By default it varies from 20 to 60.
    text_bytes: int = 0
    # How many times as fast as the peer the Python SDK should be.
    target: float = 0

    def units(self, interface: str, size: str, seed: int, scale: float) -> int:
        share = CLI_SHARES.get(self.load, 1) if interface == "cli" else 1
        variation = random.Random(f"{seed} {self.name}").uniform(0.9, 1.1)
        return SIZES[size] * max(1, round(self.count * share * scale * variation))

    def inputs(self, units: int, seed: int) -> list[Any]:
        source = random.Random(f"{seed} {self.name} {units}")
        lengths = [self.text_bytes or source.randint(20, 60) for _ in range(units)]
        texts = [base64.b64encode(source.randbytes(one), b"xy")[:one].decode() for one in lengths]
        return self.shape(texts)


JOBS = (*SDKS, *APIS, PEER)
FLOWS = (*SDKS, PEER)
BULK = (*SDKS, "http", "grpc")
CASES = [
    Case("job", "job", 10, "one_by_one", "echo", JOBS, target=1.2),
    Case("large_job", "job", 3, "one_by_one", "echo", JOBS, text_bytes=LARGE_BYTES, target=3),
    Case("signal", "signal", 5, "signal", "signalled", JOBS, fixtures.Suspended, target=2),
    Case("steps", "step", 30, "one_by_one", "steps", FLOWS, shape=as_one_argument, target=1.5),
    Case("workflows", "step", 300, "together", "steps", FLOWS, shape=as_workflows),
    Case(
        "children", "child", 30, "one_by_one", "children", (*SCRIPTED, PEER), shape=as_one_argument
    ),
    Case("wait_loop", "wait", 8, "one_by_one", "waits", SCRIPTED, shape=as_one_argument),
    Case("invoke", "job", 10, "invoke", "echo", (*SCRIPTED, *APIS)),
    Case("results", "job", 50, "together", "echo", BULK),
    Case("batch", "job", 50, "together", "batched", SDKS),
    Case("group", "member", 80, "group", "echo", (*SCRIPTED, *APIS)),
    Case("stream", "item", 1000, "stream", "emits", (*SDKS, *APIS), shape=as_one_argument),
    Case("submit", "task", 300, "submit", "parked", (*BULK, "outbox"), fixtures.Submitted),
    Case("list", "task", 200, "list", "parked", (*SCRIPTED, *APIS), fixtures.Listed),
    Case("message", "message", 10, "messages", "", QUEUES, fixtures.Queue),
    Case("large_message", "message", 3, "messages", "", QUEUES, fixtures.Queue, text_bytes=60_000),
    Case("message_batches", "message", 100, "message_batches", "", BATCHES, fixtures.Queue),
    Case("blocked", "job", 85, "together", "echo", ["python"], fixtures.Blocked),
    Case("pages", "page", 80, "pages", "", ["console"], fixtures.Pages),
    Case("program", "task", 5, "invoke", "program", ["http"], fixtures.Program),
    Case("container", "task", 2, "invoke", "fresh", ["docker"], fixtures.Program),
    Case("reused_container", "task", 5, "invoke", "reused", ["docker"], fixtures.Program),
    Case("tunnel_connect", "connection", 30, "connect", "", ["tunnel"]),
    Case("tunnel_transfer", "MB each way", 5, "transfer", "", ["tunnel"]),
]
INTERFACES = list(dict.fromkeys(name for case in CASES for name in case.interfaces))


def select(words: Sequence[str]) -> list[Case]:
    """The named cases, through the named interfaces. The peer brings the Python SDK with it."""
    names = {case.name for case in CASES}.intersection(words)
    interfaces = set(INTERFACES).intersection(words) or set(INTERFACES)
    selected = []
    for case in CASES:
        wanted = interfaces.intersection(case.interfaces)
        wanted |= {"python"} if PEER in wanted else set()
        if wanted and (not names or case.name in names):
            kept = [name for name in case.interfaces if name in wanted]
            selected.append(dataclasses.replace(case, interfaces=kept))
    return selected
