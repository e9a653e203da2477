"""Listing and searching messages, and their ids in every form, against a real node."""

import json
import urllib.parse
from typing import Any

import pytest

from beanstalkd_support import BeanstalkdTest

HOUR_MS = 3_600_000


def uuid(message: str) -> str:
    return f"0{message[:7]}-0000-4000-8000-{message[7:]}"


@pytest.mark.nightly("long-operations")
class SearchTest(BeanstalkdTest):
    def api(self, method: str, path: str, body: Any = None) -> Any:
        return self.ok(self.call(method, f"{self.v1}/queues/{path}", body))

    def post(self, *messages: dict[str, Any], queue: str = "q") -> list[str]:
        return self.api("POST", f"{queue}/messages", {"messages": messages})["ids"]

    def reserve(self, queue: str = "q", **options: Any) -> list[dict[str, Any]]:
        body = {"timeout_ms": HOUR_MS, **options}
        return self.api("POST", f"{queue}/reservations", body)["messages"]

    def settle(self, verb: str, held: dict[str, Any], queue: str = "q") -> None:
        body = {"reservation_id": held["reservation_id"]}
        self.api("POST", f"{queue}/messages/{held['id']}/{verb}", body)

    def page(self, queue: str = "q", **query: Any) -> dict[str, Any]:
        return self.api("GET", f"{queue}/search?{urllib.parse.urlencode(query)}")

    def bodies(self, queue: str = "q", **query: Any) -> list[str]:
        found = []
        for _ in range(200):
            page = self.page(queue, **query)
            found += [message["body"] for message in page["messages"]]
            if "next" not in page:
                return found
            query["previous"] = page["next"]
        raise AssertionError("the search does not end")

    @pytest.mark.quick
    def test_every_state_at_every_page_size(self) -> None:
        self.api("PUT", "q", {"rotate_returned": True})
        self.post({"body": "b2"}, {"body": "b1"}, {"body": "head", "ordering_key": "k"})
        second, first, _ = self.reserve(count=3)
        self.settle("bury", first)
        self.settle("bury", second)
        ids = self.post(
            *({"body": body, "ordering_key": "k"} for body in ("k1", "k2")),
            *({"body": f"d{hours}", "delay_ms": hours * HOUR_MS} for hours in (2, 1)),
            {"body": "low", "priority": 5000},
            {"body": "back"},
            {"body": "plain"},
        )
        self.settle("release", *self.reserve())
        self.post({"body": "high", "priority": 0})
        for query, expected in [
            ({}, "b2 b1 head k1 k2 d2 d1 low back plain high"),
            ({"state": "ready"}, "high plain back low"),
            ({"state": "reserved"}, "head"),
            ({"state": "blocked"}, "k1 k2"),
            ({"state": "delayed"}, "d1 d2"),
            ({"state": "buried"}, "b1 b2"),
            ({"state": "failed"}, ""),
            ({"ordering_key": "k"}, "head k1 k2"),
            ({"state": "ready", "text": "L"}, "plain low"),
        ]:
            for size in (1, 2, 100):
                self.assertEqual(self.bodies(per_page=size, **query), expected.split(), query)
        for form in ids[0], f" {uuid(ids[0])} ":
            self.assertRegex(self.output("queue", "search", "q", form), r"blocked .* k1\n")
        self.assertEqual(self.output("queue", "search", "q", ids[0], "--state", "ready"), "")
        blocked = self.api("GET", f"q/messages/{ids[0]}")
        self.assertEqual((blocked["state"], blocked["blocked"]), ("ready", True))
        listed = self.output("queue", "messages", "q", "--ordering-key", "k")
        self.assertRegex(listed, r"reserved +20\S+Z +k +1 .* head\n\d+ +blocked +- +k ")

    @pytest.mark.quick
    def test_text_in_each_field_stays_text(self) -> None:
        self.post(
            {"body": "x" * 5000 + "\x1b[2JOrder-4711"},
            {"body": "a", "attributes": {"ref": {"value": "order-4711"}}},
            {"body": "b", "ordering_key": "ORDER-4711"},
            {"body": "c", "deduplication_id": "order-4711"},
            {"body": json.dumps({"name": "Müller"})},
        )
        fields = [one["excerpt"]["field"] for one in self.page(text="order-4711")["messages"]]
        self.assertEqual(fields, ["body", "attributes.ref", "ordering_key", "deduplication_id"])
        self.assertEqual(len(self.bodies(text="müller")), 1)
        shown = self.bessemer("queue", "search", "q", "order-4711", "-n", "1")
        self.assertIn(r"xx\x1b[2JOrder-4711", shown.stdout)
        cursor = shown.stderr.split('"')[1]
        rest = self.output("queue", "search", "q", "order-4711", "--previous", cursor, "--json")
        self.assertEqual([one["body"] for one in json.loads(rest)["messages"]], ["a", "b", "c"])
        none = self.bessemer("queue", "search", "q", "order.4711")
        self.assertEqual((none.stdout, none.stderr), ("", "no message matches\n"))
        for bad in ([""], ["x" * 257], ["other", "--previous", cursor], ["a", "--previous", "1"]):
            self.bessemer("queue", "search", "q", *bad, status=2)
        self.bessemer("queue", "search", "missing", "a", status=3)

    def test_a_long_search_crosses_tombstones_and_ends_while_messages_arrive(self) -> None:
        self.post({"body": "needle 1"})
        self.reserve()
        for _ in range(33):
            self.post(*[{"body": "hay"}] * 1000)
        self.post({"body": "needle 2"}, {"body": "later", "delay_ms": HOUR_MS})
        for _ in range(60):
            self.reserve(count=100, delete=True)
        found = json.loads(self.output("queue", "search", "q", "needle", "--json"))
        self.assertEqual((len(found["messages"]), found["examined"]), (2, 27_003))
        for state in ("reserved", "delayed", "blocked"):
            page = self.page(state=state)
            self.assertTrue("next" not in page and page["examined"] <= 256, page)

        first = self.page(text="needle")
        self.assertLess(first["examined"], first["total"])
        self.post({"body": "needle 3"})
        self.reserve(count=100, delete=True)
        self.assertEqual(self.bodies(text="needle", previous=first["next"]), ["needle 2"])

    def test_an_index_with_a_run_of_tombstones(self) -> None:
        for _ in range(5):
            self.post(*[{"body": "hay", "delay_ms": 2 * HOUR_MS}] * 1000)
            self.api("POST", "q/kick", {"count": 1000, "delayed": True})
        self.post(*({"body": str(hours), "delay_ms": hours * HOUR_MS} for hours in (3, 2, 1)))
        for size in (1, 100):
            self.assertEqual(self.bodies(state="delayed", per_page=size), ["1", "2", "3"])

    def test_large_messages_between_those_of_another_queue(self) -> None:
        large = [str(number) * 200_000 for number in range(9)]
        for body in large:
            self.post({"body": body[0], "attributes": {"a": {"value": "v"}}})
            self.post({"body": body}, queue="large")
        self.assertEqual(self.bodies(text="v"), list("012345678"))
        self.assertEqual(len(self.page("large")["messages"]), 5)
        self.assertEqual(self.bodies("large"), large)

    def test_dead_letters_by_source(self) -> None:
        for source in "ab":
            self.api("PUT", source, {"dead_letter": {"queue": "q", "max_reservations": 1}})
            (message,) = self.post({"body": source}, queue=source)
        for source in "ba":
            self.settle("release", *self.reserve(source), queue=source)
            self.reserve(source)
        self.post({"body": "posted"})
        self.assertEqual(self.bodies(), ["b", "a", "posted"])
        self.assertEqual(self.bodies(source="a"), ["a"])
        self.output("queue", "redrive", "q", "--id", str(int(message) - 10**18))
        self.assertEqual(self.bodies("b"), ["b"])

    @pytest.mark.quick
    def test_a_reader_cannot_search_for_a_hidden_signature(self) -> None:
        headers = {"http.headers": {"value": '{"x-signature":"abc123","x-event":"push"}'}}
        self.post({"body": "hook", "attributes": headers})
        self.assertEqual(self.bodies(text="abc1"), ["hook"])
        self.token = self.ok(self.call("POST", f"{self.v1}/tokens", {"role": "reader"}))["token"]
        self.assertEqual(self.bodies(text="abc1"), [])
        (found,) = self.page(text="x-event")["messages"]
        self.assertNotIn("abc1", json.dumps(found))

    def test_every_form_of_id(self) -> None:
        tube = self.connect()
        tube.call("use q")
        for form in ("job", "sqs"):
            job = tube.put(b"x")
            (held,) = self.reserve()
            given = str(job) if form == "job" else uuid(held["id"])
            self.assertEqual(self.api("GET", f"q/messages/{given}")["id"], held["id"])
            for verb in ("extend", "bury"):
                self.output("queue", verb, "q", given, "--reservation-id", held["reservation_id"])
            self.output("queue", "kick", "q", "--id", given)
            self.settle("release", {**self.reserve()[0], "id": given})
            handle = {"id": given, "reservation_id": self.reserve()[0]["reservation_id"]}
            commands = [{"touch": {"queue": "q", **handle}}]
            touched = self.ok(self.call("POST", f"{self.v1}/transactions", {"commands": commands}))
            handles = [{"id": "skipped"}, {**handle, **touched["outcomes"][0]["touch"]}]
            self.assertEqual(self.api("POST", "q/acks", {"messages": handles}), {"deleted": 1})
            self.assertIn("not found", self.bessemer("queue", "get", "q", given, status=3).stderr)
        for verb in ("get", "ack", "push-status"):
            refused = self.bessemer("queue", verb, "q", "order-17", status=3)
            self.assertIn('"order-17" is not a message id', refused.stderr)
