"""Push queues, redrive and a chain: every message reaches each subscriber or the error queue, and
whatever the cluster moves itself arrives exactly once.

`events` has a steady and a flaky HTTP receiver and a subscribed queue. `orders` feeds a chain of
two codes. The receivers listen in the network namespace of the lab's switch.
"""

import collections
import concurrent.futures
import ctypes
import http.server
import threading

from clients import clusters
from workloads import Workload

RETRIES = 2
RECEIVERS = ("steady", "flaky")
# Requests that the flaky receiver fails, by the last digit of a message's number. From 3 on a
# message needs a redrive, and 9 stays in the error queue.
FAILURES = {1: 1, 3: 2, 5: 3, 7: 4, 9: float("inf")}
BACKLOG_MAX, OPEN_MAX = 200, 6
SETTLE_S = 120
CLONE_NEWNET = 0x40000000
# Appends its name to the payload, or fails for a payload that matches the pattern.
STEP = (
    'set -e; payload=$(cat "$PAYLOAD_FILE"); case $payload in {fails}) exit 1;; esac; '
    'printf %s "$payload {name}" > "$RESULT_FILE"'
)


class Receiver(http.server.BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) < length:
            return  # Its node died.
        status = self.server.receive(self.path[1:], body.decode(), self.headers["Iron-Message-Id"])
        if status:
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_):
        pass


class Receivers(http.server.ThreadingHTTPServer):
    request_queue_size = 128

    def server_bind(self):
        # The inherited method also looks up the address's name.
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def handle_error(self, *_):
        """Connections break whenever a node is killed."""


