"""Messages with an ordering key: the next one of a key comes when the one before is acknowledged, and not sooner."""

import functools
import time

from workloads import Workload

KEYS, CLIENTS = 6, 3
BACKLOG_MAX = 30
LEASE_MS = 4000
STUCK_S = 30


class Keys(Workload):
    name = "ordering-keys"
    queue = "ordered"

    def set_up(self):
        self.next, self.done = [0] * KEYS, [0] * KEYS
        self.sure("PUT", f"{self.project}/queues/{self.queue}", {})

    def clients(self):
        return [functools.partial(self.post, key) for key in range(KEYS)] + [self.work] * CLIENTS

    def post(self, key):
        if self.next[key] - self.done[key] > BACKLOG_MAX:
            time.sleep(0.05)
            return
        message = {"body": f"{key} {self.next[key]}", "ordering_key": f"key-{key}"}
        self.sure("POST", f"{self.project}/queues/{self.queue}/messages", {"messages": [message]})
        self.next[key] += 1
        time.sleep(self.chance.uniform(0.01, 0.1))

    def work(self):
        body = {"count": 4, "timeout_ms": LEASE_MS}
        t_inv = time.monotonic()
        answer = self.sure("POST", f"{self.project}/queues/{self.queue}/reservations", body)
        t_ok = time.monotonic()
        for message in answer.body["messages"]:
            # One whose lease was over when the answer came is shown without a body.
            if "body" not in message:
                continue
            key, number = map(int, message["body"].split())
            self.note(what="got", key=key, number=number, t_inv=t_inv, t_ok=t_ok)
            if not self.stopping.is_set() and self.chance.random() < 0.1:
                continue  # It is forgotten, and comes again.
            handle = {"id": message["id"], "reservation_id": message["reservation_id"]}
            t_ack = time.monotonic()
            acked = self.sure("POST", f"{self.project}/queues/{self.queue}/acks", {"messages": [handle]})
            self.note(what="ack", key=key, number=number, t_inv=t_ack, t_ok=time.monotonic(), status=acked.status)
            if acked.status == 200:
                self.done[key] = max(self.done[key], number + 1)

    def settle(self):
        """For as long as there is progress: the machine may be busy."""
        moved_at = time.monotonic()
        while self.done != self.next and time.monotonic() < moved_at + STUCK_S:
            before = sum(self.done)
            self.work()
            moved_at = time.monotonic() if sum(self.done) > before else moved_at
        self.note(what="end", posted=self.next, done=self.done)

    @staticmethod
    def check(history):
        lines = history.of(Keys.name)
        acked, first = {}, {}
        for line in lines:
            if line["what"] == "end":
                continue
            place = (line["key"], line["number"])
            if line["what"] == "ack":
                acked[place] = min(line["t_inv"], acked.get(place, line["t_inv"]))
            else:
                first[place] = min(line["t_ok"], first.get(place, line["t_ok"]))
        violations = [f"{number} of key {key} came at {t_ok:.3f}, before {number - 1} was acknowledged"
                      for (key, number), t_ok in first.items() if number and t_ok < acked.get((key, number - 1), t_ok + 1)]
        ends = [line for line in lines if line["what"] == "end"]
        violations += [f"posted were {end['posted']} messages, done {end['done']}" for end in ends if end["posted"] != end["done"]]
        return violations, len(first) if ends else 0
