"""Releases that rename a function or change its parameters while its jobs wait."""

import json
from typing import Any

import pytest

from testkit import wait_until
from worker_command_support import Worker, WorkerTest

TASKS = """
import dataclasses
import bessemer

@dataclasses.dataclass
class Document:
    title: str
    %(field)s

def note(text):
    with open("notes", "a") as file:
        print(text, file=file)

@bessemer.task(%(settings)s)
def %(name)s(document: Document%(parameter)s):
    bessemer.step("summarize", note, "summarized")
    return [document.title, bessemer.wait_signal("approved", timeout="3d")]

@%(name)s.on_cancel
def clean_up(error, document: Document%(parameter)s):
    note(f"cancelled {document.title}")
"""
PARENT = {
    "tasks.py": """
import bessemer

@bessemer.task(name="%s", aliases=%s)
def child(text):
    return text.upper()

@bessemer.task
def ingest(document):
    parts = bessemer.wait_tasks("parts", [child.call(document["title"])])
    return [*parts, bessemer.wait_signal("approved")]
""",
    "tasks.mjs": """
import { current, task } from "bessemer";

export const child = task("%s", { aliases: %s }, (text) => text.toUpperCase());
export const ingest = task("ingest", async ({ title }) => {
  const parts = await current().waitTasks("parts", [child.prepare(title)]);
  return [...parts, await current().waitSignal("approved")];
});
""",
}
RENAMED = {"name": "process", "settings": "aliases=['ingest']"}


class Base(WorkerTest):
    def write(self, **changes: str) -> None:
        parts = {"name": "ingest", "settings": "", "parameter": "", "field": ""} | changes
        (self.work / "tasks.py").write_text(TASKS % parts)

    def release(self, **changes: str) -> Worker:
        self.write(**changes)
        return self.start("tasks", "--app", "shop").ready()

    def info(self, task: str) -> dict[str, Any]:
        return self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))

    def suspended(self, title: str, *options: str, function: str = "ingest") -> str:
        payload = json.dumps({"args": [{"title": title}]})
        task = self.output("task", "submit", function, payload, *options).strip()
        wait_until("the job is suspended", 60, lambda: "wait" in self.info(task))
        return task

    def approve(self, task: str) -> None:
        self.bessemer("task", "signal", task, "approved", '"Ada"')

    def attention(self) -> dict[str, dict[str, Any]]:
        items = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        return {item["kind"]: item for item in items}

    def notes(self) -> list[str]:
        return (self.work / "notes").read_text().splitlines()


@pytest.mark.nightly("long-workers")
class Rename(Base):
    @pytest.mark.quick
    def test_stranded_jobs_are_reported_and_an_alias_resumes_them(self) -> None:
        old = self.release()
        first = self.suspended("a")
        second = self.suspended("b", "--unique", "b", "--supersede", "1")

        # The warning comes while the old worker still has the function.
        renamed = self.release(name="process").prints('aliases=["ingest"]')
        self.assertIn("cannot run 2 unfinished jobs", renamed.output())
        self.assertEqual(self.attention(), {})
        old.stop()
        item = wait_until("the item", 30, lambda: self.attention().get("no_worker"))
        self.assertEqual((item["subject"], item["count"]), ("ingest", 2))
        self.assertIn('aliases=["ingest"]', item["detail"])
        renamed.stop()
        wait_until("a restart is not reported", 30, lambda: not self.attention())

        self.release(**RENAMED)
        self.assertEqual(self.attention(), {})
        self.approve(first)
        self.assertEqual(self.result(first), ["a", "Ada"])
        self.suspended("c", "--unique", "b", "--supersede", "2", function="process")
        self.assertTrue(self.info(second)["superseded"])
        wait_until("the hook", 60, lambda: "cancelled b" in self.notes())
        self.assertRegex(self.output("task", "lineage", second), r"ingest\.on_cancel.* on_cancel ")
        self.assertEqual(self.notes().count("summarized"), 3)

    def rename_a_child(self, module: str) -> None:
        def release(name: str, aliases: list[str]) -> Worker:
            (self.work / module).write_text(PARENT[module] % (name, aliases))
            return self.start(module, "--app", "shop").ready()

        old = release("split", [])
        task = self.suspended("a")
        old.prints(": approved").stop()
        release("divide", ["split"])
        self.approve(task)
        self.assertEqual(self.result(task), ["A", "Ada"])

    def test_a_python_parent_finds_the_children_of_a_former_name(self) -> None:
        self.rename_a_child("tasks.py")

    def test_a_node_parent_finds_the_children_of_a_former_name(self) -> None:
        self.use_node()
        self.rename_a_child("tasks.mjs")

    def test_a_deploy_warns_and_prunes_only_what_no_job_needs(self) -> None:
        def deploy(*options: str, status: int = 0, **changes: str) -> str:
            self.write(**changes)
            done = self.bessemer("deploy", "--yes", *options, status=status)
            return done.stdout + done.stderr

        self.write_manifest()
        deploy()
        task = self.suspended("a")
        self.assertIn('aliases=["ingest"]', deploy("--dry-run", name="process"))
        self.assertIn("language is missing", deploy("--dry-run", parameter=", language"))
        self.assertIn(f"has the suspended task {task}", deploy("--prune", status=2, name="process"))
        self.assertNotIn("warning", deploy("--prune", **RENAMED))
        self.assertIn("0 created, 0 updated, 0 deleted, 4 unchanged", deploy(**RENAMED))
        self.approve(task)
        self.assertEqual(self.result(task), ["a", "Ada"])
        self.assertIn("2 updated, 2 deleted", deploy("--prune", name="process"))


