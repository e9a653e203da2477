"""What a project stores for tasks: the history quotas, and zips that code packages share."""


import pytest

from testkit import ProjectTest, wait_until


@pytest.mark.nightly("long-operations")
class TaskStorageTest(ProjectTest):
    def run_task(self, code: str) -> str:
        task = self.ok(self.call("POST", f"{self.v1}/tasks", {"tasks": [{"code": code}]}))["ids"][0]
        self.ended(task)
        return task

    def wait_kept(self, tasks: list[str]) -> None:
        def kept() -> list[str]:
            return [task["id"] for task in self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"]]

        wait_until(f"a history of {tasks}", 30, lambda: kept() == tasks[::-1])

    def wait_stored(self, size: int) -> None:
        name = f'bessemer_quota_used{{project="{self.project}",quota="package_storage_bytes"}}'
        wait_until(f"{size} bytes of packages", 60, lambda: self.node.metric(name) == size)

    def test_history_quota(self) -> None:
        self.put_code("good", 'echo 42 > "$RESULT_FILE"')
        self.put_code("bad", "exit 1")
        failed = [self.run_task("bad") for _ in range(6)]
        self.set_quota("--history-tasks-max", "4", "--history-bytes-max", "5000")
        self.wait_kept(failed[-2:])

        completed = [self.run_task("good") for _ in range(5)]
        self.wait_kept([*failed[-2:], *completed[-2:]])
        self.assertEqual(self.output("task", "result", completed[-2]), "42\n")
        shown = self.cli("project", "quota", self.project).stdout
        self.assertRegex(shown, r"history_tasks +4 +4\nhistory_bytes +\d+ +5000\n")

        labels = f'{{project="{self.project}",quota="tasks"}}'
        used = f"bessemer_task_history_used{labels}"
        wait_until("the metric", 60, lambda: self.node.metric(used) == 4)
        self.assertEqual(self.node.metric(f"bessemer_task_history_limit{labels}"), 4)
        self.assertNotRegex(self.node.ops_get("/metrics")[1], r'quota="history')
        attention = self.ok(self.call("GET", f"{self.v1}/attention"))
        self.assertNotIn("quota", [item["kind"] for item in attention["items"]])

        refused = self.node.call("PATCH", self.v1, {"quota": {"history_tasks_max": 0}})
        self.assertEqual(refused.status, 400)
        self.assertIn("history_tasks_max", refused.body["detail"])

    def test_shared_zip(self) -> None:
        (self.work / "app").mkdir()
        (self.work / "app/word").write_text("shared\n")
        for name in ["one", "two"]:
            self.bessemer("code", "upload", name, "app", "--", "cat", "app/word")
        size = self.ok(self.call("GET", f"{self.v1}/codes/one"))["package_bytes"]
        self.put_code("bare", "true")
        token = self.output("token", "create", "--allow=deploy:three", "--allow=read:one").strip()

        def put(token: str = self.token, key: str | None = None, **fields):
            body = {"command": "cat app/word", **fields}
            return self.node.call("PUT", f"{self.v1}/codes/three", body, token, key)

        self.assertEqual(put(token, package_from="two").status, 403)
        self.assertEqual(put(package_from="missing").status, 404)
        self.assertEqual(put(package_from="bare").status, 400)
        self.assertEqual(put(package_from="one", package_from_revision=2).status, 400)
        self.assertEqual(put(package_from_revision=1).status, 400)
        self.ok(put(token, "key", package_from="one"))
        self.ok(put(package_from="two", package_from_revision=1, keep_settings=True))
        self.wait_stored(size)

        for name in ["one", "two"]:
            self.ok(self.call("DELETE", f"{self.v1}/codes/{name}"))
        self.assertEqual(self.ok(put(token, "key", package_from="one"))["revision"], 1)
        self.assertEqual(put(key="key", package_from="two").body["code"], "RetryKeyMismatch")
        self.assertEqual(self.output_of("three"), "shared\n")
        self.ok(self.call("DELETE", f"{self.v1}/codes/three"))
        self.wait_stored(0)
