"""`bessemer deploy` against a real node. The CLI's unit tests cover validation and plans."""

import concurrent.futures
import http.client
import http.server
import json
import os
import re
import threading
import tomllib
from collections.abc import Callable

import pytest

import jsonschema_rs
from testkit import ClusterTest, ProjectTest, wait_until
from testkit.cli import ROOT

# Each line that ends with `#` is optional.
FULL = """
secrets = ["KEY"] #
[defaults]
env = { LEVEL = "débug", N = 1 } #
[code.first]
file = "job.sh"
retries = 2 #
retry_delay = 1.5 #
retry_delay_max = "1h" #
priority = "high" #
pool = "gpu" #
timeout = "5m" #
memory_mib = 64 #
max_concurrency = 3 #
key_concurrency = 2 #
rate = "120/60s" #
burst = 7 #
key_rate = "1/s" #
key_burst = 2 #
config = { a = [1] } #
allow = ["post:z", "post:a"] #
on_success = "code:second job" #
on_failure = "queue:failed" #
on_abort = "second job" #
at_most_once = true #
revision = "pinned" #
[code."second job"]
handler = "lambda_job.handler"
image = "example" #
stack = "python" #
reuse = true #
writable_root = true #
lambda_compat = true #
instance_concurrency = 8 #
[queues.work]
fifo = true
content_based_deduplication = true #
deduplication_scope = "ordering_key" #
message_timeout = 5 #
message_expiration = "1d" #
never_expire = true #
delay = "2s" #
message_bytes_max = 100 #
rotate_returned = true #
dead_letter = { queue = "dead", max_reservations = 2 } #
worker = { code = "first", batch = 5, timeout = 9 } #
[queues.events]
type = "unicast"
push.retries = 1 #
push.retry_delay = 1 #
push.retry_delay_max = 9 #
push.timeout = 2 #
push.honor_retry_after = true #
push.error_queue = "failed" #
subscribers.job.code = "second job"
[queues.events.subscribers.hook]
url = "https://127.0.0.1:9/a?b=c"
headers = { X-Team = "a" } #
concurrency = 2 #
rate_per_s = 3 #
signing_secret = "KEY" #
delivered_on_202 = true
[schedules.yearly]
code = "first"
cron = "0/30 3 1 jul *"
time_zone = "europe/berlin" #
payload = { day = 2030-01-01 } #
overlap = "skip" #
catch_up = "never" #
priority = "medium" #
pool = "default" #
delay = 1 #
label = "l" #
key = "k" #
[routes."POST /in/*"]
code = "second job"
auth = "github" #
secret = "KEY" #
wait = 0 #
reply = "" #
reply_content_type = "text/xml" #
rate_per_s = 0 #
[routes."ANY /q"]
queue = "events"
dedupe_header = "X-Id" #
"""
JOB = 'code.job.file = "job.sh"\n'
SMALL = JOB + 'queues.q.worker.code = "job"\nschedules.s = { code = "job", cron = "@yearly" }\n'
FUNCTIONS = """import bessemer

@bessemer.task(retries=5, rate="100/s", timeout=90)
def inner(n):
    return n + 1

@bessemer.task
def outer(n):
    bessemer.Queue("q").post(n)
    return inner.submit(n).id
"""


