"""Continues the unfinished work that `freeze_workflows.py` left in a sample."""

import base64
import hmac
import json
from typing import TYPE_CHECKING, Any

import data_sample
from data_sample import ACTIVE, HOUR_MS, LARGE_PAYLOAD, SIGNING_KEY, TURNS
from sample_workers import CHORDS, ORDERS, WORKERS, Applications
from testkit import wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Request

if TYPE_CHECKING:
    from test_released_data import SampleTest


class Workflows:
    """Create it before the node starts, because it adds to the node's configuration."""

    def __init__(self, test: "SampleTest") -> None:
        self.test, self.parts = test, test.record["parts"]
        self.unfinished = test.record["unfinished"]
        self.applications = Applications(test, self.unfinished["worker_token"])
        # The port in the sample's URLs may be in use. As a proxy, the receiver needs no fixed
        # port, and sees the whole URL that the node has decrypted.
        self.receiver = test.enterContext(Receiver())
        proxy = {"push_proxy": self.receiver.url(""), **ALLOW_LOOPBACK}
        test.node.config |= data_sample.NOTIFY_CONFIG | proxy

    def call(self, method: str, path: str, body: object = None) -> Any:
        return self.test.ok(self.test.node.call(method, path, body))

    def start_workers(self) -> None:
        """The same two workers serve all turns, so they must rejoin after each restart."""
        self.applications.start_worker(*ORDERS)
        # Before release 0.6.0, a worker without a name registered the application `worker`.
        name = ["--app=worker"] if self.test.version < 6 else []
        self.applications.start_worker(*CHORDS, "--queues=celery,unserved", *name)

    def release(self, turn: int) -> None:
        """Shows that this turn's work is still waiting, and ends its waits."""
        for name, part in self.parts.items():
            for kind in "signal", "tasks":
                task = self.call("GET", part["orders"][kind][turn]["path"])
                self.test.assertEqual((task["state"], task["wait"]["kind"]), ("delayed", kind))
            body = part["celery"]["chords"][turn]["body"]
            self.test.assertEqual(self.call("GET", f"{WORKERS}/references/{body}")["version"], 0)
            approval = {"name": "approved", "value": f'"in turn {turn}"'}
            self.call("POST", f"{part['orders']['signal'][turn]['path']}/signals", approval)
            self.call("DELETE", f"/v1/projects/notified-{name}/queues/paused-{turn}")
        for function in f"parcel_{turn}", f"fee_{turn}":
            self.call("POST", f"{WORKERS}/codes/{function}/resume", {})
        urls = [part["notification_urls"]["heartbeats"] for part in self.parts.values()]
        self.heartbeats_seen = {url: len(self.receiver.requests(url)) for url in urls}

    def check_released(self, turn: int) -> None:
        for worker in self.applications.workers:
            worker.ready()
        if turn == 0:
            self.check_unfinished_work_continues()
        for name, part in self.parts.items():
            self.check_references(name, part, turn)
            self.check_order(part["orders"]["signal"][turn], f"in turn {turn}")
            self.check_order(part["orders"]["tasks"][turn], ["label", f"parcel {turn}"])
            self.check_chord(part["celery"]["chords"][turn], turn)
            self.check_notifications(name, part["notification_urls"], turn)
            large = self.call("GET", f"{ACTIVE}/tasks/{part['large_task']}")
            self.test.assertEqual(large["payload"], LARGE_PAYLOAD)

    def result(self, task: str) -> Any:
        self.test.wait_complete(task)
        return self.call("GET", f"{task}/result")

    def check_unfinished_work_continues(self) -> None:
        self.check_order(self.unfinished["short_sleep"], None)
        self.test.assertGreater(self.result(self.unfinished["running_task"]), 1)
        event = self.wait_event(self.parts["tail"]["notification_urls"], "appeared", "undelivered")
        self.test.assertEqual(event.headers["webhook-id"], self.unfinished["undelivered_id"])

    def check_order(self, order: dict[str, str], outcome: object) -> None:
        expected = {"receipt": order["receipt"], "has_same_key": True, "address": "Elm Street"}
        self.test.assertEqual(self.result(order["path"]), expected | {"outcome": outcome})
        self.test.assertEqual(self.call("GET", f"{order['path']}/log")["text"], "charging\n")

    def check_chord(self, chord: dict[str, str], turn: int) -> None:
        def settled() -> dict[str, Any] | None:
            found = self.call("GET", f"{WORKERS}/references/{chord['body']}?wait_ms=5000")
            return found if found["settled"] else None

        body = wait_until(f"the chord of turn {turn} ends", 90, settled)
        self.test.assertEqual(body["task"]["state"], "complete", body)

    def expected_celery_results(self) -> dict[str, object]:
        """The result of each Celery task that was unfinished, by its id."""
        expected: dict[str, object] = {}
        for sent in (part["celery"] for part in self.parts.values()):
            expected[sent["waiting"]] = 15
            expected |= {sent["chords"][turn]["body"]: [3, 100 + turn, 6] for turn in range(TURNS)}
        return expected

    def check_celery_results(self) -> None:
        """One client reads the results of all turns, because importing Celery is slow."""
        expected = self.expected_celery_results()
        results = self.applications.call_celery("get", *expected)
        self.test.assertEqual(results, list(expected.values()))
        # No member that had finished before the freeze has run again.
        prices = self.call("GET", f"{WORKERS}/tasks?code=price&per_page=100")["tasks"]
        self.test.assertEqual(len(prices), len(self.parts) * (2 * TURNS + 1))

    def check_references(self, name: str, part: dict[str, Any], turn: int) -> None:
        named, once = f"{ACTIVE}/references/{name}", part["once"]
        found = self.call("GET", f"{named}-task")
        self.test.assertEqual(
            (found["settled"], found["task"]["id"], found["result"], found["value"]),
            (True, once["id"], name, "of a finished task"),
        )
        again = self.call("POST", f"{ACTIVE}/tasks", {"tasks": [once["task"]]})
        self.test.assertEqual((again["ids"], again["existed"]), ([once["id"]], [True]))
        positions = [
            self.call("POST", f"{named}-parts/parts", {"part": one})["position"]
            for one in ("frozen", f"turn {turn}")
        ]
        self.test.assertEqual(positions, [1, turn + 2])
        task = {"code": once["task"]["code"], "reference": f"{name}-cancelled"}
        [late] = self.call("POST", f"{ACTIVE}/tasks", {"tasks": [task]})["ids"]
        self.test.assertEqual(self.call("GET", f"{ACTIVE}/tasks/{late}")["state"], "cancelled")

    def wait_event(self, urls: dict[str, str], change: str, queue: str) -> Request:
        """Waits for the message that lists `queue` under `change`, and verifies its signature."""

        def find() -> list[Request]:
            return [
                request
                for request in self.receiver.requests(urls["events"])
                if queue in (item["subject"] for item in json.loads(request.body)[change])
            ]

        request = wait_until(f"a notification that {queue} has {change}", 90, find)[0]
        headers = request.headers
        signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{request.text}"
        digest = base64.b64encode(hmac.digest(SIGNING_KEY, signed.encode(), "sha256")).decode()
        self.test.assertEqual(headers["webhook-signature"], f"v1,{digest}")
        return request

    def check_notifications(self, name: str, urls: dict[str, str], turn: int) -> None:
        self.wait_event(urls, "cleared", f"paused-{turn}")
        # The sample remembers which problems were reported, so none is announced again.
        events = map(json.loads, self.receiver.bodies(urls["events"]))
        appeared = {item["subject"] for event in events for item in event["appeared"]}
        self.test.assertLessEqual(appeared, {"undelivered"})
        self.receiver.wait(urls["heartbeats"], self.heartbeats_seen[urls["heartbeats"]] + 1)
        self.call("POST", f"/v1/cluster/notifications/{name}/test", {"wait_ms": 0})
        slack = self.receiver.wait(urls["cluster"], turn + 1)[-1]
        self.test.assertIn("text", json.loads(slack.body))

    def check_an_hour_later(self) -> None:
        """Restarts the node after the long sleeps have ended. The recorded reads are stale then."""
        self.test.node.kill()
        data_sample.set_clock(self.test.node, self.test.record["log_time_ms"] + HOUR_MS)
        self.test.start()
        for part in self.parts.values():
            self.check_order(part["orders"]["sleep"], None)
