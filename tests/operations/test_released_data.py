"""Data directories and backups of every release open intact, are upgraded, and finish their work.

`freeze_data.py` made the samples and recorded what the released API showed. Each format has a
class of its own, because pytest runs the tests of one class in a row.
"""

import contextlib
import hmac
import json
import re
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

import data_sample
from data_sample import (
    ACTIVE,
    FROZEN,
    FROZEN_AT_MS,
    NEWEST_VERSION,
    OLDEST_SERVED_VERSION,
    known_fields,
)
from released_limits import Limits
from released_pipelines import Pipelines
from released_workflows import Workflows
from testkit import ClusterTest, Unknown, Unsent, bessemer, execute, wait_until
from testkit.http import fetch
from testkit.oidc import Provider, send

# `SHORT_KEY_LIFE`: how long a generated idempotency key is kept.
SHORT_KEY_LIFE_MS = 300_000


def without_old_defaults(fields):
    """Up to 0.5.0, responses showed a default for unset `retries` and a trigger's timeout."""
    if "retry_delay_ms" in fields and fields.get("retries") == 0:
        del fields["retries"]
    if "code" in fields and "revision" not in fields and fields.get("timeout_ms") == 3_600_000:
        del fields["timeout_ms"]
    return fields


def check_concurrently(check, items):
    """Concurrent requests share their log writes and read barriers, and their waits overlap."""
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(check, items))


class OldDataTest(ClusterTest):
    """Opens a sample on `self.node`."""

    is_restored = False

    def start(self):
        self.node.start()
        self.wait_ready()

    def status(self):
        return self.ok(self.node.call("GET", "/v1/cluster"))

    def restore(self, backup, *options):
        """The node then serves without `cluster upgrade`, whatever the backup's version is."""
        restore = ["backup", "restore", backup, "--pause-tasks", *options]
        bessemer(*restore, "--config", self.node.write_config(), env=self.node.environment)
        self.is_restored = True
        self.start()
        self.cli("cluster", "resume", status=0)

    def start_and_upgrade(self, version, applied):
        """Until the upgrade, the node replays its log up to `applied`, and refuses applications."""

        def has_replayed():
            with contextlib.suppress(Unsent, Unknown):
                status = self.node.call("GET", "/v1/cluster").body
                return status.get("leader") and status["applied"] > applied
            return False

        self.node.start()
        wait_until("the node has replayed its log", 60, has_replayed)
        for method, path, body in [
            ("GET", "/v1/projects", None),
            ("POST", "/v1/projects", {"name": "refused"}),
        ]:
            refused = self.node.call(method, path, body)
            self.assertEqual((refused.status, refused.body["code"]), (409, "UpgradeRequired"))
            self.assertIn("bessemer cluster upgrade", refused.body["detail"])
        self.assertIn("cluster upgrade", self.cli("project", "list").stderr)
        status = self.cli("cluster", "status", "--json", status=0)
        self.assertEqual(json.loads(status.stdout)["cluster_version"], version)
        backup = self.directory / "before-upgrade.backup"
        self.cli("backup", "create", backup, status=0)
        verified = bessemer("backup", "verify", backup, "--json")
        self.assertEqual(json.loads(verified.stdout)["cluster_version"], version)
        self.cli("cluster", "upgrade", status=0)
        self.wait_ready()


