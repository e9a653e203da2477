"""Settings that only an earlier cluster version could store, after the upgrade."""

import json
import pathlib

import pytest

import data_sample
from test_push_delivery import SECRET, Pushing
from testkit import ClusterTest, Node, ProjectTest, bessemer
from testkit.receiver import ALLOW_LOOPBACK, Receiver

COMPAT = data_sample.TESTS / "compat"


def restore(owner: ClusterTest, backup: pathlib.Path, **config: object) -> list[Node]:
    """Starts a node from a backup of a sample, and upgrades it."""
    [node] = owner.create_nodes(1, **data_sample.CONFIG, **config)
    data_sample.set_keys(node, data_sample.KEY, data_sample.FIRST_KEY)
    options = "--pause-tasks", "--config", node.write_config()
    bessemer("backup", "restore", backup, *options, env=node.environment)
    node.start()
    owner.wait_ready()
    owner.cli("cluster", "upgrade", status=0)
    return [node]


class Queues(Pushing, ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        nodes = restore(owner, COMPAT / "version-2-settings/data.backup", **ALLOW_LOOPBACK)
        owner.cli("cluster", "resume", status=0)
        return nodes

    def setUp(self) -> None:
        created = self.node.call("POST", "/v1/projects/old/tokens", {"role": "owner"})
        self.use_project("old", self.ok(created)["token"])

    def loops(self) -> list[tuple[str, int]]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return [(it["subject"], it["count"]) for it in items if it["kind"] == "multiplying_loop"]

    def test_an_existing_loop_needs_attention_and_a_new_one_is_refused(self) -> None:
        self.assertEqual(self.loops(), [("fan", 2)])
        self.ok(self.call("PUT", self.queue_path("b"), {"dead_letter": {"queue": "failed"}}))
        self.assertEqual(self.loops(), [])
        refused = self.call("PUT", self.queue_path("b"), {"dead_letter": {"queue": "fan"}})
        self.assertEqual((refused.status, refused.body["code"]), (400, "DeliveryLoop"))
        self.assertIn("b -> fan -> b", refused.body["detail"])

    def test_new_subscribers_get_unique_ids_and_existing_ones_opt_in(self) -> None:
        receiver = self.enterContext(Receiver())

        def ids(path: str) -> list[str]:
            return [one.headers["webhook-id"] for one in receiver.requests(path)]

        shown = self.ok(self.call("GET", self.queue_path("q")))["push"]["subscribers"]
        self.assertEqual(shown[0]["webhook_id"], "message_id")
        self.ok(self.call("PUT", f"{self.v1}/secrets/HOOK", {"value": SECRET}))
        old = {"url": receiver.url("/old"), "signing_secret": "HOOK"}
        new = receiver.script("/new", 500, 200)
        self.subscribe(old, new)
        (first,) = self.post("m")
        self.finished(first)
        self.subscribe({**old, "webhook_id": "unique"}, new)
        self.finished(*self.post("m"))
        (kept, opted_in), (failed, retried, second) = ids("/old"), ids("/new")
        self.assertEqual((kept, retried), (first, failed))
        self.assertEqual(len({opted_in, failed, second}), 3)
        for one in (opted_in, failed, second):
            self.assertRegex(one, "^msg_[0-9a-f]{32}$")


@pytest.mark.slow
class Application(ProjectTest):
    """Cluster version 3 kept no history of deploys."""

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return restore(owner, COMPAT / "format-3/data.backup")

    def test_the_first_deploy_after_the_upgrade_can_be_undone(self) -> None:
        record = json.loads((COMPAT / "format-3/api.json").read_text())
        self.use_project("active", record["active_token"])
        manifest = 'name = "tail"\ncode.tail_double = { image = "bad" }'
        (self.work / "bessemer.app.toml").write_text(manifest)
        self.bessemer("deploy")
        self.assertIn('image "bad" -> none', self.output("app", "rollback"))
        code = self.ok(self.call("GET", f"{self.v1}/codes/tail_double"))
        self.assertEqual(code["handler"], "tasks.double")
