"""With default settings, no message is deleted unless it was consumed."""

import json
import sys

import pytest

from sqs_support import SqsTest
from test_old_settings import COMPAT, restore
from test_push_delivery import Pushing
from testkit import ClusterTest, ProjectTest, wait_until
from testkit.cli import ROOT
from testkit.receiver import ALLOW_LOOPBACK, Receiver

WEEK_MS = 604_800_000


@pytest.mark.nightly("long-operations")
class Defaults(Pushing, ProjectTest):
    config = ALLOW_LOOPBACK

    def setUp(self) -> None:
        super().setUp()
        self.receiver = self.enterContext(Receiver())

    def queue(self, name: str = "q") -> dict:
        return self.ok(self.call("GET", self.queue_path(name)))

    def attention(self, kind: str) -> list[dict]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return [item for item in items if item["kind"] == kind]

    def wait_failed(self, count: int) -> None:
        wait_until(f"{count} failed messages", 60, lambda: self.queue().get("failed") == count)

    def test_a_202_is_a_success_and_a_replacement_keeps_the_choice(self) -> None:
        now, later = (self.receiver.script(path, 202) for path in ("/now", "/later"))
        self.output("queue", "create", "q", "--subscriber", f"now={now}")
        self.output("queue", "subscriber", "add", "q", "later", later, "--acknowledge-later")
        both = "--subscriber", f"now={now}", "--subscriber", f"later={later}"
        self.output("queue", "create", "q", *both)
        push = self.queue()["push"]
        self.assertEqual((push["retries"], push["retries_delay_max_ms"]), (77, 3_600_000))
        (message,) = self.post("m")

        def answered() -> list[str] | None:
            found = self.statuses(message).values()
            is_answered = all(one["status_code"] == 202 for one in found)
            return [one["status"] for one in found] if is_answered else None

        self.assertEqual(wait_until("both responses", 30, answered), ["deleted", "reserved"])

    def test_a_failed_push_stays_until_it_is_redriven(self) -> None:
        down = self.receiver.script("/down", 500, 500, 200)
        self.subscribe(down, self.receiver.url("/up"), retries=0)
        (message,) = self.post("m")
        self.wait_failed(1)
        [item] = self.attention("pushes_failed")
        self.assertEqual((item["subject"], item["count"]), ("q", 1))
        self.assertEqual(self.output("queue", "redrive", "q"), "moved 1 message to q\n")
        self.wait_failed(1)
        self.output("queue", "redrive", "q", "--background")
        self.assertEqual(self.output("queue", "move", "wait", "q"), "completed: moved 1 message\n")
        self.assertEqual(self.finished(message)["s0"]["status"], "deleted")
        ids = [one.headers["webhook-id"] for one in self.receiver.requests("/down")]
        self.assertEqual((len(ids), len(set(ids)), self.receiver.bodies("/up")), (3, 1, ["m"]))
        self.assertEqual(self.attention("pushes_failed"), [])
        self.assertEqual(
            self.output("queue", "redrive", "q"), "the queue has no messages to move\n"
        )

    def test_the_sdks_redrive_every_page(self) -> None:
        self.subscribe("ironworker:///missing", retries=0)
        self.post(*"m" * 101)
        self.wait_failed(101)
        self.output("queue", "create", "other")
        python = "import bessemer; print(bessemer.Queue('q').redrive(to='other'))"
        env = {"PYTHONPATH": str(ROOT / "sdk/python/src")}
        self.assertEqual(self.execute(sys.executable, "-c", python, env=env).stdout, "101\n")
        node = f"""const {{ Queue }} = require("{ROOT}/sdk/node");
            new Queue("other").redrive({{ to: "last" }}).then(String).then(console.log)"""
        self.output("queue", "create", "last")
        self.assertEqual(self.execute("node", "-e", node).stdout, "101\n")
        self.assertEqual(self.queue("last")["size"], 101)

    def test_attention_names_the_queue_that_fills_the_quota(self) -> None:
        self.set_quota("--messages-max", "10")
        self.post("m", queue="small")
        self.post(*"m" * 7)
        [item] = self.attention("quota")
        self.assertEqual(item["subject"], "messages")
        self.assertIn("Queue q uses 7.", item["detail"])

    def test_ironmq_keeps_its_defaults_and_does_not_make_native_queues_expire(self) -> None:
        self.ok(
            self.call("POST", f"{self.v3}/queues/posted/messages", {"messages": [{"body": "m"}]})
        )
        subscribers = [{"name": "a", "url": self.receiver.url()}]
        body = {"queue": {"push": {"subscribers": subscribers}}}
        self.ok(self.call("PUT", f"{self.v3}/queues/pushed", body))
        for queue in self.queue("posted"), self.queue("pushed"):
            self.assertEqual(
                (queue["message_expiration_ms"], "never_expire" in queue), (WEEK_MS, False)
            )
        push = self.queue("pushed")["push"]
        self.assertEqual((push["retries"], "keep_failed" in push), (3, False))
        self.assertFalse(push["subscribers"][0]["delivered_on_202"])
        self.post("m")
        shown = self.ok(self.call("GET", f"{self.v3}/queues/q"))
        self.assertEqual(shown["queue"]["message_expiration"], 2_592_000)
        self.ok(self.call("PUT", f"{self.v3}/queues/q", shown))
        self.assertTrue(self.queue()["never_expire"])

    def test_a_deploy_keeps_old_queues_and_gives_new_ones_the_defaults(self) -> None:
        url = self.receiver.url()
        body = {"queue": {"push": {"subscribers": [{"name": "a", "url": url}]}}}
        self.ok(self.call("PUT", f"{self.v3}/queues/old", body))
        before = self.queue("old")
        tables = "".join(f'queues.{name}.subscribers.a.url = "{url}"\n' for name in ("old", "new"))

        def deploy(more: str = "") -> list[str]:
            (self.work / "bessemer.app.toml").write_text(f'name = "shop"\n{tables}{more}')
            changes = json.loads(self.output("deploy", "--adopt", "--json"))["changes"]
            return [change["name"] for change in changes]

        deploy()
        self.assertEqual((deploy(), self.queue("old")), ([], before))
        adopted = "never_expire", "push.keep_failed", "subscribers.a.delivered_on_202"
        more = "".join(f"queues.old.{key} = true\n" for key in adopted)
        self.assertEqual((deploy(more), deploy(more), deploy()), (["old"], [], []))
        for queue in self.queue("old"), self.queue("new"):
            push = queue["push"]
            self.assertEqual((push["retries"], push["retries_delay_max_ms"]), (77, 3_600_000))
            flags = queue["never_expire"], push["keep_failed"]
            self.assertEqual((*flags, push["subscribers"][0]["delivered_on_202"]), (True,) * 3)


@pytest.mark.nightly("long-operations")
class Sqs(SqsTest):
    def test_sqs_shows_its_longest_retention_and_writes_it_back_harmlessly(self) -> None:
        self.ok(self.call("PUT", f"{self.v1}/queues/native", {}))
        url = self.sqs.get_queue_url(QueueName="native")["QueueUrl"]
        names = ["MessageRetentionPeriod"]
        shown = self.sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"]
        self.assertEqual(shown, {"MessageRetentionPeriod": "1209600"})
        self.sqs.set_queue_attributes(QueueUrl=url, Attributes=shown)
        self.assertTrue(self.ok(self.call("GET", f"{self.v1}/queues/native"))["never_expire"])


class Upgrade(ClusterTest):
    def test_the_upgrade_lists_the_queues_that_keep_their_expiration(self) -> None:
        [node] = restore(self, COMPAT / "version-2-settings/data.backup")
        self.ok(node.call("PUT", "/v1/projects/old/queues/created-later", {}))
        listed = self.cli("cluster", "upgrade", status=0).stdout
        self.assertRegex(listed, r"\nold +q +7d00h +deleted\n")
        self.assertNotIn("created-later", listed)