class SampleTest(OldDataTest):
    """The checks of the sample whose cluster version is `version`."""

    maxDiff = None
    version: int

    def setUp(self):
        self.sample = data_sample.TESTS / f"compat/format-{self.version}"
        self.record = json.loads((self.sample / "api.json").read_text())
        [self.node] = self.create_nodes(1, **data_sample.CONFIG)
        data_sample.set_clock(self.node, self.record["log_time_ms"] + 60_000)
        if key := self.record.get("encryption_key"):
            data_sample.set_keys(self.node, key)
        self.has_jobs = self.version >= 3
        if self.has_jobs:
            # Cookies are sealed with the oldest key.
            data_sample.set_keys(self.node, key, data_sample.FIRST_KEY)
            # A sign-in is valid only with its issuer, but needs no request to it.
            provider = Provider()
            provider.url = self.record["oidc_issuer"]
            self.node.config |= provider.settings(self.directory, self.node.url)
        self.workflows = None
        if self.version >= 4:
            self.workflows = {4: Workflows, 5: Limits, 6: Pipelines}[self.version](self)

    def check_data(self):
        execute("tar", "-xzf", self.sample / "data.tar.gz", "-C", self.node.directory)
        is_served = self.version >= OLDEST_SERVED_VERSION
        if is_served:
            self.start()
        else:
            self.start_and_upgrade(self.version, self.record["applied"])
        self.check_tail_was_replayed()
        self.check_through_upgrade_and_restart(self.version if is_served else NEWEST_VERSION)

    def check_encrypted_backup(self):
        name, identity = "encrypted.backup", ("--identity", data_sample.IDENTITY)
        verified = bessemer("backup", "verify", self.sample / name, "--json", *identity)
        [recipient] = json.loads(verified.stdout)["recipients"]
        self.assertIn(recipient, data_sample.IDENTITY.read_text())
        self.check_backup(name, *identity)

    def check_backup(self, name, *options):
        self.restore(self.sample / name, *options)
        self.check_through_upgrade_and_restart(max(self.version, OLDEST_SERVED_VERSION))

    def check_through_upgrade_and_restart(self, first_version):
        # First, because deduplication ids and move tasks last only minutes.
        check_concurrently(self.check_sqs, self.record.get("parts", {}).values())
        if self.workflows:
            self.workflows.start_workers()
        self.check_interrupted_task_runs_again()
        self.check_everything(0, first_version)
        self.cli("cluster", "upgrade", status=0)
        self.check_everything(1, NEWEST_VERSION)
        self.check_search_lists_every_message()
        self.node.kill()
        self.start()
        self.check_everything(2, NEWEST_VERSION)
        if self.workflows:
            self.workflows.check_celery_results()
            self.workflows.check_an_hour_later()

    def active(self, method, path, body=None):
        return self.ok(self.node.call(method, ACTIVE + path, body, self.record["active_token"]))

    def check_tail_was_replayed(self):
        # The tests of crates/storage check data.txt against the files, without replay.
        stored = (self.sample / "data.txt").read_text()
        flushed = int(re.search(r"^applied (\d+)", stored, re.M)[1])
        self.assertLessEqual(flushed, self.record["applied_before_tail"])
        self.assertIn("queue flushed ", stored)
        self.assertNotIn("queue tail", stored)
        self.assertGreaterEqual(self.status()["applied"], self.record["applied"])
        self.assertGreater(self.ok(self.node.call("GET", f"{FROZEN}/queues/tail"))["size"], 0)

    def wait_complete(self, path, token=None):
        def ended():
            task = self.ok(self.node.call("GET", f"{path}?wait_ms=5000", token=token))
            return task if "ended_at_ms" in task else None

        task = wait_until(f"{path} ends", 90, ended)
        self.assertEqual(task["state"], "complete", task)

    def wait_state(self, path, state):
        """The state of a task that was deleted is None."""
        wait_until(
            f"{path} is {state}", 90, lambda: self.node.call("GET", path).body.get("state") == state
        )

    def output(self, task, kind):
        """Waits for a task of the active project, and returns its `log` or its `result`."""
        self.wait_complete(f"{ACTIVE}/tasks/{task}", self.record["active_token"])
        return self.active("GET", f"/tasks/{task}/{kind}")

    def check_interrupted_task_runs_again(self):
        log = self.output(self.record["running_task"], "log")["text"]
        self.assertEqual(log.count("hello, hang, from flushed\n"), 2, log)

    def check_search_lists_every_message(self):
        def states(queue, query=""):
            path = f"{FROZEN}/queues/{urllib.parse.quote(queue['name'], safe='')}/search"
            found, page = {}, {"next": ""}
            while "next" in page:
                page = self.ok(self.node.call("GET", f"{path}?previous={page['next']}{query}"))
                found |= {message["id"]: message["state"] for message in page["messages"]}
            return found

        queues = self.ok(self.node.call("GET", f"{FROZEN}/queues?counts=true&per_page=100"))
        seen = set()

        def check_queue(queue):
            listed = states(queue)
            self.assertEqual(sum(state != "failed" for state in listed.values()), queue["size"])
            for state in set(listed.values()):
                expected = {message: state for message in listed if listed[message] == state}
                self.assertEqual(states(queue, f"&state={state}"), expected, queue["name"])
                seen.add(state)

        check_concurrently(check_queue, queues["queues"])
        self.assertLessEqual({"ready", "reserved", "delayed"}, seen)

    def check_everything(self, turn, version):
        self.assertEqual(self.status()["cluster_version"], version)
        # Before the reads, which then show that no retry was applied again.
        check_concurrently(self.check_retry, self.record["keyed"])
        check_concurrently(lambda read: self.check_read(read, version), self.record["reads"])
        for path, digest in self.record["packages"].items():
            found = data_sample.download_sha256(self.node, path, self.record["token"])
            self.assertEqual(found, digest, path)
        self.check_tokens()
        if self.workflows:
            self.workflows.release(turn)
        check_concurrently(lambda name: self.check_part(name, turn), ("flushed", "tail"))
        if recorded := self.record.get("stats"):
            found = data_sample.active_intervals(self.node)
            self.assertEqual(known_fields(found, recorded), recorded)
        if recorded := self.record.get("audit"):
            oldest = data_sample.audit_records(self.node)[-len(recorded) :]
            self.assertEqual(known_fields(oldest, recorded), recorded)
        for handles in self.record["reservations"]:
            acked = self.active("POST", "/queues/held/acks", {"messages": [handles[turn]]})
            self.assertEqual(acked["deleted"], 1)
        if self.workflows:
            self.workflows.check_released(turn)

    def check_retry(self, keyed):
        request = ("POST", keyed["path"], keyed["body"], self.record["token"], keyed["key"])
        found = self.ok(self.node.call(*request))
        self.assertEqual(known_fields(found, keyed["response"]), keyed["response"], keyed)

    def check_read(self, read, version):
        response = self.node.call("GET", read["path"])
        if read["path"] == "/v1/pools" and "unserved" not in json.dumps(read):
            # Up to 0.2.0, the list omitted a pool that had only waiting tasks.
            self.assertEqual(response.body["pools"].pop()["name"], "unserved")
        if read["path"] == FROZEN and "short_keys" in read["body"]["usage"]:
            if self.status()["log_time_ms"] >= FROZEN_AT_MS + SHORT_KEY_LIFE_MS:
                # On a slow machine, these keys begin to expire before the test ends.
                response.body["usage"]["short_keys"] = read["body"]["usage"]["short_keys"]
        recorded = read["body"]
        if read["path"] == "/v1/cluster/settings":
            recorded = {"lease_ms": recorded["lease_ms"]}  # The setting `image_fallback` is gone.
        if "cluster_version" in (recorded or {}):
            recorded = recorded | {"cluster_version": version}
        if self.version < 5:
            # Since the upgrade, a history count that was never set follows the history's bytes.
            default, raised = '"history_tasks_max": 100000,', '"history_tasks_max": 4194304,'
            recorded = json.loads(json.dumps(recorded).replace(default, raised))
        if read["path"].endswith("/task-history") and self.version < 6 <= version:
            # Version 6 counts jobs instead of tries. Other reads show that every task is kept.
            recorded = {"functions": [{"code": one["code"]} for one in recorded["functions"]]}
        if read["path"].startswith("/v1/") and self.version < 6:
            recorded = json.loads(json.dumps(recorded), object_hook=without_old_defaults)
            # Up to 0.5.0, responses showed the prefix with which a function's error is stored.
            recorded = json.loads(json.dumps(recorded).replace('"handler error: ', '"'))
        found = (response.status, known_fields(response.body, recorded))
        self.assertEqual(found, (read["status"], recorded), read["path"])

    def check_part(self, name, turn):
        task = {"code": name, "payload": f"turn {turn}"}
        [task_id] = self.active("POST", "/tasks", {"tasks": [task]})["ids"]
        self.assertEqual(self.output(task_id, "log")["text"], f"hello, turn {turn}, from {name}\n")
        if self.version >= 2:
            part = self.record["parts"][name]
            self.ok(self.node.call("GET", "/v1/projects", token=part["operator_token"]))
            self.check_routes_use_their_secrets(name, turn)
            if self.has_jobs:
                self.check_jobs(name, part, turn)

    def check_jobs(self, name, part, turn):
        again = self.active("POST", "/tasks", {"tasks": [part["unique"]["task"]]})
        self.assertEqual((again["ids"], again["existed"]), ([part["unique"]["id"]], [True]))
        sealed = self.active("POST", f"/task-groups/{name}-open-{turn}/seal", {})
        summary = self.output(sealed["callback"]["task"], "result")
        self.assertEqual((summary["complete"], summary["failed"]), (1, 1), summary)
        call = {"code": f"{name}_double", "payload": '{"args": [21]}'}
        [task] = self.active("POST", "/tasks", {"tasks": [call]})["ids"]
        self.assertEqual(self.output(task, "result"), 42)
        statuses = {
            state: send(self.node, "GET", "api/v1/cluster", cookie).status
            for state, cookie in part["cookies"].items()
        }
        self.assertEqual(statuses, {"signed_in": 200, "signed_out": 401})

    def check_sqs(self, part):
        def call(action, fields):
            return data_sample.call_sqs(self.node, part["access_key"], action, fields)

        def moves():
            fields = {"SourceArn": part["move_source"], "MaxResults": 10}
            return call("ListMessageMoveTasks", fields)["Results"]

        for action, fields, recorded in part["sqs"]:
            self.assertEqual(known_fields(call(action, fields), recorded), recorded, action)
        before = moves()
        self.assertEqual([move["Status"] for move in before], ["RUNNING", "CANCELLED"])
        wait_until("the move task continues", 60, lambda: moves() != before)

    def check_routes_use_their_secrets(self, name, turn):
        secret, url = f"secret of {name}".encode(), self.node.url
        invoked = fetch(url, "POST", f"/r/active/{name}/a", token=self.record["active_token"])
        self.assertEqual((invoked.status, invoked.body), (200, secret.upper()))
        signature = hmac.new(secret, b"{}", "sha256").hexdigest()
        headers = {"X-Hub-Signature-256": f"sha256={signature}", "X-GitHub-Delivery": str(turn)}
        signed = fetch(url, "POST", f"/r/active/{name}-signed", b"{}", headers)
        self.assertEqual(signed.status, 201, signed.body)

    def check_tokens(self):
        for token in self.record["tokens"]:
            read = self.node.call("GET", f"{FROZEN}/queues", token=token["token"])
            write = self.node.call("PUT", f"{FROZEN}/queues/new", {}, token["token"])
            # The tokens that are not revoked may only read.
            expected = (401, 401) if token["revoked"] else (200, 403)
            self.assertEqual((read.status, write.status), expected)


