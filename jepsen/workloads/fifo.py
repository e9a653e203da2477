"""An SQS FIFO queue: each group has one holder at a time and keeps its order, and a send that is
repeated under its deduplication id stores one message.

Each group has one producer, which numbers its messages. Consumers delete a group's messages in
order, and sometimes release or abandon the rest. Sends have no idempotency key, so deduplication
alone makes their retries safe.

Groups have no order among them, because a returned one goes behind the others. The simulator checks
that none starves: here a receive with an unknown outcome may hold any group.
"""

import collections
import functools
import itertools
import json
import time

import sqs_client
from clients import clusters
from workloads import LEASE_EPSILON_S, LEASE_RATE, REQUEST_S, SURE_S, Workload

QUEUE = "groups.fifo"
GROUPS, CONSUMERS = 4, 3
BACKLOG_MAX = 30
VISIBILITY_S = 3
# With `SURE_S` for the repeat itself, this stays inside the deduplication window of 300 s.
REPEAT_WITHIN_S = 60
STUCK_S = 30


class Fifo(Workload):
    name = "fifo"

    def set_up(self) -> None:
        self.key = json.loads(self.command("access-key", "create", "--json", "--name", "chaos"))
        created = self.until_known(
            "CreateQueue", {"QueueName": QUEUE, "Attributes": {"FifoQueue": "true"}}
        )
        if created.status != 200:
            raise clusters.Failed(f"CreateQueue: {created}")
        self.queue = {"QueueUrl": created.body["QueueUrl"]}
        # When each message was first sent, and how many seem to be deleted.
        self.sent_at, self.deleted = [[] for _ in range(GROUPS)], [0] * GROUPS

    def once(self, action: str, fields: dict) -> clusters.Answer | None:
        """One request to any node. `None` if it failed, or its outcome is unknown."""
        url = self.chance.choice(self.lab.urls)
        try:
            response = sqs_client.request(url, self.key, action, fields, REQUEST_S)
            if response.status not in (500, 503):
                return response
        except (clusters.Unsent, clusters.Unknown):
            pass
        time.sleep(0.05)
        return None

    def until_known(self, action: str, fields: dict) -> clusters.Answer:
        deadline = time.monotonic() + SURE_S
        while time.monotonic() < deadline:
            if response := self.once(action, fields):
                return response
        raise clusters.NotRecovered(f"{action} has no outcome after {SURE_S} s")

    def clients(self) -> list:
        producers = [functools.partial(self.produce, group) for group in range(GROUPS)]
        return producers + [self.consume] * CONSUMERS

    def produce(self, group: int) -> None:
        sent_at = self.sent_at[group]
        if len(sent_at) - self.deleted[group] < BACKLOG_MAX:
            first, count = len(sent_at), self.chance.randint(1, 4)
            sent_at += [time.monotonic()] * count
            self.send(group, list(range(first, first + count)))
        # Often a message that is deleted by now.
        number = max(0, len(sent_at) - self.chance.randint(1, BACKLOG_MAX))
        if self.chance.random() < 0.4 and time.monotonic() < sent_at[number] + REPEAT_WITHIN_S:
            self.send(group, [number])
        self.stopping.wait(self.chance.uniform(0.05, 0.3))

    def send(self, group: int, numbers: list[int]) -> None:
        entries = [
            {
                "MessageBody": f"{group} {number}",
                "MessageGroupId": f"group-{group}",
                "MessageDeduplicationId": f"{group}-{number}",
            }
            for number in numbers
        ]
        self.note(what="sending", group=group, numbers=numbers)
        if len(entries) == 1:
            response = self.until_known("SendMessage", self.queue | entries[0])
            results = [response.body | {"Id": numbers[0]}] if response.status == 200 else []
        else:
            entries = [one | {"Id": str(n)} for n, one in zip(numbers, entries, strict=True)]
            response = self.until_known("SendMessageBatch", self.queue | {"Entries": entries})
            results = response.body.get("Successful", [])
        for result in results:
            self.note(what="sent", group=group, number=int(result["Id"]), id=result["MessageId"])
        if len(results) != len(numbers):
            self.note(what="refused", why=f"a send to group {group}: {response}")

    def consume(self) -> None:
        fields = {
            "MaxNumberOfMessages": self.chance.choice([1, 3, 10]),
            "VisibilityTimeout": VISIBILITY_S,
            "WaitTimeSeconds": self.chance.choice([0, 1]),
        }
        t_inv = time.monotonic()
        response = self.once("ReceiveMessage", self.queue | fields)
        t_ok = time.monotonic()
        if response is None:
            return
        if response.status != 200:
            self.note(what="refused", why=f"a receive: {response}")
        runs = collections.defaultdict(list)
        for message in response.body.get("Messages", []):
            group, number = map(int, message["Body"].split())
            runs[group].append(
                {"number": number, "id": message["MessageId"], "handle": message["ReceiptHandle"]}
            )
        for group, run in runs.items():
            self.note(what="received", group=group, messages=run, t_inv=t_inv, t_ok=t_ok)
        for group, run in runs.items():
            self.process(group, run)
        if not runs:
            time.sleep(0.05)

    def process(self, group: int, run: list[dict]) -> None:
        for index, message in enumerate(run):
            draw = 1.0 if self.stopping.is_set() else self.chance.random()
            if draw < 0.02:
                return  # The rest comes back after the visibility timeout.
            if draw < 0.1:
                for rest in run[index:]:
                    self.finish("released", rest, "ChangeMessageVisibility", VisibilityTimeout=0)
                return
            if not self.finish("deleted", message, "DeleteMessage"):
                return
            self.deleted[group] = max(self.deleted[group], message["number"] + 1)

    def finish(self, what: str, message: dict, action: str, **fields: int) -> bool:
        handle, t_inv = message["handle"], time.monotonic()
        status = self.until_known(action, self.queue | {"ReceiptHandle": handle} | fields).status
        self.note(what=what, handle=handle, status=status, t_inv=t_inv, t_ok=time.monotonic())
        return status == 200

    def settle(self) -> None:
        smallest, progress_at = float("inf"), time.monotonic()
        while smallest and time.monotonic() < progress_at + STUCK_S:
            self.consume()
            size = self.sure("GET", f"{self.project}/queues/{QUEUE}").body["size"]
            if size < smallest:
                smallest, progress_at = size, time.monotonic()
        self.note(what="end", left=size)

    @staticmethod
    def check(history) -> tuple[list[str], int]:
        lines = collections.defaultdict(list)
        for line in history.of(Fifo.name):
            lines[line["what"]].append(line)
        violations = [f"refused: {line['why']}" for line in lines["refused"]]
        violations += [f"{end['left']} messages are left" for end in lines["end"] if end["left"]]
        for rule in check_identity, check_order, check_one_holder, check_deletes:
            violations += rule(lines)
        has_repeat = len(lines["sent"]) > len({place(one, one) for one in lines["sent"]})
        has_run = any(len(line["messages"]) > 1 for line in lines["received"])
        return violations, len(lines["received"]) if lines["end"] and has_repeat and has_run else 0