@pytest.mark.nightly("long-workers")
class Arguments(Base):
    def unfit(self, task: str, worker: Worker) -> None:
        self.approve(task)
        worker.prints(f"ingest {task} unfit")
        item = wait_until("the item", 30, lambda: self.attention().get("arguments_unfit"))
        self.assertEqual((item["subject"], item["count"], item["task"]), ("ingest", 1, task))

    def test_an_edit_keeps_the_steps_and_the_approval(self) -> None:
        old = self.release()
        task = self.suspended("a")
        old.stop()
        worker = self.release(parameter=", language")
        worker.prints(f"In task {task}, the argument language is missing")
        self.unfit(task, worker)

        # An edit is refused while a worker tries the job again.
        worker.stop()
        edit = self.bessemer("task", "retry", task, "--payload", '{"args": [{"title": "b"}, "en"]}')
        self.assertEqual(edit.stdout.strip(), task)
        self.assertIn("has the new payload", edit.stderr)
        self.release(parameter=", language")
        self.assertEqual(self.result(task), ["b", "Ada"])
        self.assertEqual((self.notes(), self.attention()), (["summarized"], {}))

    def test_a_job_waits_for_a_release_that_accepts_its_fields(self) -> None:
        old = self.release()
        task = self.suspended("a")
        old.stop()
        worker = self.release(field="pages: int").prints("the field document.pages is missing")
        self.unfit(task, worker)
        worker.stop()
        self.release(field="pages: int = 0")
        self.assertEqual(self.result(task), ["a", "Ada"])


@pytest.mark.nightly("long-workers")
class Commands(Base):
    def test_costs_and_numbers_are_submitted_and_unfinished_jobs_erased(self) -> None:
        self.release()
        options = ["--key", "acme", "--unique", "a", "--supersede", "7"]
        task = self.suspended("a", *options, "--cost", "3", "--cost", "tokens=1800")
        info = json.loads(self.output("task", "info", task))
        fields = [info[name] for name in ("supersede", "cost", "limit_costs")]
        self.assertEqual(fields, [7, 3, {"tokens": 1800}])
        again = self.bessemer("task", "submit", "ingest", *options)
        self.assertIn(f"task {task} has the same number", again.stderr)

        other = self.suspended("b")
        erase = ["task", "delete", "--all", "--key", "acme", "--yes"]
        self.assertIn("or give --cancel", self.bessemer(*erase, status=1).stderr)
        self.assertEqual(self.output(*erase, "--cancel"), "deleted 1 task\n")
        self.bessemer("task", "delete", other, "--cancel", "--yes")
        self.assertEqual(json.loads(self.output("task", "list", "--json"))["tasks"], [])

    def test_erasing_waits_for_running_jobs_to_stop(self) -> None:
        worker = self.start("tasks", "--processes", "2").ready()
        first, _ = self.submit("hold", "never"), self.submit("hold", "never")
        worker.prints("holding never", 2)
        self.bessemer("task", "delete", first, "--cancel", "--yes")
        erased = self.output("task", "delete", "--all", "--function", "hold", "--cancel", "--yes")
        self.assertEqual(erased, "deleted 1 task\n")
        missing = self.run_cli("task", "delete", first, "--cancel", "--yes")
        self.assertIn(f"Task {first} not found", missing.stderr)
