"""Notifications from the command line and the manifest to a receiver on loopback."""

import base64
import hmac
import json
import pathlib

import pytest

from testkit import ClusterTest, ProjectTest, execute, temporary_directory, wait_until
from testkit.receiver import ALLOW_LOOPBACK, Receiver, Reply

FAST = {"notify_interval_ms": 100, "notify_clear_after_ms": 300}
SECRET = "hunter2"
HOOK = f"/hook/{SECRET}"
KEY = b"0123456789abcdef01234567"
SIGNING = {"KEY": "whsec_" + base64.b64encode(KEY).decode()}
MANIFEST = """
name = "shop"
[queues.orders]
[notifications.oncall]
url_env = "HOOK"
kinds = ["tasks_failed", "dead_letters"]
"""


def with_key(directory: pathlib.Path) -> dict[str, object]:
    path = directory / "key"
    path.touch(0o600)
    path.write_text("ab" * 32)
    return {"encryption_key_file": str(path), **FAST}


def reported(receiver: Receiver, change: str, kind: str, subject: str, path: str = HOOK) -> dict:
    """Waits for an item in the list `change` of any message."""

    def find() -> dict | None:
        items = (item for body in receiver.bodies(path) for item in json.loads(body)[change])
        return next((it for it in items if (it["kind"], it["subject"]) == (kind, subject)), None)

    return wait_until(f"{kind} of {subject} has {change}", 90, find)


