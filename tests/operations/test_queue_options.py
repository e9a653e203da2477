"""Priorities, deduplication, FIFO queues, burying, pausing and tags in the CLI and the metrics."""

import json

import pytest

from test_metrics import scrape
from testkit import ProjectTest


@pytest.mark.nightly("long-operations")
class QueueOptionsTest(ProjectTest):
    def queue(self, *arguments, **options):
        return json.loads(self.output("queue", *arguments, "--json", **options))

    def bodies(self, *arguments):
        return [message["body"] for message in self.queue(*arguments)["messages"]]

    def refused(self, *arguments):
        result = self.run_cli("queue", *arguments)
        self.assertEqual(result.returncode, 2, result)
        return result.stderr

    def metric(self, name, labels=""):
        return scrape(self.node)[f'{name}{{project="{self.project}",queue="q"{labels}}}']

    def test_priorities_and_message_options(self):
        self.queue("post", "q", "plain")
        options = ("--priority", "5", "--never-expire", "--message-timeout-secs", "600")
        (posted,) = self.queue("post", "q", "posted", *options)["ids"]
        fed = self.queue("feed", "q", "--ordering-key", "k", *options, stdin=b"fed\n")["id"]
        self.assertEqual(self.bodies("peek", "q", "-n", "9"), ["posted", "fed", "plain"])
        for message, key in ((posted, None), (fed, "k")):
            found = self.queue("get", "q", message)
            fields = ("state", "priority", "timeout_ms", "expires_at_ms", "ordering_key")
            self.assertEqual([found.get(name) for name in fields], ["ready", 5, 600_000, None, key])
        names, values = map(str.split, self.output("queue", "get", "q", fed, "-l").splitlines())
        row = dict(zip(names, values, strict=True))
        self.assertEqual((row["STATE"], row["PRIORITY"]), ("ready", "5"))

    def test_fifo_deduplication_and_tags(self):
        tags = ("--tag", "team=a=b", "--tag", "old=")
        self.queue("create", "q", "--fifo", "--content-based-deduplication", *tags)
        self.assertIn("ordering key", self.refused("post", "q", "a"))
        ids = self.queue("post", "q", "a", "a", "--ordering-key", "k")["ids"]
        self.assertEqual(ids[0], ids[1])
        named = ("--ordering-key", "k", "--deduplication-id", "d")
        self.assertEqual(self.queue("post", "q", "b", *named), self.queue("post", "q", "c", *named))
        self.assertIn("one by one", self.refused("post", "q", "d", "e", *named))
        self.assertEqual(self.metric("bessemer_queue_duplicates_total"), 2)

        self.assertIn("NAME=VALUE", self.refused("create", "q", "--tag", "team"))
        changes = ("--content-based-deduplication=false", "--delay-secs", "9")
        self.queue("create", "q", "--remove-tag", "old", *changes)
        info = self.queue("info", "q")
        self.assertEqual((info["size"], info["fifo"], info["delay_ms"]), (2, True, 9000))
        self.assertEqual(info["tags"], {"team": "a=b"})
        self.assertNotIn("content_based_deduplication", info)

    def test_a_standard_queue_with_a_fifo_name_is_refused(self):
        standard = self.run_cli("queue", "create", "a.fifo")
        self.assertEqual(standard.returncode, 2, standard)
        self.assertIn("Give --fifo", standard.stderr)
        fifo = self.run_cli("queue", "create", "b.fifo", "--fifo")
        self.assertEqual((fifo.returncode, fifo.stderr), (0, ""))
        self.assertTrue(self.queue("create", "b.fifo")["fifo"])

    def test_a_message_is_found_by_its_sqs_id(self):
        (posted,) = self.queue("post", "q", "a", "--delay-ms", "600000")["ids"]
        uuid = f"0{posted[:7]}-0000-4000-8000-{posted[7:]}"
        self.assertEqual(self.queue("get", "q", uuid)["id"], posted)
        self.assertEqual(self.queue("kick", "q", "--id", uuid)["kicked"], 1)
        self.queue("create", "other")
        self.queue("redrive", "q", "--id", uuid, "--to", "other")
        self.assertEqual(self.bodies("peek", "other"), ["a"])
        self.assertEqual(self.queue("ack", "other", uuid)["deleted"], 1)

    def test_bury_and_kick(self):
        ids = self.queue("post", "q", "a", "b", "c", "d")["ids"]
        for held in self.queue("reserve", "q", "-n", "4")["messages"]:
            reservation = ("--reservation-id", held["reservation_id"])
            self.queue("bury", "q", held["id"], *reservation, "--priority", "3")
        self.assertEqual(self.metric("bessemer_queue_messages", ',state="buried"'), 4)
        page = self.queue("buried", "q", "--per-page", "3")
        self.assertEqual([one["priority"] for one in page["messages"]], [3, 3, 3])
        self.assertEqual(self.bodies("buried", "q", "--previous", page["next"]), ["d"])

        self.assertEqual(self.output("queue", "kick", "q", "--id", ids[2]), "1\n")
        self.assertEqual(self.output("queue", "kick", "q"), "1\n")
        self.assertEqual(self.bodies("buried", "q", "--all"), ["b", "d"])
        self.queue("post", "q", "later", "--delay-ms", "600000")
        self.assertEqual(self.queue("kick", "q", "--all"), {"kicked": 2})
        self.assertEqual(self.queue("kick", "q", "-n", "5000"), {"kicked": 0})
        self.assertEqual(self.queue("kick", "q", "--all", "--delayed"), {"kicked": 1})
        self.assertEqual(self.bodies("reserve", "q", "-n", "9"), ["a", "b", "c", "d", "later"])

    def test_kick_all_takes_several_requests(self):
        delayed = {"messages": [{"body": "", "delay_ms": 600_000}] * 501}
        for _ in range(2):
            self.ok(self.call("POST", f"{self.v1}/queues/q/messages", delayed))
        self.assertEqual(self.queue("kick", "q", "--all", "--delayed"), {"kicked": 1002})
        self.assertEqual(self.queue("info", "q")["ready"], 1002)

    def test_pause_and_resume(self):
        self.queue("post", "q", "a")
        self.queue("pause", "q", "--duration-secs", "600")
        self.assertEqual(self.bodies("reserve", "q"), [])
        self.assertEqual(self.metric("bessemer_queue_paused"), 1)
        self.assertIn("paused_until_ms", self.queue("info", "q"))
        self.assertEqual(self.output("queue", "list", "--long").split()[-2:], ["yes", "0"])
        self.assertIn("Paused, with 1 message waiting", self.output("attention"))
        self.queue("resume", "q")
        self.assertEqual(self.metric("bessemer_queue_paused"), 0)
        self.assertEqual(self.bodies("reserve", "q"), ["a"])
