"""Priorities over `/v1`: messages are delivered by priority, and in post order within one.

Each queue has one producer, which numbers its messages, and one consumer. `ranked-live` is consumed
during the faults. `ranked-stored` only fills then, so its whole order is checked afterwards.
"""

import collections
import functools
import heapq
import time

from clients import clusters
from workloads import REQUEST_S, UNDO_S, Workload

LIVE, STORED = "ranked-live", "ranked-stored"
DEFAULT = 1024
PRIORITIES = (0, 7, DEFAULT, DEFAULT, 1 << 16, (1 << 32) - 1)
BACKLOG_MAX = {LIVE: 100, STORED: 2000}
TIMEOUT_MS = 3000
STUCK_S = 30


class Priorities(Workload):
    name = "priorities"

    def set_up(self) -> None:
        self.posted, self.acked = collections.Counter(), collections.Counter()
        for queue in LIVE, STORED:
            self.sure("PUT", self.path(queue), {})

    def path(self, queue: str) -> str:
        return f"{self.project}/queues/{queue}"

    def clients(self) -> list:
        return [functools.partial(self.post, queue) for queue in (LIVE, STORED)] + [self.work]

    def post(self, queue: str) -> None:
        if self.posted[queue] - self.acked[queue] < BACKLOG_MAX[queue]:
            priorities = self.chance.choices(PRIORITIES, k=self.chance.randint(1, 6))
            ranks = [[one, n] for n, one in enumerate(priorities, self.posted[queue])]
            self.posted[queue] += len(ranks)
            messages = [
                {"body": str(number)} | ({} if priority == DEFAULT else {"priority": priority})
                for priority, number in ranks
            ]
            response = self.sure("POST", f"{self.path(queue)}/messages", {"messages": messages})
            if response.status >= 300:
                raise clusters.Failed(f"a post to {queue}: {response}")
            ranks = dict(zip(response.body["ids"], ranks, strict=True))
            self.note(what="posted", queue=queue, ranks=ranks, t_ok=time.monotonic())
        self.stopping.wait(self.chance.uniform(0.02, 0.2 if queue == LIVE else 0.6))

    def work(self) -> None:
        self.consume(LIVE, self.chance.randint(1, 5))
        self.stopping.wait(self.chance.uniform(0.02, 0.2))

    def consume(self, queue: str, count: int) -> None:
        """The reserve is sent once: the checker must know of each one whose response was lost."""
        url, token = self.chance.choice(self.lab.urls), self.lab.info["token"]
        path, body = f"{self.path(queue)}/reservations", {"count": count, "timeout_ms": TIMEOUT_MS}
        t_inv = time.monotonic()
        try:
            response = clusters.request(url, "POST", path, token, body, timeout_s=REQUEST_S)
        except clusters.Unsent:
            return
        except clusters.Unknown:
            response = None
        times = {"t_inv": t_inv, "t_ok": time.monotonic()}
        if response is None or response.status >= 300:
            self.note(what="lost", queue=queue, **times)
            return
        messages = response.body["messages"]
        if not messages:
            time.sleep(0.05)
            return
        self.note(what="reserved", queue=queue, ids=[one["id"] for one in messages], **times)
        # Some are abandoned, and must return to their place.
        kept = [one for one in messages if self.stopping.is_set() or self.chance.random() > 0.1]
        handles = [{"id": one["id"], "reservation_id": one["reservation_id"]} for one in kept]
        path = f"{self.path(queue)}/acks"
        if kept and self.sure("POST", path, {"messages": handles}).status < 300:
            self.note(what="acked", queue=queue, ids=[one["id"] for one in kept])
            self.acked[queue] += len(kept)

    def settle(self) -> None:
        for queue in STORED, LIVE:
            smallest, progress_at = float("inf"), time.monotonic()
            while smallest and time.monotonic() < progress_at + STUCK_S:
                self.consume(queue, 40)
                size = self.sure("GET", self.path(queue)).body["size"]
                if size < smallest:
                    smallest, progress_at = size, time.monotonic()
            self.note(what="end", queue=queue, left=size)

    @staticmethod
    def check(history) -> tuple[list[str], int]:
        violations, opportunities = [], []
        for queue in LIVE, STORED:
            lines = collections.defaultdict(list)
            for line in history.of(Priorities.name):
                if line["queue"] == queue:
                    lines[line["what"]].append(line)
            ranks = {one: rank for line in lines["posted"] for one, rank in line["ranks"].items()}
            found, compared = check_order(lines, ranks)
            violations += [f"{queue}: {one}" for one in found + check_acks(lines, ranks)]
            opportunities.append(compared if lines["end"] else 0)
        return violations, sum(opportunities) if all(opportunities) else 0


def check_order(lines: dict, ranks: dict[str, list[int]]) -> tuple[list[str], int]:
    """A response is sorted by (priority, number), and passes over no message that was waiting.

    A message waits from its post until its first delivery, unless a lost reserve may hold it.
    """
    violations, compared, waiting, seen = [], 0, [], set()
    posts = collections.deque(lines["posted"])
    for reserve in lines["reserved"]:
        while posts and posts[0]["t_ok"] < reserve["t_inv"]:
            for message, rank in posts.popleft()["ranks"].items():
                heapq.heappush(waiting, (rank, message))
        seen.update(reserve["ids"])
        while waiting and waiting[0][1] in seen:
            heapq.heappop(waiting)
        violations += [f"{one} was never posted" for one in reserve["ids"] if one not in ranks]
        given = [ranks[one] for one in reserve["ids"] if one in ranks]
        if given != sorted(given):
            violations.append(f"one response has (priority, number) {given}")
        compared += len(given) > 1
        is_uncertain = any(
            lost["t_inv"] < reserve["t_ok"] and reserve["t_inv"] < lost["t_ok"] + UNDO_S
            for lost in lines["lost"]
        )
        if given and waiting and not is_uncertain:
            compared += 1
            if waiting[0][0] < max(given):
                violations.append(f"{max(given)} was delivered while {waiting[0][0]} waited")
    return violations, compared


def check_acks(lines: dict, ranks: dict[str, list[int]]) -> list[str]:
    if not lines["end"]:
        return []
    if left := lines["end"][0]["left"]:
        return [f"{left} messages are left"]
    acks = collections.Counter(one for line in lines["acked"] for one in line["ids"])
    return [f"{one} was acknowledged {acks[one]} times" for one in ranks if acks[one] != 1]