class Format1Test(SampleTest):
    version = 1

    def test_the_data_is_intact(self):
        self.check_data()

    def test_the_backup_is_intact(self):
        self.check_backup("../format-1-backup/data.backup")


class Format2Test(SampleTest):
    version = 2

    def test_the_data_is_intact(self):
        self.check_data()

    @pytest.mark.slow
    def test_the_backup_is_intact(self):
        self.check_backup("data.backup")


class Format3Test(SampleTest):
    version = 3

    @pytest.mark.slow
    def test_the_data_is_intact(self):
        self.check_data()

    @pytest.mark.slow
    def test_the_backup_is_intact(self):
        self.check_backup("data.backup")

    @pytest.mark.slow
    def test_the_encrypted_backup_is_intact(self):
        self.check_encrypted_backup()


class Format4Test(SampleTest):
    version = 4

    @pytest.mark.slow
    def test_the_data_is_intact(self):
        self.check_data()

    @pytest.mark.slow
    def test_the_backup_is_intact(self):
        self.check_backup("data.backup")

    @pytest.mark.slow
    def test_the_encrypted_backup_is_intact(self):
        self.check_encrypted_backup()


class Format5Test(SampleTest):
    version = 5

    def test_the_data_is_intact(self):
        self.check_data()

    @pytest.mark.slow
    def test_the_backup_is_intact(self):
        self.check_backup("data.backup")

    @pytest.mark.slow
    def test_the_encrypted_backup_is_intact(self):
        self.check_encrypted_backup()


