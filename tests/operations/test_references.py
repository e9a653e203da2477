"""References, `once`, `retry_of` and `on_abort` on a real server."""

import base64
import json
import pathlib
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from testkit import ProjectTest, wait_until

SDK = pathlib.Path(__file__).resolve().parents[2] / "sdk"
ECHO = 'printf %s "$TASK_REFERENCE" > "$RESULT_FILE"'
LATER = 600_000
HANDLER = """
import json, os, urllib.request

def run(event, context):
    if event == "first":
        url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/tasks".format_map(os.environ)
        task = {"code": "job", "payload": "second", "retry_of": os.environ["TASK_ID"]}
        body, headers = json.dumps({"tasks": [task]}), {"Authorization": "Bearer " + context.token}
        urllib.request.urlopen(urllib.request.Request(url, body.encode(), headers))
    raise KeyError(event)
"""
PYTHON = """
import bessemer, bessemer.testing
from bessemer import TaskHandle

@bessemer.task
def job():
    return bessemer.current().reference

def check():
    first, second = (job.options(reference="p/1", once="p").submit() for _ in range(2))
    found = TaskHandle.find("p/1")
    print(second.existed, first.id == second.id == found.id, found.result(), TaskHandle.find("x"))

check()
with bessemer.testing.eager():
    check()
"""
NODE = """
const { TaskHandle, current, task, testing } = require(process.argv[1]);
const job = task("job", {}, () => current().reference).options({ reference: "n/1", once: "n" });
async function check() {
  const [first, second] = [await job.submit(), await job.submit()];
  const found = await TaskHandle.find("n/1");
  const isSame = first.id === second.id && first.id === found.id;
  console.log(second.existed, isSame, await found.result(), await TaskHandle.find("x"));
}
check().then(() => testing.eager(check));
"""