class NotificationTest(ProjectTest):
    @classmethod
    def launch(cls, owner):
        return owner.start_cluster(1, **with_key(owner.directory), **ALLOW_LOOPBACK)

    def setUp(self):
        super().setUp()
        self.receiver = self.enterContext(Receiver())
        # Before the receiver's port is free for another test.
        self.addCleanup(self.node.call, "DELETE", self.v1)
        self.url = self.receiver.url(HOOK)

    def notify(self, *arguments, **options):
        done = self.bessemer("notify", *arguments, **options)
        self.assertNotIn(SECRET, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def pause(self, code):
        self.put_code(code, "true")
        self.bessemer("code", "pause", code)

    def test_a_problem_appears_and_clears_with_a_signature(self):
        self.notify("add", "n", "--url", self.url, "--signing-key-env", "KEY", env=SIGNING)
        self.bessemer("attention", "--check")
        self.pause("resize")
        self.bessemer("attention", "--check", status=1)
        self.bessemer("attention")
        item = reported(self.receiver, "appeared", "code_paused", "resize")
        link = f"{self.node.url}/ui/p/{self.project}/attention?kind=code_paused&subject=resize"
        self.assertEqual((item["link"], item["detail"]), (link, "Paused, with 0 tasks waiting."))
        self.assertIn("code_paused", self.notify("show", "n"))
        self.bessemer("code", "resume", "resize")
        reported(self.receiver, "cleared", "code_paused", "resize")

        requests = self.receiver.requests(HOOK)
        self.assertEqual(len({request.headers["webhook-id"] for request in requests}), 2)
        for request in requests:
            headers = request.headers
            signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{request.text}"
            digest = base64.b64encode(hmac.digest(KEY, signed.encode(), "sha256")).decode()
            self.assertEqual(headers["webhook-signature"], f"v1,{digest}")
            self.assertEqual(headers["Content-Type"], "application/json")

    def test_the_url_is_never_shown(self):
        (self.work / "url").write_text(f"\ufeff{self.url}\r\n")
        self.notify("add", "n", "--url-file", "url", "--format", "slack")
        self.assertEqual(self.notify("test", "n"), "delivered\n")
        self.receiver.script(HOOK, Reply(404, body=f"Cannot POST {HOOK}".encode()))
        self.assertIn("status 404", self.notify("test", "n", status=1))
        self.notify("add", "n", "--kind", "code_paused")
        self.pause("resize")
        wait_until("a failed delivery", 60, lambda: "status 404" in self.notify("list"))
        self.assertRegex(self.notify("list"), "n +slack +code_paused")
        for command in ["audit", "queue", "secret", "notify"]:
            self.assertNotIn(SECRET, self.output(command, "list", "--json"))
        self.assertNotIn(SECRET, self.node.log())
        self.notify("remove", "n")
        for command in ["show", "test", "mute", "remove"]:
            self.notify(command, "n", status=3)

    def test_bad_input_is_explained(self):
        for arguments, expected in [
            ([], "needs --url"),
            (["--url", self.url.replace("http", "ftp")], "http"),
            (["--url-env", self.url], "unset or empty"),
            (["--url", self.url, "--kind", "node_down"], "tasks_failed"),
        ]:
            self.assertIn(expected, self.notify("add", "n", *arguments, status=None))
        self.assertEqual(json.loads(self.notify("list", "--json"))["notifications"], [])

    def test_subscribing_needs_read_and_manage_on_everything(self):
        add = ["add", "n", "--url", self.url, "--cluster-url", self.node.url]
        for allow, status in [("read:* manage:a*", 6), ("manage:*", 6), ("read:* manage:*", 0)]:
            created = self.call("POST", f"{self.v1}/tokens", {"allow": allow.split()})
            token, body = self.ok(created)["token"], {"url": self.url}
            self.notify(*add, token=token, status=status, env={"BESSEMER_URL": "ftp://"})
            response = self.node.call("PUT", f"{self.v1}/notifications/n", body, token)
            self.assertEqual(response.status, 403 if status else 200)
        self.notify(*add, "--cluster", status=6)

    @pytest.mark.nightly("long-operations")
    def test_a_mute_and_a_filter_stop_messages_but_not_heartbeats(self):
        url = self.receiver.url
        self.notify("add", "muted", "--url", url("/muted"), "--heartbeat-url", url("/beat"))
        self.notify("add", "quota", "--url", url("/quota"), "--kind", "quota")
        self.notify("add", "witness", "--url", self.url)
        self.assertIn("muted until", self.notify("mute", "muted", "--for", "2h"))
        self.pause("resize")
        reported(self.receiver, "appeared", "code_paused", "resize")
        self.receiver.wait("/beat", len(self.receiver.requests("/beat")) + 2)
        self.assertEqual(self.receiver.bodies("/muted") + self.receiver.bodies("/quota"), [])
        self.notify("unmute", "muted")
        reported(self.receiver, "appeared", "code_paused", "resize", "/muted")

    @pytest.mark.nightly("long-operations")
    def test_errors_are_sent_on_request_and_stay_text(self):
        url, error = self.receiver.url, '<!channel> @here <http://a.invalid|"é"> \\'
        self.notify("add", "plain", "--url", self.url)
        self.notify("add", "errors", "--url", url("/errors"), "--include-errors")
        self.notify("add", "slack", "--url", url("/slack"), "--include-errors", "--format=slack")
        source = f"def handle(event, context):\n    raise ValueError({error!r})\n"
        (self.work / "job.py").write_text(source)
        self.bessemer("code", "upload", "job", "job.py", "--handler", "job.handle")
        self.bessemer("task", "submit", "job", '"the-payload"')

        reported(self.receiver, "appeared", "tasks_failed", "job")
        self.assertNotIn("channel", self.receiver.bodies(HOOK)[0])
        item = reported(self.receiver, "appeared", "tasks_failed", "job", "/errors")
        self.assertIn(error, item["error"])
        slack = self.receiver.wait("/slack")[0].text
        heading, detail, _ = json.loads(slack)["blocks"]
        self.assertIn("kind=tasks_failed&amp;subject=job|Tasks failed>", heading["text"]["text"])
        self.assertEqual(detail["text"]["type"], "plain_text")
        self.assertIn("&lt;!channel&gt;", detail["text"]["text"])
        self.assertNotRegex(slack, "<!|@here|http://a")
        self.assertNotIn("the-payload", slack + self.receiver.bodies("/errors")[0])

    @pytest.mark.nightly("long-operations")
    def test_the_manifest_takes_the_url_from_the_environment(self):
        def deploy(*arguments, url="", **options):
            done = self.bessemer("deploy", *arguments, env={"HOOK": url}, **options)
            self.assertNotIn(SECRET, done.stdout + done.stderr)
            return done.stdout + done.stderr

        manifest = self.work / "bessemer.app.toml"
        manifest.write_text(MANIFEST.replace("HOOK", self.url))
        self.assertIn("not its value", deploy(status=2))
        manifest.write_text(MANIFEST.replace("dead_letters", "typo"))
        self.assertIn("toml:4: cannot deploy", deploy(url=self.url, status=None))
        manifest.write_text(MANIFEST)
        self.assertIn("toml:5: the variable HOOK is not set", deploy(status=2))
        self.assertIn("2 to create", deploy("--dry-run", url=self.url))
        self.assertIn("create notification shop.oncall\n", deploy(url=self.url))
        self.notify("mute", "shop.oncall")
        for url in [self.url, ""]:
            self.assertIn("2 unchanged", deploy(url=url))
        self.assertIn("update notification shop.oncall: url\n", deploy(url=f"{self.url}/new"))
        self.assertIn("muted until", self.notify("list"))
        self.notify("test", "shop.oncall")
        self.assertEqual(json.loads(self.receiver.bodies(f"{HOOK}/new")[0])["type"], "test")
        self.assertNotIn(SECRET, self.output("app", "history", "shop", "--json"))

        self.notify("add", "shop.api.oncall", "--url", self.url)
        manifest.write_text(MANIFEST + "enabled = false\n")
        self.assertIn("keep notification shop.oncall", deploy())
        self.assertIn("1 deleted", deploy("--prune"))
        self.notify("show", "shop.oncall", status=3)


@pytest.mark.slow
class ClusterNotificationTest(ClusterTest):
    def setUp(self):
        self.receiver = self.enterContext(Receiver())
        self.files = self.enterContext(temporary_directory())

    def add(self, status=0):
        url = self.receiver.url(HOOK)
        return self.cli("notify", "add", "ops", "--cluster", "--url", url, status=status)

    @pytest.mark.nightly("long-operations")
    def test_a_missing_key_and_a_denied_address_name_their_settings(self):
        (node,) = self.start_cluster(1)
        self.assertIn("encryption_key_file", self.add(status=None).stderr)
        node.stop()
        node.config |= with_key(self.files)
        node.start()
        self.wait_ready()
        self.add()
        refused = self.cli("notify", "test", "ops", "--cluster", status=1)
        self.assertIn("push_allow_networks", refused.stderr)
        self.assertEqual(self.receiver.connections, 0)

    def test_a_leader_that_dies_and_returns_with_problems_of_its_own(self):
        self.start_cluster(3, **with_key(self.files), **ALLOW_LOOPBACK)
        self.add()
        node = self.leader()
        subject = f"node {node.id}"
        node.kill()
        item = reported(self.receiver, "appeared", "node_down", subject)
        self.assertRegex(item["link"], "/ui/cluster$")

        certificate, key = self.files / "cert.pem", self.files / "cert.key"
        request = "req -x509 -newkey ed25519 -nodes -days 3 -subj /CN=node -addext".split()
        names = "subjectAltName=IP:127.0.0.1"
        execute("openssl", *request, names, "-keyout", key, "-out", certificate)
        node.config |= {
            "tls_cert_file": str(certificate),
            "tls_key_file": str(key),
            "backup_target": str(certificate / "not-a-directory"),
            "disk_low_water_bytes": 1 << 50,
        }
        node.start()
        reported(self.receiver, "cleared", "node_down", subject)
        reported(self.receiver, "appeared", "disk_low", subject)
        item = reported(self.receiver, "appeared", "certificate_expiring", subject)
        self.assertIn("expires within", item["detail"])
        item = reported(self.receiver, "appeared", "backup_failing", "scheduled backups")
        self.assertNotIn("error", item)
