"""What a task creates with its token, on a runner and in `bessemer worker`."""

import json
from typing import Any

import pytest

from testkit import binary, wait_until
from worker_command_support import WorkerTest

APPLICATION = """
import bessemer

@bessemer.task(retries=0, codec="typed")
def resize(name, width):
    assert name != "bad.png"

@bessemer.task(retries=0)
def album():
    return bessemer.group(resize.call(it, width=3) for it in ("a.png", "bad.png")).submit().name
"""


@pytest.mark.nightly("long-operations")
class Parents(WorkerTest):
    def get(self, path: str) -> Any:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))

    def test_children_their_failures_and_who_may_see_them(self) -> None:
        self.put_code("thumb", "exit 1")
        lines = ["task submit thumb private", "queue post mail hi", "task group create album"]
        lines += ["task submit thumb private --group album", "task group seal album"]
        script = " && ".join(f"{binary()} {line}" for line in lines)
        self.output(
            "code",
            "upload",
            "start",
            "--command",
            script,
            "--allow=invoke:thumb",
            "--allow=post:mail",
        )
        self.assertEqual(self.ended(parent := self.submit("start"))["state"], "complete")
        both = {"failed_groups", "failed_tasks"}
        wait_until("both fail", 60, lambda: both <= self.get(f"tasks/{parent}").keys())
        self.assertRegex(self.output("task", "info", parent), r"failed_groups\W+album")
        [child] = self.get(f"tasks/{parent}")["failed_tasks"]
        for path in f"tasks/{child}", "task-groups/album":
            self.assertEqual(self.get(path)["started_by"], parent)
        steps = self.get(f"tasks/{parent}/lineage")["steps"]
        self.assertEqual(
            [f"{step['depth']} {step['link']} {step['name']}" for step in steps[1:]],
            ["1 started thumb", "1 started mail", "1 started album", "2 member thumb"],
        )
        self.assertIn(parent, self.output("queue", "lineage", "mail", steps[2]["id"]))
        members = ("task", "group", "members", "album")
        self.assertIn("thumb(private)", self.output(*members, "--arguments"))
        self.assertRegex(self.output(*members), r" thumb +failed")

        token = self.create_token("--allow=read:start")["token"]
        for verb in "info", "lineage":
            seen = self.output("task", verb, parent, "--json", token=token)
            self.assertNotRegex(seen, f"album|thumb|mail|private|{child}")

        self.put_code("thumb", "true")
        self.output("task", "retry", child)
        self.output("task", "group", "retry", "album")
        self.assertFalse(both & self.get(f"tasks/{parent}").keys())
        self.assertIn("album-retry-1", self.output("task", "lineage", parent))

    def test_arguments_are_one_bounded_line(self) -> None:
        self.put_code("job", "true")
        expected = {
            json.dumps({"args": [1, "a\n"], "kwargs": {"b": None}}): '1, "a\\n", b=null',
            "[1,\n  2]": "[1, 2]",
            "": "",
            "€" * 5000: "€" * 200 + "…",
        }
        tasks = [{"code": "job", "payload": text, "pool": "nowhere"} for text in expected]
        self.ok(self.call("POST", f"{self.v1}/task-groups", {"name": "g", "tasks": tasks}))
        members = self.get("task-groups/g/members?arguments=true")["members"]
        self.assertEqual([it["arguments"] for it in members], [*expected.values()])
        self.assertNotIn("arguments", self.get("task-groups/g/members")["members"][0])

    def test_a_function_in_a_worker_is_the_parent_of_its_group(self) -> None:
        (self.work / "tasks.py").write_text(APPLICATION)
        self.write_manifest()
        self.start().ready()
        name = self.result(parent := self.submit("album"))
        failed = wait_until(
            "it fails", 60, lambda: self.get(f"tasks/{parent}").get("failed_groups")
        )
        self.assertEqual(failed, [name])
        members = self.output("task", "group", "members", name, "--arguments")
        self.assertIn('resize("bad.png", width=3)', members)
        self.assertNotRegex(members, "[0-9a-f]{32}")