class References(ProjectTest):
    def request(self, method, path, body=None, token=None):
        return self.node.call(method, f"{self.v1}/{path}", body, token or self.token)

    def api(self, *request, **options):
        return self.ok(self.request(*request, **options))

    def submit(self, **fields):
        return self.api("POST", "tasks", {"tasks": [{"code": "job", **fields}]})["ids"][0]

    def settled(self, name):
        return json.loads(self.output("task", "reference", "get", name, "--wait", "--json"))

    def aborted(self):
        (hook,) = wait_until("the hook", 60, lambda: self.api("GET", "tasks?code=hook")["tasks"])
        return json.loads(self.api("GET", f"tasks/{hook['id']}")["payload"])

    def read(self, *names, **fields):
        return self.api("POST", "reference-reads", {"references": names, **fields})["references"]

    def scoped(self, *allow):
        return self.api("POST", "tokens", {"allow": allow})["token"]

    def test_a_name_is_awaited_before_its_task_exists(self):
        name = "a/b <é> ?#%"
        self.put_code("job", ECHO)
        self.output("task", "reference", "get", name, status=3)
        submit = ["task", "submit", "job", "--reference", name, "--once", "o"]
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.settled, name)
            task = self.output(*submit).strip()
            found = waiting.result()
        self.assertEqual((found["task"]["id"], found["result"]), (task, name))
        self.assertEqual(self.output(*submit).strip(), task)
        matches = json.loads(self.output("search", name, "--json"))["matches"]
        self.assertEqual(
            [(it["id"], it["field"]) for it in matches], [(task, "name"), (task, "reference")]
        )

    def test_values_and_parts(self):
        binary = base64.b64encode(b"\xff\0").decode()
        self.api("PUT", "references/a", {"value_base64": binary, "final": True})
        unknown, found = self.read("b", "a", wait_ms=30_000)
        self.assertEqual((unknown["version"], unknown["settled"]), (0, False))
        self.assertEqual((found["value_base64"], found["settled"]), (binary, True))
        with ThreadPoolExecutor() as pool:
            changed = pool.submit(self.read, "a", versions=[found["version"]], wait_ms=30_000)
            self.api("PUT", "references/a", {"value": "new"})
            self.assertEqual(changed.result()[0]["value"], "new")
        for part, value, expected in ("y", "1", [1, 1]), ("x", "2", [2, 2]), ("y", "3", [2, 1]):
            added = self.api("POST", "references/a/parts", {"part": part, "value": value})
            self.assertEqual(
                [added["parts"], added["position"], added["value"]], [*expected, "new"]
            )
        parts = self.api("GET", "references/a/parts")["parts"]
        self.assertEqual(parts, [{"part": "x", "value": "2"}, {"part": "y", "value": "1"}])

    @pytest.mark.nightly("long-operations")
    def test_large_responses_are_cut(self):
        value = "v" * 2**20
        self.api("PUT", "references/a", {"value": value})
        self.assertEqual(len(self.read(*"a" * 1000)), 3)
        for part in "12345":
            self.api("POST", "references/b/parts", {"part": part, "value": value})
        first = self.api("GET", "references/b/parts")
        rest = self.api("GET", f"references/b/parts?previous={first['next']}")
        self.assertEqual([it["part"] for it in first["parts"] + rest["parts"]], list("12345"))

    def test_a_cancellation_lasts_until_the_reference_is_deleted(self):
        self.put_code("hook", "true")
        self.output("code", "upload", "job", "--command", "true", "--on-abort", "hook")
        task = self.submit(reference="a", delay_ms=LATER)
        self.output("task", "reference", "cancel", "a")
        expected = {"task": task, "reference": "a", "reason": "cancelled", "started": False}
        self.assertLessEqual(expected.items(), self.aborted().items())
        self.assertEqual(self.ended(self.submit(reference="a"))["state"], "cancelled")
        self.output("task", "reference", "delete", "a")
        self.assertEqual(self.ended(self.submit(reference="a"))["state"], "complete")

    def test_a_task_submits_its_own_retry(self):
        (self.work / "app.py").write_text(HANDLER)
        self.output("code", "upload", "job", "app.py", "--handler=app.run", "--allow=invoke:job")
        first = self.submit(reference="a", payload="first")
        last = self.settled("a")["task"]
        self.assertEqual((last["original"], last["error"]["message"]), (first, "'second'"))
        self.assertEqual(self.ended(first)["again"], last["id"])
        hidden = self.api("GET", "references/a", token=self.scoped("reference:a", "invoke:job"))
        self.assertEqual(hidden["task"]["state"], "error")
        self.assertNotIn("second", json.dumps(hidden))

    def test_permissions(self):
        self.put_code("job", "true")
        task = self.submit(reference="a", delay_ms=LATER)
        named, retry = (
            {"tasks": [{"code": "job", **it}]} for it in ({"reference": "b"}, {"retry_of": task})
        )
        for request, given, missing in [
            (("GET", "references/a"), "reference:*", "read:job"),
            (("POST", "tasks", named), "invoke:*", "reference:b"),
            (("POST", "tasks", retry), "invoke:*", "manage:job"),
            (("POST", "references/a/cancel", {}), "reference:*", "invoke:job"),
            (("PUT", "codes/job", {"command": "true", "on_abort": "x"}), "deploy:*", "invoke:x"),
        ]:
            with self.subTest(missing):
                self.assertEqual(self.request(*request, token=self.scoped(given)).status, 403)
                allowed = self.request(*request, token=self.scoped(given, missing))
                self.assertNotEqual(allowed.status, 403)

    def test_bad_input_is_refused(self):
        self.put_code("job", "true")
        task = {"code": "job", "reference": "a"}
        for request in [
            ("GET", "references/" + "a" * 256),
            ("GET", "references/a?wait_ms=30001"),
            ("POST", "reference-reads", {"references": []}),
            ("POST", "reference-reads", {"references": ["a\0"]}),
            ("POST", "reference-reads", {"references": ["a"], "versions": [1, 2]}),
            ("PUT", "references/a", {"ttl_ms": 0}),
            ("POST", "references/a/parts", {"part": ""}),
            ("POST", "tasks", {"tasks": [{**task, "once": "a" * 256}]}),
            ("POST", "task-groups", {"name": "g", "tasks": [{**task, "reference": "a\0"}]}),
            ("POST", "schedules", {"schedules": [{"task": {**task, "reference": "a\0"}}]}),
        ]:
            refused = self.request(*request)
            self.assertEqual(refused.status, 400, (request, refused))
        self.assertEqual(self.read("a")[0]["version"], 0)

    @pytest.mark.nightly("long-operations")
    def test_the_sdks_agree_with_their_eager_modes(self):
        self.put_code("job", ECHO)
        done = self.execute(sys.executable, "-Bc", PYTHON, env={"PYTHONPATH": f"{SDK}/python/src"})
        self.assertEqual(done.stdout, "True True p/1 None\n" * 2)
        done = self.execute("node", "-e", NODE, f"{SDK}/node")
        self.assertEqual(done.stdout, "true true n/1 undefined\n" * 2)
