"""Task groups on a real server: workers, handlers, the CLI, attention and metrics."""

import json
import urllib.parse

from testkit import ProjectTest

WORKER = """
import json, os, urllib.request

def call(token, path, body=None):
    url = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}/task-groups".format_map(os.environ)
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url + path, data, {"Authorization": "Bearer " + token})
    return json.load(urllib.request.urlopen(request))

def part(number, context):
    if number == 3:
        call(context.token, "/@own/members", {"tasks": [{"code": "part", "payload": "4"}]})
    return 12 // number

def total(summary, context):
    assert os.environ["TASK_GROUP"] == summary["group"]
    members = call(context.token, "/@own/members?results=true")["members"]
    return [summary["failed"], [it["result"] for it in members if it["state"] == "complete"]]

if __name__ == "__main__":
    token, name = os.environ["BESSEMER_TOKEN"], os.environ["TASK_ORIGINAL_ID"]
    call(token, "", {"name": name, "then": {"code": "total"}})
    for payload in "1103":
        call(token, f"/{name}/members", {"tasks": [{"code": "part", "payload": payload}]})
    call(token, f"/{name}/seal", {})
    raise SystemExit(name == os.environ["TASK_ID"])
"""


class TaskGroups(ProjectTest):
    def group(self, *arguments: str, status: int = 0) -> str:
        return self.output("task", "group", *arguments, status=status)

    def test_a_parent_that_runs_twice_gets_one_callback_with_ordered_results(self) -> None:
        (self.work / "app.py").write_text(WORKER)
        for name, *options in [
            ("part", "--handler", "app.part", "--allow", "invoke:part"),
            ("total", "--handler", "app.total"),
            ("parent", "--retries", "1", "--allow", "invoke:part", "--allow", "invoke:total"),
        ]:
            self.output("code", "upload", name, "app.py", *options)
        name = self.output("task", "submit", "parent").strip()
        self.log_of(self.ended(name)["again"])
        status = json.loads(self.group("status", name, "--wait", "--json", status=1))
        callback = status["callback"]["task"]
        self.log_of(callback)
        result = json.loads(self.output("task", "result", callback))
        self.assertEqual(result, [1, ["12", "12", "4", "3"]])
        self.assertEqual(self.group("results", name), "12\n12\n\n4\n3\n")
        _, failure = self.group("members", name, "--state", "failed").splitlines()
        self.assertIn("ZeroDivisionError", failure)
        tasks = self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]
        indexes = sorted(task.get("group_index", -1) for task in tasks if "group" in task)
        self.assertEqual(indexes, [-1, 0, 1, 2, 3, 4])

    def test_cancel_and_delete_with_a_name_that_needs_escaping(self) -> None:
        name = "a/b <é> ?#%\u202e"
        self.put_code("job", "true")
        self.assertEqual(self.group("create", name, "--then", "queue:done"), "created\n")
        self.group("create", name, status=1)
        submit = ["task", "submit", "job", "--delay-secs", "600", "--group", name, "--member", "m"]
        task = self.output(*submit).strip()
        self.assertEqual(self.output(*submit).strip(), task)
        explained = self.output("task", "explain", task)
        self.assertIn(r"?#%\u{202e}, which waits to be sealed, and for 1 of 1 members", explained)
        self.assertIn("a/b <é>", self.group("list", "--state", "open"))
        self.assertIn("1 pending", self.group("status", name))
        self.group("delete", name, status=1)
        self.group("cancel", name)
        self.assertEqual(self.ended(task)["state"], "cancelled")
        self.group("delete", name)
        self.group("status", name, status=3)
        self.output(*submit, status=3)

    def test_status_shows_a_failed_callback(self) -> None:
        self.put_code("job", "false")
        self.group("create", "g", "--then", "code:job")
        task = json.loads(self.group("seal", "g", "--json"))["callback"]["task"]
        self.ended(task)
        self.assertIn(f"task {task} (error", self.group("status", "g"))

    def test_results_of_an_unfinished_group_come_with_a_warning(self) -> None:
        self.put_code("job", "true")
        self.group("create", "g")
        task = self.output("task", "submit", "job", "--group", "g", "--delay-secs", "600").strip()
        self.group("seal", "g")
        results = ["task", "group", "results", "g"]
        self.assertIn("1 of 1 members are pending", self.bessemer(*results, status=1).stderr)
        self.output("task", "cancel", task)
        self.assertEqual(self.bessemer(*results).stderr, "")

    def test_a_deleted_callback_is_reported(self) -> None:
        self.put_code("gone", "true")
        self.group("create", "g", "--then", "code:gone")
        self.ok(self.call("DELETE", f"{self.v1}/codes/gone"))
        self.group("seal", "g", status=1)
        self.assertIn("Code gone not found", self.group("status", "g", "--wait", status=1))
        (item,) = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        self.assertEqual((item["kind"], item["subject"]), ("task_group_failed", "g"))
        series = f'bessemer_task_groups_total{{project="{self.project}",state="failed"}}'
        self.assertEqual(self.node.metric(series), 1)

    def test_one_request_pages_and_bad_input(self) -> None:
        self.put_code("job", "true")
        groups = f"{self.v1}/task-groups"
        body = {"tasks": [{"code": "job", "delay_ms": 600_000}] * 3, "seal": True}
        first, second = (self.ok(self.call("POST", groups, body)) for _ in range(2))
        page = self.ok(self.call("GET", f"{groups}?per_page=1"))
        rest = self.ok(self.call("GET", f"{groups}?previous={page['next']}"))
        self.assertEqual(page["groups"] + rest["groups"], [second["group"], first["group"]])
        members = f"{groups}/{urllib.parse.quote(first['group']['name'])}/members"
        page = self.ok(self.call("GET", f"{members}?per_page=2&previous="))
        rest = self.ok(self.call("GET", f"{members}?previous={page['next']}"))
        self.assertEqual([it["task"] for it in page["members"] + rest["members"]], first["ids"])
        self.assertNotIn("next", rest)
        for query in "previous=x", "per_page=1001", "state=running":
            self.assertEqual(self.call("GET", f"{members}?{query}").status, 400, query)
        for bad in [
            {},
            {"name": "a\0b"},
            {"name": "g", "then": {}},
            {"name": "g", "tasks": [{"code": "job", "unique": "u"}]},
            {"name": "g", "tasks": [{"code": "job"}] * 1001},
        ]:
            self.assertEqual(self.call("POST", groups, bad).status, 400, bad)
