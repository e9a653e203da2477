"""A data directory of the last release opens, replays its log, and survives `cluster upgrade`.

`freeze_data.py` made the sample and recorded what the released API showed.
"""

import json
import re
import subprocess

import data_sample
import testkit
from data_sample import ACTIVE, FROZEN
from testkit import wait_until

SAMPLE = data_sample.TESTS / "compat/format-1"


def known_fields(found, recorded):
    """`found` without the fields that later versions have added."""
    if isinstance(found, dict) and isinstance(recorded, dict):
        return {key: known_fields(found[key], recorded[key]) for key in recorded if key in found}
    if isinstance(found, list) and isinstance(recorded, list) and len(found) == len(recorded):
        return [known_fields(*pair) for pair in zip(found, recorded, strict=True)]
    return found


class ReleasedDataTest(testkit.ClusterTest):
    maxDiff = None

    def setUp(self):
        self.record = json.loads((SAMPLE / "api.json").read_text())
        [self.node] = self.create_nodes(1, **data_sample.CONFIG)
        archive = SAMPLE / "data.tar.gz"
        subprocess.run(["tar", "-xzf", archive, "-C", self.node.directory], check=True)
        data_sample.set_clock(self.node, self.record["log_time_ms"] + 60_000)

    def test_the_sample_is_intact_before_and_after_an_upgrade_and_a_restart(self):
        self.start()
        self.check_tail_was_replayed()
        self.check_interrupted_task_runs_again()
        self.check_everything(0, version=1)
        upgraded = self.cli("cluster", "upgrade")
        self.assertEqual(upgraded.returncode, 0, upgraded.stderr)
        self.check_everything(1, version=2)
        self.node.kill()
        self.start()
        self.check_everything(2, version=2)

    def test_a_result_is_dropped_until_the_upgrade(self):
        def run():
            tasks = {"tasks": [{"code": "result"}]}
            path = f"/tasks/{self.active('POST', '/tasks', tasks)['ids'][0]}?wait_ms=30000"
            task = self.active("GET", path)
            return task["state"], task.get("result_bytes")

        self.start()
        self.active("PUT", "/codes/result", {"command": 'echo a > "$RESULT_FILE"'})
        self.assertEqual(run(), ("complete", None))
        self.assertEqual(self.cli("cluster", "upgrade").returncode, 0)
        self.assertEqual(run(), ("complete", 2))

    def start(self):
        self.node.start()
        self.wait_ready()

    def active(self, method, path, body=None):
        return self.ok(self.node.call(method, ACTIVE + path, body, self.record["active_token"]))

    def check_tail_was_replayed(self):
        # crates/storage/tests/storage/compat.rs checks data.txt against the files, without replay.
        stored = (SAMPLE / "data.txt").read_text()
        flushed = int(re.search(r"^applied (\d+)", stored, re.M)[1])
        self.assertLessEqual(flushed, self.record["applied_before_tail"])
        self.assertIn("queue flushed ", stored)
        self.assertNotIn("queue tail", stored)
        status = self.ok(self.node.call("GET", "/v1/cluster"))
        self.assertGreaterEqual(status["applied"], self.record["applied"])
        self.assertGreater(self.ok(self.node.call("GET", f"{FROZEN}/queues/tail"))["size"], 0)

    def wait_complete(self, task):
        """Returns the task's log."""
        path = f"/tasks/{task}"
        wait_until(f"task {task} ends", 90, lambda: self.active("GET", path).get("ended_at_ms"))
        self.assertEqual(self.active("GET", path)["state"], "complete")
        return self.active("GET", f"{path}/log")["text"]

    def check_interrupted_task_runs_again(self):
        log = self.wait_complete(self.record["running_task"])
        self.assertEqual(log.count("hello, hang, from flushed\n"), 2, log)

    def check_everything(self, turn, version):
        self.assertEqual(self.ok(self.node.call("GET", "/v1/cluster"))["cluster_version"], version)
        # Before the reads, which then show that no retry was applied again.
        for keyed in self.record["keyed"]:
            request = ("POST", keyed["path"], keyed["body"], self.record["token"], keyed["key"])
            found = self.ok(self.node.call(*request))
            self.assertEqual(known_fields(found, keyed["response"]), keyed["response"], keyed)
        for read in self.record["reads"]:
            response = self.node.call("GET", read["path"])
            found = (response.status, known_fields(response.body, read["body"]))
            self.assertEqual(found, (read["status"], read["body"]), read["path"])
        for path, digest in self.record["packages"].items():
            found = data_sample.download_sha256(self.node, path, self.record["token"])
            self.assertEqual(found, digest, path)
        self.check_tokens()
        for handles in self.record["reservations"]:
            acked = self.active("POST", "/queues/held/acks", {"messages": [handles[turn]]})
            self.assertEqual(acked["deleted"], 1)
        for code in ("flushed", "tail"):
            task = {"code": code, "payload": f"turn {turn}"}
            [task_id] = self.active("POST", "/tasks", {"tasks": [task]})["ids"]
            self.assertEqual(self.wait_complete(task_id), f"hello, turn {turn}, from {code}\n")

    def check_tokens(self):
        for token in self.record["tokens"]:
            read = self.node.call("GET", f"{FROZEN}/queues", token=token["token"])
            write = self.node.call("PUT", f"{FROZEN}/queues/new", {}, token["token"])
            # The tokens that are not revoked have the reader role.
            expected = (401, 401) if token["revoked"] else (200, 403)
            self.assertEqual((read.status, write.status), expected)