def place(line: dict, message: dict) -> tuple[int, int]:
    return line["group"], message["number"]


def deliveries(lines: dict) -> list[tuple[dict, dict]]:
    return [(receive, message) for receive in lines["received"] for message in receive["messages"]]


def visible_at(receive: dict) -> float:
    """The earliest time at which the messages of a receive can time out."""
    return receive["t_inv"] + VISIBILITY_S * LEASE_RATE - LEASE_EPSILON_S


def first_deletes(lines: dict) -> dict[tuple[int, int], float]:
    """When a delete of each message was first sent, whatever its result."""
    places = {message["handle"]: place(receive, message) for receive, message in deliveries(lines)}
    latest_first = sorted(lines["deleted"], key=lambda line: -line["t_inv"])
    return {places[line["handle"]]: line["t_inv"] for line in latest_first}


def check_identity(lines: dict) -> list[str]:
    """Each message was sent, and has one id however often it was sent."""
    sending = {(line["group"], number) for line in lines["sending"] for number in line["numbers"]}
    ids = collections.defaultdict(set)
    for line, message in deliveries(lines) + [(line, line) for line in lines["sent"]]:
        ids[place(line, message)].add(message["id"])
    violations = [f"{at} was received, but never sent" for at in ids if at not in sending]
    violations += [f"{at} was stored as {sorted(ids[at])}" for at in ids if len(ids[at]) > 1]
    owners = collections.Counter(message for found in ids.values() for message in found)
    return violations + [f"different messages have the id {m}" for m in owners if owners[m] > 1]


def check_order(lines: dict) -> list[str]:
    """A run has no gaps, and starts only after a delete of its predecessor was sent."""
    violations, deleted_at = [], first_deletes(lines)
    for receive in lines["received"]:
        group, numbers = receive["group"], [one["number"] for one in receive["messages"]]
        if numbers != list(range(numbers[0], numbers[0] + len(numbers))):
            violations.append(f"one receive has {numbers} of group {group}")
        if numbers[0] and receive["t_ok"] < deleted_at.get((group, numbers[0] - 1), float("inf")):
            violations.append(f"{(group, numbers[0])} was received before its predecessor's delete")
    return violations


def check_one_holder(lines: dict) -> list[str]:
    """Of two receives of a group, one can have ended before the other returned.

    A message that is released from the front of a run may be received while the rest is held.
    """
    finished_at = {line["handle"]: line["t_inv"] for line in lines["deleted"] + lines["released"]}

    def may_follow(first: dict, second: dict) -> bool:
        held = [
            one["number"]
            for one in first["messages"]
            if second["t_ok"] < min(visible_at(first), finished_at.get(one["handle"], float("inf")))
        ]
        front = range(first["messages"][0]["number"], min(held, default=0))
        is_free = not held or all(one["number"] in front for one in second["messages"])
        return is_free and first["t_inv"] < second["t_ok"]

    violations = []
    receives = sorted(lines["received"], key=lambda line: (line["group"], line["t_inv"]))
    for index, first in enumerate(receives):
        for second in itertools.islice(receives, index + 1, None):
            if second["group"] != first["group"] or second["t_inv"] > visible_at(first):
                break
            if not may_follow(first, second) and not may_follow(second, first):
                violations.append(
                    f"group {first['group']} has two holders, "
                    f"from {first['t_ok']:.3f} and from {second['t_ok']:.3f}"
                )
    return violations


def check_deletes(lines: dict) -> list[str]:
    """No message disappears without a delete, and none returns after a delete that was in time.

    A delete with a superseded handle also answers 200, so a late one proves nothing.
    """
    receives = {one["handle"]: (receive, one) for receive, one in deliveries(lines)}
    gone_at = {}
    for delete in lines["deleted"]:
        receive, message = receives[delete["handle"]]
        if delete["status"] == 200 and delete["t_ok"] < visible_at(receive):
            gone_at.setdefault(place(receive, message), delete["t_ok"])
    violations = [
        f"{place(receive, message)} was received again after its delete"
        for receive, message in deliveries(lines)
        if receive["t_inv"] > gone_at.get(place(receive, message), float("inf"))
    ]
    if any(end["left"] == 0 for end in lines["end"]):
        lost = {place(line, line) for line in lines["sent"]} - set(first_deletes(lines))
        violations += [f"{at} was sent and is lost" for at in sorted(lost)]
    return violations