@pytest.mark.nightly("long-operations")
class Deploy(ProjectTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list:
        keys = cls.directory / "keys"
        keys.write_text(os.urandom(32).hex())
        keys.chmod(0o600)
        return owner.start_cluster(1, encryption_key_file=str(keys))

    def setUp(self) -> None:
        super().setUp()
        (self.work / "job.sh").write_text("echo done\n")

    def write(self, text: str) -> None:
        (self.work / "bessemer.app.toml").write_text(f'name = "shop"\n{text}')

    def deploy(self, *flags: str, **options: object) -> list[str]:
        changes = json.loads(self.output("deploy", "--json", *flags, **options))["changes"]
        return ["{action} {kind} {name}".format_map(change) for change in changes]

    def refused(self, *flags: str, status: int = 2) -> str:
        return self.bessemer("deploy", *flags, status=status).stderr

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def names(self, kind: str) -> list[str]:
        return [one["name"] for one in self.get(kind)[kind] if one.get("state") != "cancelled"]

    def proxy(self, admit: Callable[[str], bool]) -> str:
        """A URL for the node. `admit` gets the path of each write, and may have it refused."""
        node = self.node.http

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def forward(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                status, reply = 418, b""
                # Without its release, the next deploy would wait for the lock to expire.
                is_release = b'"lock_id"' in body and b'"lock_ms"' not in body
                if self.command == "GET" or is_release or admit(self.path):
                    connection = http.client.HTTPConnection(node, timeout=30)
                    connection.request(self.command, self.path, body, dict(self.headers))
                    response = connection.getresponse()
                    status, reply = response.status, response.read()
                    connection.close()
                self.send_response_only(status)
                self.send_header("Content-Length", str(len(reply)))
                self.end_headers()
                self.wfile.write(reply)

        for method in ("GET", "PUT", "POST", "PATCH", "DELETE"):
            setattr(Handler, f"do_{method}", Handler.forward)
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.addCleanup(server.shutdown)
        return f"--url=http://127.0.0.1:{server.server_port}"

    @pytest.mark.quick
    def test_every_setting_is_applied_once_and_reset_when_removed(self) -> None:
        (self.work / "lambda_job.py").write_text("def handler(event, context): pass\n")
        read_only = self.proxy(lambda _: False)
        self.write(FULL)
        self.assertRegex(self.refused(read_only), r"app\.toml:\d+: secret KEY is not set")
        self.bessemer("secret", "set", "KEY", stdin="whsec_" + "abcd" * 8)
        planned = self.deploy("--dry-run", read_only)
        self.assertEqual((self.deploy(), len(planned)), (planned, 7))
        self.assertIn("7 unchanged", self.output("deploy", "--dry-run"))
        self.assertEqual(self.deploy(read_only), [])
        self.assertEqual(self.get("codes/first")["limits"]["rate"], "120/m")
        self.assertEqual(self.get("schedules/yearly")["task"]["payload"], '{"day":"2030-01-01"}')

        for line in re.findall(r"(?m)^.* #\n", FULL):
            self.write(FULL.replace("\n" + line, "\n"))
            self.assertNotIn("7 unchanged", self.run_cli("deploy", "--dry-run").stdout, line)
        self.write(re.sub(r".* #\n", "", FULL))
        self.assertEqual(len(self.deploy()), 7)
        self.assertEqual(self.deploy(read_only), [])
        self.assertEqual(self.output_of("first"), "done\n")

    def test_a_clone_or_an_unrelated_commit_creates_no_revision(self) -> None:
        def git(line: str) -> str:
            identity = "-c user.name=t -c user.email=t@example.com"
            return self.execute("git", *f"{identity} {line}".split()).stdout.strip()

        self.write(SMALL)
        for line in ("init", "add .", "commit -m first"):
            git(line)
        self.deploy()
        self.assertEqual(self.get("codes/job")["git_commit"], git("rev-parse HEAD"))
        git("commit --allow-empty -m second")
        git(f"clone . {self.directory}/clone")
        manifest = self.directory / "clone" / "bessemer.app.toml"
        manifest.write_text(manifest.read_text(), encoding="utf-8-sig", newline="\r\n")
        self.assertEqual(self.deploy("--file", str(manifest.parent)), [])
        self.assertEqual(self.deploy("--file", str(manifest.rename(manifest.with_stem("a")))), [])
        (self.work / "job.sh").write_text("echo changed\n")
        self.assertEqual(self.deploy(), ["update code job"])
        self.assertEqual(self.get("codes/job")["git_commit"], git("rev-parse HEAD") + "-dirty")

    def test_updates_keep_timing_and_pauses(self) -> None:
        text = SMALL + 'schedules.hourly = { code = "job", every = "1h" }\n'
        self.write(text)
        self.deploy()
        wait_until("the first run", 60, lambda: "last_success_task" in self.get("schedules/hourly"))
        before = self.get("schedules/hourly")
        for line in ("schedule pause s", "queue pause q", "code pause job"):
            self.bessemer(*line.split())
        self.assertEqual(self.deploy(), [])
        text += 'queues.q.delay = 1\ncode.job.max_concurrency = 1\ncode.job.rate = "1/s"'
        self.write(text.replace(" }", ', payload = "new" }'))
        self.assertEqual(len(self.deploy()), 4)
        self.assertEqual(self.deploy(), [])
        before["task"]["payload"] = "new"
        self.assertEqual(self.get("schedules/hourly"), before)
        self.assertEqual(self.get("schedules/s")["state"], "paused")
        self.assertTrue(self.get("queues/q")["paused"] and self.get("codes/job")["paused"])
        self.assertEqual(self.get("codes/job")["revision"], 1)

    @pytest.mark.quick
    def test_prune_spares_messages_and_what_others_created(self) -> None:
        kept = 'queues.fan.subscribers.a.queue = "x"\n'
        self.write(f'{JOB}{kept}queues.fan.subscribers.b.queue = "y"\nqueues.old = {{}}')
        self.deploy()
        self.write("queues.manual = {}")
        self.refused(self.proxy(lambda path: "/queues/" not in path), status=1)
        self.bessemer("queue", "create", "manual", "--worker", "job")
        manual = {"subscribers": [{"name": "manual", "url": "ironmq:///z"}]}
        self.ok(self.call("POST", f"{self.v1}/queues/fan/subscribers", manual))
        self.write(kept + "queues.fan.delay = 1")
        self.assertIn("keep subscriber fan/b", self.output("deploy"))
        self.assertIn("is used by queue manual", self.refused("--prune"))

        def post_meanwhile(path: str) -> bool:
            return "/queues/old" not in path or bool(self.bessemer("queue", "post", "old", "m"))

        self.write(JOB + kept)
        error = self.refused("--prune", self.proxy(post_meanwhile), status=1)
        self.assertIn("cannot delete queue old", error)
        self.assertIn("has 1 message", self.refused("--prune"))
        self.assertEqual(self.deploy("--prune", "--force"), ["delete queue old"])
        self.assertEqual(self.names("queues"), ["fan", "manual"])
        subscribers = self.get("queues/fan/subscribers")["subscribers"]
        self.assertEqual([one["name"] for one in subscribers], ["a", "manual"])

    def test_a_deploy_that_stops_at_any_write_is_finished_by_the_next(self) -> None:
        answers: list[bool] = []
        url = self.proxy(lambda _: answers.pop(0) if answers else True)
        for writes in range(30):
            is_complete = True
            for text, counts in ((SMALL, [1, 1, 1]), ("", [0, 0, 0])):
                self.write(text)
                answers[:] = [True] * writes + [False]
                stopped = self.run_cli("deploy", "--prune", url)
                is_complete &= stopped.returncode == 0
                self.deploy("--prune")
                kinds = ("codes", "queues", "schedules")
                self.assertEqual([len(self.names(kind)) for kind in kinds], counts)
                if text:
                    self.assertEqual(self.get("codes/job")["revision"], 1)
                    self.assertEqual(self.get("queues/q")["worker"]["code"], "job")
            self.assertEqual(self.names("applications"), [])
            if is_complete:
                break
        self.assertTrue(is_complete and writes > 8, writes)

    def test_two_deploys_take_turns(self) -> None:
        entered, proceed = threading.Event(), threading.Event()

        def hold(path: str) -> bool:
            return "/codes/" not in path or entered.set() or proceed.wait(60)

        def note_attempt(_: str) -> bool:
            proceed.set()
            return True

        self.write(SMALL)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            first = pool.submit(self.deploy, self.proxy(hold))
            self.assertTrue(entered.wait(60))
            self.assertRegex(self.refused("--lock-wait-secs=0", status=1), r"process \d+")
            self.assertEqual(self.deploy(self.proxy(note_attempt)), [])
            self.assertEqual(len(first.result()), 3)

    def test_functions_get_their_options_and_may_use_the_application(self) -> None:
        self.environment["PYTHONPATH"] = str(ROOT / "sdk" / "python" / "src")
        (self.work / "tasks.py").write_text(FUNCTIONS)
        text = 'package.modules = ["tasks"]\ndefaults.retries = 1\nqueues.q = {}\n'
        self.write(text + "functions.iner.retries = 1")
        self.assertRegex(self.refused(), r"toml:5: .* did you mean inner")
        self.write(text + 'environments.prod.functions.inner.rate = "5/s"')
        self.set_quota("--run-time-ms-max=60000")
        self.assertRegex(self.refused(), r"tasks\.py:3: timeout exceeds")
        self.set_quota("--run-time-ms-max=100000")
        self.deploy("--env", "prod")
        inner, outer = self.get("codes")["codes"]
        found = (inner["retries"], outer["retries"], inner["limits"]["rate"], inner["timeout_ms"])
        self.assertEqual(found, (5, 1, "5/s", 90_000))
        task = json.loads(self.output("code", "invoke", "outer", "1"))
        self.assertEqual(self.ended(task)["state"], "complete")
        self.assertEqual(self.deploy("--env", "prod"), [])
        self.assertIn("give --env prod", self.refused())

    def test_the_schema_accepts_manifests_and_rejects_mistakes(self) -> None:
        schema = jsonschema_rs.validator_for(json.loads(self.output("deploy", "--schema")))
        page = (ROOT / "docs/reference/manifest.md").read_text()
        manual = page.split("```")[1].removeprefix("toml")
        for text in (manual, 'name = "a"' + FULL.replace("2030-01-01", "1")):
            schema.validate(tomllib.loads(text))
        for text in ("code.a.retrys = 1", "environments.e.code.a.retries = 101", "queues = []"):
            self.assertFalse(schema.is_valid(tomllib.loads(f'name = "a"\n{text}')), text)
