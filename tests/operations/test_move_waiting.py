"""`revision = "latest"`, and moves of waiting tasks to the newest revision."""

import json

import pytest

from package_build_support import BuildTest

DAY_MS = 86_400_000


class MoveWaiting(BuildTest):
    def submit(self, **options: object) -> str:
        body = {"tasks": [{"code": "job", **options}]}
        return self.ok(self.call("POST", f"{self.v1}/tasks", body))["ids"][0]

    def put_pinned(self, command: str) -> None:
        self.put_code("job", command, revision_policy="pinned")

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def test_a_rollback_reports_the_backlog_and_a_move_changes_only_its_revision(self):
        self.put_pinned("echo good")
        self.put_pinned("exit 1")
        self.bessemer("code", "pause", "job")
        waiting, delayed = self.submit(), self.submit(delay_ms=DAY_MS, pool="gpu", key="k")
        before = self.get(f"tasks/{delayed}")
        report = self.bessemer("code", "rollback", "job").stderr
        self.assertIn("2 tasks wait on older revisions", report)
        self.assertEqual(self.get("codes/job")["waiting_on_older_revisions"], 2)
        self.assertEqual(self.output("code", "move-waiting", "job"), "2 moved to revision 3\n")
        self.assertEqual(self.get(f"tasks/{delayed}"), before | {"revision": 3})
        self.bessemer("code", "resume", "job")
        self.assertEqual(self.log_of(waiting), "good\n")
        self.assertIn("move_waiting_tasks", json.dumps(self.get("audit")))

    @pytest.mark.nightly("long-operations")
    def test_the_template_follows_a_hotfix(self):
        self.bessemer("init", "sh")
        self.bessemer("deploy")
        self.bessemer("code", "pause", "hello")
        task = self.submit(code="hello")
        (self.work / "hello.sh").write_text("echo fixed")
        self.assertIn("would move 1 task", self.bessemer("deploy", "--dry-run").stderr)
        self.assertIn("moved 1 waiting task", self.bessemer("deploy").stderr)
        self.bessemer("code", "resume", "hello")
        self.assertEqual(self.log_of(task), "fixed\n")
        for flags, policy in ((), "latest"), (("--revision", "pinned"), "pinned"):
            self.bessemer("code", "upload", "hello", *flags)
            self.assertEqual(self.get("codes/hello").get("revision_policy"), policy)
        self.assertEqual(self.ended(task)["revision"], 2)

    @pytest.mark.nightly("long-operations")
    def test_both_sdks_declare_the_policy(self):
        root = self.work
        for language, file, option in (
            ("python", "tasks.py", 'revision="pinned"'),
            ("node", "tasks.mjs", 'revision: "pinned"'),
        ):
            self.work = root / language
            self.work.mkdir()
            self.bessemer("init", language, "--name", "app")
            source = self.work / file
            source.write_text(source.read_text().replace("retries", f"{option}, retries"))
            self.bessemer("deploy")
            self.assertEqual(self.get("codes/hello")["revision_policy"], "pinned")

    @pytest.mark.nightly("long-operations")
    def test_the_flag_works_at_the_limit_of_revisions(self):
        for _ in range(100):
            self.put_pinned("true")
            self.submit(delay_ms=DAY_MS)
        self.assertIn("--move-waiting", self.run_cli("code", "rollback", "job").stderr)
        for command in ("rollback", "job"), ("upload", "job", "--keep-settings"):
            done = self.bessemer("code", *command, "--move-waiting")
            self.assertIn("moved 100 waiting tasks", done.stderr)

    def test_a_move_needs_the_permissions_to_cancel_and_submit(self):
        self.put_pinned("true")
        self.put_pinned("true")
        self.submit(delay_ms=DAY_MS, pool="gpu")
        latest = ("PUT", "", {"command": "true", "revision_policy": "latest"})
        moves = [
            ("POST", "/move-waiting", {}),
            ("POST", "/rollback", {"move_waiting": True}),
            ("PUT", "", {"command": "true", "revision_policy": "pinned", "move_waiting": True}),
            latest,
        ]

        def statuses(allow: set[str], requests: list) -> set[int]:
            body = {"allow": ["deploy:job", *allow]}
            token = self.ok(self.call("POST", f"{self.v1}/tokens", body))["token"]
            return {
                self.node.call(method, f"{self.v1}/codes/job{path}", body, token).status
                for method, path, body in requests
            }

        needed = {"manage:job", "invoke:job", "invoke:pool:gpu"}
        for missing in needed:
            self.assertEqual(statuses(needed - {missing}, moves), {403}, missing)
        self.assertEqual(self.get("codes/job")["revision"], 2)
        self.assertEqual(statuses(needed, moves), {200})
        self.assertEqual(statuses(set(), [latest]), {200})