@pytest.mark.slow
class Format6Test(SampleTest):
    version = 6

    def test_the_data_is_intact(self) -> None:
        self.check_data()

    def test_the_backup_is_intact(self) -> None:
        self.check_backup("data.backup")

    def test_the_encrypted_backup_is_intact(self) -> None:
        self.check_encrypted_backup()


class SmallSamplesTest(OldDataTest):
    """The samples without an `api.json`, whose waiting work consists of messages."""

    def reserve_all(self):
        """Returns the bodies of the available messages of every project."""
        bodies = []
        for project in self.ok(self.node.call("GET", "/v1/projects"))["projects"]:
            queues = f"/v1/projects/{project['id']}/queues"
            for queue in self.ok(self.node.call("GET", queues))["queues"]:
                path, take = f"{queues}/{queue['name']}/reservations", {"count": 100}
                messages = self.ok(self.node.call("POST", path, take))["messages"]
                bodies += [message["body"] for message in messages]
        return bodies

    def check_backup_of_two_groups(self, directory, *options):
        backup = data_sample.TESTS / "compat" / directory / "sample.backup"
        manifest = json.loads(bessemer("backup", "verify", backup, "--json", *options).stdout)
        [self.node] = self.create_nodes(1, groups=2)
        data_sample.set_clock(self.node, manifest["created_at_ms"] + 60_000)
        self.restore(backup, *options)
        self.assertEqual(self.status()["cluster_version"], OLDEST_SERVED_VERSION)
        self.assertEqual(self.reserve_all(), ["a message in the sample"])

    def test_a_backup_of_two_groups_serves_its_message(self):
        self.check_backup_of_two_groups("backup-1")

    def test_an_encrypted_backup_of_two_groups_serves_its_message(self):
        self.check_backup_of_two_groups("backup-2", "--identity", data_sample.IDENTITY)

    def test_the_earliest_data_serves_its_messages_after_the_upgrade(self):
        sample = data_sample.TESTS / "compat/v0.1.0"
        [self.node] = self.create_nodes(1, cluster_id="dev-63b8df5d")
        execute("tar", "-xzf", sample / "data.tar.gz", "-C", self.node.directory)
        # Log time never decreases, so with an earlier clock no message expires.
        data_sample.set_clock(self.node, FROZEN_AT_MS)
        self.start_and_upgrade(1, applied=325)
        # The unflushed entries, which `data.txt` omits, take jobs 3 to 5 and post those from 100.
        jobs = [f"jobs {number}" for number in (*range(6, 10), *range(100, 110))]
        self.assertEqual(self.reserve_all(), jobs + [f"mail {number}" for number in range(3, 10)])