def listen_in(namespace, address):
    """Moves the calling thread into the namespace, if there is one. The socket stays there."""
    if namespace is None:
        return Receivers((address, 0), Receiver)
    with open(f"/run/netns/{namespace}") as handle:
        if ctypes.CDLL(None, use_errno=True).setns(handle.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")
    return Receivers((address, 0), Receiver)


class Push(Workload):
    name = "push"

    def set_up(self):
        self.requests, self.lock = collections.Counter(), threading.Lock()
        self.sent, self.redrives = collections.Counter(), collections.Counter()
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            server = thread.submit(listen_in, self.lab.switch, self.lab.receiver_address).result()
        server.receive = self.receive
        threading.Thread(target=server.serve_forever, name=self.name, daemon=True).start()
        self.at_end.callback(server.server_close)
        self.at_end.callback(server.shutdown)

        for name, fails, then in [
            ("second", '*"7 first"', "queue:results"),
            ("first", "*3", "code:second"),
        ]:
            step = ["--command", STEP.format(name=name, fails=fails)]
            destinations = ["--on-success", then, "--on-failure", "queue:failures"]
            self.command("code", "upload", name, *step, *destinations)
        url = "http://{}:{}".format(*server.server_address)
        subscribers = [
            {"name": name, "url": f"{url}/{name}", "delivered_on_202": False} for name in RECEIVERS
        ]
        events = {
            "subscribers": [*subscribers, {"name": "copy", "url": "ironmq:///copies"}],
            "retries": RETRIES,
            "retries_delay_ms": 200,
            "timeout_ms": 1000,
            "error_queue": "push-errors",
        }
        orders = {"subscribers": [{"name": "chain", "url": "ironworker:///first"}]}
        for name in "copies", "push-errors", "results", "failures":
            self.queue("PUT", name, {})
        self.queue("PUT", "events", {"push": events})
        self.queue("PUT", "orders", {"push": orders})

    def queue(self, method, path, body=None):
        response = self.sure(method, f"{self.project}/queues/{path}", body)
        if response.status >= 300:
            raise clusters.Failed(f"{method} {path}: {response}")
        return response.body

    def receive(self, subscriber, body, message):
        """The status of the response; 0 closes the connection without one."""
        with self.lock:
            earlier = self.requests[subscriber, body]
            self.requests[subscriber, body] += 1
        failures = FAILURES.get(int(body[-1]), 0) if body[-1:].isdigit() else 0
        # It never acknowledges its 202.
        fails = subscriber == "flaky" and earlier < failures
        status = (500, 0, 202)[earlier % 3] if fails else 200
        self.note(what="request", subscriber=subscriber, body=body, id=message, status=status)
        return status

    def clients(self):
        return [self.post_events, self.post_order, self.redrive]

    def post(self, queue, count):
        bodies = [f"{queue}-{self.sent[queue] + number}" for number in range(count)]
        self.sent[queue] += count
        messages = [{"body": body} for body in bodies]
        ids = self.queue("POST", f"{queue}/messages", {"messages": messages})["ids"]
        self.note(what="posted", queue=queue, ids=dict(zip(bodies, ids, strict=True)))

    def post_events(self):
        if self.queue("GET", "events")["size"] < BACKLOG_MAX:
            self.post("events", self.chance.randint(1, 4))
        self.stopping.wait(self.chance.uniform(0.2, 0.8))

    def post_order(self):
        if self.open("first") + self.open("second") < OPEN_MAX:
            self.post("orders", 1)
        self.stopping.wait(self.chance.uniform(0.3, 1.5))

    def redrive(self):
        """Each message twice at most, or those that never succeed would swamp the receiver."""
        ids = []
        for report in self.queue("GET", "push-errors/messages?count=100")["messages"]:
            source = report["dead_letter"]["source_id"]
            self.redrives[source] += 1
            ids += [report["id"]] if self.redrives[source] <= 2 else []
        if ids:
            entries = self.queue("POST", "push-errors/redrive", {"ids": ids})["messages"]
            self.note(what="redriven", count=sum(one["result"] == "moved" for one in entries))
        self.stopping.wait(self.chance.uniform(0.5, 2.0))

    def is_idle(self):
        """Reads in the direction in which the work flows."""
        sizes = (self.queue("GET", name)["size"] for name in ("events", "orders"))
        return not any(sizes) and not self.open("first") and not self.open("second")

    def reserve_all(self, queue):
        found, request = [], {"count": 100, "timeout_ms": 3_600_000}
        while messages := self.queue("POST", f"{queue}/reservations", request)["messages"]:
            found += messages
        return found

    def settle(self):
        errors, left = [], ""
        try:
            # A redrive that timed out may still apply, but it cannot move a reserved report.
            for _ in range(2):
                clusters.wait_until("all pushes and chains end", SETTLE_S, self.is_idle, 0.2)
                errors += [one["dead_letter"] for one in self.reserve_all("push-errors")]
        except clusters.Failed as failure:
            left = str(failure)
        subscribers = self.queue("GET", "events/subscribers")["subscribers"]
        delivered = {one["name"]: one["delivered"] for one in subscribers}
        stored = {
            queue: [one["body"] for one in self.reserve_all(queue)]
            for queue in ("copies", "results", "failures")
        }
        self.note(what="end", left=left, errors=errors, delivered=delivered, **stored)

    @staticmethod
    def check(history):
        lines = collections.defaultdict(list)
        for line in history.of(Push.name):
            lines[line["what"]].append(line)
        posted = {"events": {}, "orders": {}}
        for line in lines["posted"]:
            posted[line["queue"]] |= line["ids"]
        violations = []
        for end in lines["end"]:
            violations += [end["left"]] if end["left"] else []
            violations += check_receivers(posted["events"], lines["request"], end)
            violations += exactly_once("copies", posted["events"], end["copies"])
            violations += check_chain(posted["orders"], end)
        redriven = sum(line["count"] for line in lines["redriven"])
        # Each part must have had a case.
        has_cases = lines["end"] and lines["end"][0]["results"] and posted["events"] and redriven
        return violations, len(posted["events"]) + len(posted["orders"]) if has_cases else 0


def check_receivers(events, requests, end):
    """A request may repeat after a lease has lapsed, but the cluster counts each delivery once."""
    violations = [
        f"{one['subscriber']} got {one['body']!r} with the id {one['id']}, which was not posted"
        for one in requests
        if events.get(one["body"]) != one["id"]
    ]
    statuses = collections.defaultdict(list)
    for one in requests:
        statuses[one["subscriber"], one["id"]].append(one["status"])
    reports = collections.Counter(
        (name, one["source_id"]) for one in end["errors"] for name in one["subscribers"]
    )
    ids = set(events.values())
    for (name, message), count in reports.items():
        if count > 1 or name not in RECEIVERS or message not in ids:
            violations.append(f"the error queue has {count} reports of {message} for {name}")
    for name in RECEIVERS:
        expected = [body for body, message in events.items() if (name, message) not in reports]
        violations += [
            f"{body} reached neither {name} nor the error queue"
            for body in expected
            if 200 not in statuses[name, events[body]]
        ]
        if (count := end["delivered"][name]) != len(expected):
            violations.append(f"{name} has {count} deliveries instead of {len(expected)}")
    return violations


def check_chain(orders, end):
    """Any task may fail under faults, so an order may end in either queue."""
    violations = [
        f"the result {body!r} has not passed both steps"
        for body in end["results"]
        if not body.endswith(" first second")
    ]
    ends = [body.removesuffix(" first second") for body in end["results"]]
    ends += [body.removesuffix(" first") for body in end["failures"]]
    return violations + exactly_once("results and failures", orders, ends)


def exactly_once(where, posted, found):
    counts = collections.Counter(found)
    return [
        f"{body!r} is {counts[body]} times in {where}" + ("" if body in posted else ", unposted")
        for body in sorted({*posted, *counts})
        if counts[body] != (body in posted)
    ]
