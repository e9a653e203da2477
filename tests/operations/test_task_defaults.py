"""A code package's default pool, timeout and memory, through every trigger."""


import pytest

from testkit import ProjectTest, wait_until

APP = """
import uuid
INSTANCE = uuid.uuid4().hex
def handler(mib, context):
    return len(b"x" * (mib << 20)) and INSTANCE
"""


@pytest.mark.nightly("long-operations")
class Defaults(ProjectTest):
    config = {"task_memory_total_bytes": 2000 << 20}

    def do(self, line: str, **options: object) -> str:
        return self.output(*line.split(), **options).strip()

    def get(self, path: str) -> dict:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def test_every_trigger_inherits_unless_it_has_its_own_value(self) -> None:
        self.put_code("job", "true")
        self.do("code upload first --command true --on-success code:job")
        self.do("route add POST /in --code job --wait-ms 0")
        self.do("queue create pushed --subscriber w=ironworker:///job")
        self.do("queue create worked --worker job")
        schedule = self.do("schedule create job --cron @yearly --pool x --timeout-secs 9")
        self.do(f"schedule update {schedule} --clear pool,timeout")

        def shown() -> set[tuple]:
            triggers = [
                self.get(f"schedules/{schedule}")["task"],
                self.get("queues/worked")["worker"],
                self.get("routes")["routes"][0],
            ]
            return {(one.get("pool", ""), one.get("timeout_ms")) for one in triggers}

        self.assertEqual(shown(), {("default", None)})
        self.do("code upload job --command true --pool gpu --timeout-secs 7")
        self.assertEqual(shown(), {("", None)})
        iron = self.ok(self.call("GET", f"{self.v2}/schedules/{schedule}"))
        self.assertEqual((iron["cluster"], iron["timeout"]), ("gpu", 7))

        lines = ["task submit job", "task submit first", "queue post pushed a"]
        lines += [f"schedule run {schedule}", "task group create g --then code:job"]
        for line in [*lines, "task group seal g"]:
            self.do(line)
        for path in [
            f"{self.v2}/tasks",
            f"{self.v2}/tasks/webhook?code_name=job",
            f"{self.v1}/codes/job/webhook",
            f"{self.v1}/codes/job/invoke?wait_ms=0",
            self.get("routes")["routes"][0]["url_path"],
        ]:
            self.call("POST", path, {"tasks": [{"code_name": "job"}]})
        wait_until("10 tasks", 30, lambda: len(self.get("tasks?code=job")["tasks"]) == 10)
        found = {(one["pool"], one["timeout_ms"]) for one in self.get("tasks?code=job")["tasks"]}
        self.assertEqual(found, {("gpu", 7_000)})
        own = self.ended(self.do("task submit job --pool default --timeout-secs 3600"))
        self.assertEqual((own["pool"], own["timeout_ms"]), ("default", 3_600_000))

        self.do("code upload job --keep-settings --drop pool")
        self.do("queue post worked a")
        (task,) = wait_until("the worker", 30, lambda: self.get("tasks?label=worked")["tasks"])
        self.assertEqual((task["pool"], task["timeout_ms"]), ("default", 7_000))

    def test_only_setting_a_pool_needs_its_permission(self) -> None:
        create = "token create --allow deploy:job --allow invoke:job --allow manage:job"
        lacking, holding = self.do(create), self.do(f"{create} --allow invoke:pool:gpu")
        upload = "code upload job --command true --pool gpu".split()
        self.assertIn("invoke:pool:gpu", self.bessemer(*upload, token=lacking, status=6).stderr)
        self.assertIn("No runner serves pool gpu", self.bessemer(*upload, token=holding).stderr)
        self.bessemer(*upload, token=lacking)
        task = self.do("task submit job", token=lacking)
        self.do(f"task cancel {task}")
        self.do(f"task retry {task}", token=lacking)

    def test_declared_memory_is_the_limit_of_a_process(self) -> None:
        command = "dd if=/dev/zero of=/dev/null bs=1100M count=1"
        for mib, state in [(64, "error"), (1200, "complete")]:
            self.put_code("job", command, memory_mib=mib)
            task = self.ended(self.do("task submit job"))
            self.assertEqual((task["state"], task["memory_mib"]), (state, mib))

    def test_a_handler_is_limited_and_gives_up_idle_memory(self) -> None:
        (self.work / "app.py").write_text(APP)
        self.do("code upload app app.py --handler app.handler --memory-mib 100")
        instance = self.do("code invoke app 1")
        for mib, is_kept in [(1900, True), (1901, False)]:
            self.put_code("job", "true", memory_mib=mib)
            self.output_of("job")
            self.assertEqual(self.do("code invoke app 1") == instance, is_kept)
        self.assertEqual(self.ended(self.do("task submit app 200"))["state"], "error")

    def test_explain_names_the_memory_that_a_task_waits_for(self) -> None:
        (warning,) = self.put_code("job", "true", memory_mib=2001)["warnings"]
        self.assertIn("task_memory_total_bytes", warning)
        first = self.do("task submit job")
        self.assertIn(warning, self.do(f"task explain {first}"))
        # The waiting task moves to this revision, which fits.
        self.put_code("job", "sleep 60", memory_mib=1500)
        second = self.do("task submit job")
        wait_until("a start", 30, lambda: self.get(f"tasks/{first}")["state"] == "running")
        self.assertIn("more than 500 MiB of memory left", self.do(f"task explain {second}"))
        self.assertEqual(self.node.metric("bessemer_pool_declared_memory_bytes"), 1500 << 20)
        self.do(f"task cancel {second}")
        self.put_code("slow", "true", memory_mib=100, limits={"rate": "1/h"})
        self.output_of("slow")
        self.assertNotIn("memory", self.do(f"task explain {self.do('task submit slow')}"))
        self.do(f"task cancel {first}")


@pytest.mark.nightly("long-operations")
class ConfiguredLimit(ProjectTest):
    config = {"task_memory_bytes_max": 1 << 30}

    def test_a_size_above_it_names_the_setting(self) -> None:
        upload = "code upload job --command true --memory-mib 1025".split()
        wait_until("the runner's join", 30, lambda: self.node.metric("bessemer_pool_memory_bytes"))
        self.assertIn("raise task_memory_bytes_max", self.bessemer(*upload).stderr)
