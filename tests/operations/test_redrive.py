"""`bessemer queue redrive` against a real node."""

import json

import pytest

from testkit import ProjectTest, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver


@pytest.mark.nightly("long-operations")
class RedriveTest(ProjectTest):
    config = ALLOW_LOOPBACK

    def api(self, method, path, body=None):
        return self.ok(self.call(method, f"{self.v1}/queues/{path}", body))

    def size(self, queue):
        return self.call("GET", f"{self.v1}/queues/{queue}").body.get("size", 0)

    def dead_letters(self, source, count):
        """Moves `count` new messages of `source` to the queue `dead`, and returns their ids."""
        self.api("PUT", source, {"dead_letter": {"queue": "dead", "max_reservations": 1}})
        attributes = {"k": {"value": "v"}}
        messages = [{"body": str(number), "attributes": attributes} for number in range(count)]
        ids = self.api("POST", f"{source}/messages", {"messages": messages})["ids"]

        def is_drained():
            self.api("POST", f"{source}/reservations", {"count": 100, "timeout_ms": 1000})
            return self.size(source) == 0

        wait_until("all messages are dead letters", 60, is_drained)
        return ids

    def redrive(self, *options, status=0):
        result = self.run_cli("queue", "redrive", "dead", *options)
        self.assertEqual(result.returncode, status, result)
        return result

    @pytest.mark.quick
    def test_all_return_to_their_sources_in_order(self):
        ids = self.dead_letters("a", 250)
        self.dead_letters("b", 1)
        self.assertRegex(
            self.output("queue", "peek", "dead", "--long"), r" a +max_reservations +k=v "
        )
        planned = self.redrive("--dry-run").stdout
        self.assertEqual(planned, "would move 250 messages to a\nwould move 1 message to b\n")
        self.assertEqual(self.size("dead"), 251)
        done = self.redrive()
        self.assertEqual(done.stdout, planned.replace("would move", "moved"))
        self.assertIn("processed 100 of 251 messages", done.stderr)
        self.assertEqual(self.redrive().stdout, "the queue has no messages to move\n")
        back = []
        for _ in range(3):
            back += self.api("POST", "a/reservations", {"count": 100})["messages"]
        self.assertEqual([message["id"] for message in back], ids)
        self.assertEqual((back[0]["reserved_count"], back[0]["attributes"]["k"]["value"]), (1, "v"))
        self.assertNotIn("dead_letter", back[0])

    def test_mistakes_are_explained(self):
        self.dead_letters("a", 100)
        for flag in "--to", "--source":
            self.assertIn('"typo"', self.redrive(flag, "typo", "--background", status=3).stderr)
        self.assertIn('"typo" does not exist', self.redrive("--source", "typo").stderr)
        for verb in "explain", "redrive":
            self.assertIn('"dead", which holds 100', self.bessemer("queue", verb, "a").stderr)
        self.api("PUT", "ordered", {"fifo": True})
        for mode in ["--dry-run"], ["--background", "--rate", "1"]:
            self.assertIn("is a FIFO queue", self.redrive("--to", "ordered", *mode).stderr)
        self.assertIn("A move task", self.output("queue", "explain", "dead"))
        self.move("cancel")

    def move(self, verb, *options, status=0):
        return self.output("queue", "move", verb, "dead", *options, status=status)

    def audited(self):
        records = self.ok(self.call("GET", f"{self.v1}/audit"))["records"][::-1]
        ours = [one for one in records if one.get("target") == "dead" and one["result"] == "ok"]
        return [f"{one['action']} {one.get('detail', '')}".strip() for one in ours]

    def test_one_source_is_counted_and_moved_behind_many_others(self):
        self.dead_letters("b", 1)
        for _ in range(6):
            self.api("POST", "dead/messages", {"messages": [{"body": "x"}] * 1000})
        first, _, _ = self.dead_letters("a", 3)
        self.dead_letters("b", 1)
        self.assertIn("next", self.api("GET", "dead/dead-letters"))
        rows = self.output("queue", "dead-letters", "dead").splitlines()[1:]
        self.assertEqual([row.split()[:2] for row in rows], [["a", "3"], ["b", "2"], ["-", "6000"]])
        self.assertIn('"dead"', self.bessemer("queue", "dead-letters", "a").stderr)
        self.redrive("--source", "a", "--dry-run")
        page = self.api("POST", "dead/redrive", {"source": "a", "dry_run": True})
        # What a node that ignores `source` would see.
        blind = self.call("POST", f"{self.v1}/queues/dead/redrive", {"cursor": page["next"]})
        self.assertEqual(blind.status, 400)
        done = self.redrive("--source", "a").stdout
        self.assertEqual(done, "moved 3 messages to a\nignored 6002 messages of other sources\n")
        ordinary = self.bessemer("queue", "dead-letters", "a")
        self.assertNotIn("3", ordinary.stdout)
        self.assertIn("holds 3 messages, and none is recorded as a dead letter", ordinary.stderr)
        self.redrive("--source", "b", "--background")
        self.assertEqual(self.move("wait"), "completed: moved 2 messages\n")
        self.assertEqual([self.size(queue) for queue in ("a", "b", "dead")], [3, 2, 6000])
        self.api("POST", "dead/kick", {"count": 5})
        self.output("queue", "clear", "dead", "--yes")
        expected = [f"redrive count=3 first={first} to=a", "start_move source=b"]
        self.assertEqual(self.audited(), [*expected, "kick count_max=5", "clear"])

    def test_a_move_task_is_cancelled_and_another_finishes(self):
        self.api("POST", "dead/messages", {"messages": [{"body": "stray"}]})
        self.dead_letters("a", 200)
        self.move("wait", status=3)
        task = self.redrive("--background", "--rate", "1").stdout.strip()
        self.assertEqual(self.call("POST", f"{self.v1}/queues/dead/moves", {}).status, 409)
        wait_until("it moves a message", 60, lambda: self.size("a"))
        self.assertRegex(self.move("list"), rf"{task} +running +- +- +1 ")
        moved = json.loads(self.move("cancel", "--json"))["moved"]
        self.assertEqual(self.size("a"), moved)
        self.move("cancel", task, status=3)
        self.redrive("--background")
        done = self.move("wait", status=1)
        self.assertIn(f"moved {200 - moved} messages\nskipped 1 message: no source", done)
        self.assertIn("cancelled", self.move("wait", task, status=1))
        expected = ["start_move per_second=1", f"cancel_move id={task}", "start_move"]
        self.assertEqual(self.audited(), expected)

    @pytest.mark.quick
    def test_bad_and_forbidden_moves_change_nothing(self):
        [letter] = self.dead_letters("a", 1)
        for options in (
            ["--rate", "5"],
            ["--background", "--rate", "0"],
            ["--background", "--dry-run"],
            ["--background", "--source", ""],
            ["--source", ""],
            ["--source", "a", "--id", letter],
        ):
            self.redrive(*options, status=2)
        self.redrive("--background", "--source", "typo", status=3)
        self.move("cancel", "typo", status=2)
        path = f"{self.v1}/queues/dead"
        self.assertEqual(self.call("GET", f"{path}/dead-letters?previous=typo").status, 400)
        allow = {"allow": ["consume:dead", "post:a"]}
        token = self.ok(self.call("POST", f"{self.v1}/tokens", allow))["token"]
        for body in ({}, {"source": "b"}, {"source": "a", "to": "b"}):
            self.assertEqual(self.node.call("POST", f"{path}/moves", body, token).status, 403)
        self.assertEqual((self.size("dead"), self.api("GET", "dead/moves")["moves"]), (1, []))
        self.ok(self.node.call("POST", f"{path}/moves", {"source": "a"}, token))

    def test_attention_names_the_sources_that_the_caller_may_read(self):
        self.dead_letters("a", 1)
        self.dead_letters("secret", 2)
        allow = {"allow": ["read:dead", "read:a"]}
        scoped = self.ok(self.call("POST", f"{self.v1}/tokens", allow))["token"]
        for token, sources in ((self.token, "secret (2), a (1)."), (scoped, "a (1) and others.")):
            [item] = self.ok(self.node.call("GET", f"{self.v1}/attention", None, token))["items"]
            self.assertIn(f"From {sources}", item["detail"])

    def test_chosen_messages_go_to_another_queue(self):
        ids = self.dead_letters("a", 120)
        self.assertIn("does not exist", self.redrive("--to", "inspect", status=2).stderr)
        self.api("PUT", "inspect", {})
        self.redrive("--id", ids[0], "--id", "typo", status=2)
        chosen = ("--id", ",".join(ids[:110]), "--id", ids[0])
        summary = json.loads(self.redrive("--to", "inspect", *chosen, "--json").stdout)
        self.assertEqual((summary["targets"], summary["skipped"]), ({"inspect": 110}, 0))
        self.assertEqual([self.size(queue) for queue in ("inspect", "dead", "a")], [110, 10, 0])
        self.assertIn("not in the queue", self.redrive("--id", ids[0], status=1).stdout)

    def test_skipped_messages_stay_and_are_reported(self):
        held, _ = self.dead_letters("a", 2)
        [orphan] = self.dead_letters("gone", 1)
        self.api("DELETE", "gone")
        self.api("POST", "dead/reservations", {})
        plain = self.api("POST", "dead/messages", {"messages": [{"body": "x"}] * 12})["ids"]
        self.assertIn(
            "no source queue is recorded; use --to", self.redrive("--dry-run", status=1).stdout
        )
        done = self.redrive("--json", status=1)
        expected = {
            "dry_run": False,
            "moved": 1,
            "skipped": 14,
            "targets": {"a": 1},
            "reasons": {
                "no_source": {"count": 12, "ids": plain[:10]},
                "reserved": {"count": 1, "ids": [held]},
                "target_missing": {"count": 1, "ids": [orphan]},
            },
            "in_doubt": False,
        }
        self.assertEqual(json.loads(done.stdout), expected)
        self.assertIn("14 of 15 messages were not moved", done.stderr)
        self.assertEqual(self.size("dead"), 14)
        missing = self.run_cli("queue", "redrive", "none")
        self.assertEqual((missing.returncode, missing.stdout), (3, ""))

    def test_a_failed_push_goes_only_to_the_subscriber_that_failed(self):
        receiver = self.enterContext(Receiver())
        subscribers = [
            {"name": "good", "url": receiver.url("/good")},
            {"name": "flaky", "url": receiver.script("/flaky", 500, 200)},
        ]
        self.api(
            "PUT", "q", {"push": {"subscribers": subscribers, "retries": 0, "error_queue": "dead"}}
        )
        [message] = self.api("POST", "q/messages", {"messages": [{"body": "job 7"}]})["ids"]
        wait_until("the report", 60, lambda: self.size("dead") == 1)
        origin = self.api("GET", "dead/messages")["messages"][0]["dead_letter"]
        del origin["at_ms"]
        expected = {
            "queue": "q",
            "reason": "push_failed",
            "source_id": message,
            "subscribers": ["flaky"],
        }
        self.assertEqual(origin, expected)
        self.assertEqual(self.redrive().stdout, "moved 1 message to q\n")
        again = receiver.wait("/flaky", 2)[1]
        self.assertEqual((again.text, again.headers["Iron-Message-Id"]), ("job 7", message))
        wait_until("an empty queue", 60, lambda: self.size("q") == 0)
        self.assertEqual((receiver.bodies("/good"), self.size("dead")), (["job 7"], 0))
