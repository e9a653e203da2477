"""A release changes only what it owns. The crate `deploy` tests the cases of that rule."""

import json
import sys
from typing import Any

import pytest

from testkit import wait_until
from worker_command_support import Worker, WorkerTest, refusal

FUNCTION = """
import os, bessemer

@bessemer.task({settings})
def {name}(*_):
    return "{module}"
"""
NODE = 'import { task } from "bessemer";\nexport const sync = task("sync", () => 1);\n'
CELERY = """
import celery, bessemer.celery

app = celery.Celery("tasks")
bessemer.celery.install(app)

@app.task(name="tasks.sync")
def sync():
    return __name__
"""


class Base(WorkerTest):
    def define(self, module: str, name: str, settings: str = "") -> None:
        source = FUNCTION.format(module=module, name=name, settings=settings)
        (self.work / f"{module}.py").write_text(source)

    def get(self, path: str) -> Any:
        return self.ok(self.call("GET", f"{self.v1}/{path}"))


class Functions(Base):
    def test_a_function_belongs_to_its_module_until_it_has_moved(self) -> None:
        self.define("billing", "sync")
        self.define("crm", "sync")
        self.start("billing", "--app=shop").ready()
        self.assertIn("belongs to the module billing", refusal(self.start("crm", "--app=shop")))
        self.assertEqual(self.code("sync")["handler"], "billing.sync")
        (self.work / "billing.py").write_text("from crm import sync")
        self.start("crm", "--app=shop").ready()
        self.assertEqual(self.code("sync")["handler"], "crm.sync")

    def test_the_module_may_be_in_another_language(self) -> None:
        self.use_node()
        (self.work / "billing.v2.mjs").write_text(NODE)
        self.define("crm", "sync")
        self.start("billing.v2.mjs", "--app=shop").ready()
        self.assertIn("belongs to the module billing.v2", refusal(self.start("crm", "--app=shop")))
        self.start("crm", "--app=shop", "--take-over").ready()

    def test_a_generic_name_is_refused(self) -> None:
        self.work = self.work / "app"
        self.work.mkdir()
        self.define("tasks", "sync")
        self.assertIn("--app NAME", refusal(self.start("tasks")))

    def test_celery_applications_share_a_task_only_on_different_queues(self) -> None:
        def start(name: str, queue: str) -> Worker:
            (self.work / f"{name}.py").write_text(CELERY)
            return self.start("-A", name, "--app", name, "-Q", queue, "--python", sys.executable)

        start("billing", "celery").ready()
        self.assertIn("billing also runs the task tasks.sync", refusal(start("crm", "celery")))
        crm = start("crm", "crm").ready()
        # The owner is never refused, so the other application stops.
        start("billing", "crm").ready()
        self.assertEqual(crm.process.wait(120), 2)

    def test_the_schedules_of_a_removed_alias_are_counted(self) -> None:
        self.define("tasks", "sync", 'aliases=["pull"]')
        old = self.start("tasks", "--app=shop").ready()
        schedules = [
            {"name": name, "task": {"code": "pull"}, "cron": "0 3 1 1 *"} for name in "abc"
        ]
        self.ok(self.call("POST", f"{self.v1}/schedules", {"schedules": schedules}))
        self.output("schedule", "pause", "c")
        self.define("tasks", "sync")
        self.start("tasks", "--app=shop").prints(
            "no function pull, so its workers cannot run 2 sch"
        )
        old.stop()
        [item] = wait_until("the item", 120, lambda: self.get("attention")["items"])
        self.assertEqual((item["kind"], item["subject"], item["count"]), ("no_worker", "pull", 2))
        self.assertIn("2 schedules", item["detail"])


class Settings(Base):
    def program(self, name: str, *arguments: str) -> Worker:
        self.define(name, name)
        manifest = f'name = "shop"\nschedules.{name} = {{ code = "{name}", cron = "0 3 1 1 *" }}'
        (self.work / f"{name}.toml").write_text(manifest)
        return self.start(name, f"--file={name}.toml", *arguments).ready()

    def states(self) -> dict[str, str]:
        return {it["name"]: it["state"] for it in self.get("schedules")["schedules"]}

    def test_a_second_program_leaves_the_schedules_of_the_first(self) -> None:
        self.program("billing")
        self.program("crm")
        self.assertEqual(self.states(), {"billing": "active", "crm": "active"})

    @pytest.mark.nightly("long-workers")
    def test_the_schedule_of_an_idle_function_is_paused_until_a_worker_has_it(self) -> None:
        billing = self.program("billing")
        crm = self.program("crm", "--rollback-after-secs=1")
        self.assertEqual(self.states()["billing"], "active")
        billing.stop()
        crm.prints("pause schedule billing")
        self.assertEqual(self.states(), {"billing": "paused", "crm": "active"})
        crm.stop()
        self.program("billing")
        self.assertEqual(self.states(), {"billing": "active", "crm": "active"})
        [application] = self.get("applications")["applications"]
        self.assertNotIn("pause", {it["kind"] for it in application["resources"]})

    def test_settings_return_under_one_release_name(self) -> None:
        def start(limit: int) -> Worker:
            return self.start("tasks", "--app=shop", "--release=v1", LIMIT=str(limit)).ready()

        def limit() -> int:
            return self.code("sync")["concurrency_max"]

        self.define("tasks", "sync", 'max_concurrency=int(os.environ["LIMIT"])')
        start(1).stop()
        fifty = start(50)
        one = start(1)
        self.assertEqual(limit(), 50)
        fifty.stop()
        wait_until("the limit returns", 60, lambda: limit() == 1)
        one.stop()
        start(50)
        wait_until("the limit changes again", 60, lambda: limit() == 50)

    def test_the_first_declaration_adopts_the_queues_of_earlier_posts(self) -> None:
        for queue in "events", "orders":
            self.output("queue", "post", queue, f"early {queue}")
        self.define("tasks", "sync")
        self.write_manifest(
            '[queues]\nevents.subscribers.copy.queue = "copies"\norders.worker.code = "sync"'
        )
        self.start().ready().prints(" complete in ")
        copies = f"{self.v1}/queues/copies"
        wait_until("the delivery", 60, lambda: self.call("GET", copies).body.get("total"))
        [message] = json.loads(self.output("queue", "reserve", "copies", "--json"))["messages"]
        self.assertEqual(message["body"], "early events")
        [application] = self.get("applications")["applications"]
        self.assertIn({"kind": "queue", "name": "events"}, application["resources"])


class ClientTokens(Base):
    def test_a_client_token_manages_functions_and_nothing_else(self) -> None:
        def status(method: str, path: str, body: object = None) -> int:
            return self.node.call(method, f"{self.v1}/{path}", body, token).status

        def web(*words: str) -> str:
            return self.bessemer(*words, token=token).stdout.strip()

        token = self.create_token("--client")["token"]
        self.output("queue", "post", "orders", "x")
        self.put_code("job", "true")
        route = {"method": "POST", "path": "/in", "code": "job"}
        for request in [
            ("DELETE", "queues/orders"),
            ("PUT", "queues/orders", {"delay_ms": 1}),
            ("POST", "queues/orders/pause", {}),
            ("PUT", "routes", route),
        ]:
            self.assertEqual(status(*request), 403, request)

        self.output("code", "pause", "job")
        task = web("task", "submit", "job")
        web("task", "cancel", task)
        web("task", "retry", task)
        web("task", "cancel", "--all", "--function=job", "--yes")
        schedule = {"name": "nightly", "task": {"code": "job"}, "cron": "0 3 1 1 *"}
        self.assertLess(status("POST", "schedules", {"schedules": [schedule]}), 300)
        self.assertEqual(status("PUT", "schedules/nightly", schedule | {"cron": "0 4 1 1 *"}), 200)
        self.assertIn("nightly", web("schedule", "list"))
        for verb in "run", "pause", "resume", "cancel":
            web("schedule", verb, "nightly", "--yes")
        group = {"name": "all", "tasks": [{"code": "job"}], "seal": True}
        self.assertLess(status("POST", "task-groups", group), 300)
        self.assertEqual(status("POST", "task-groups/all/cancel", {}), 200)
        # It passes the authorization, but only a failed group can be retried.
        self.assertEqual(status("POST", "task-groups/all/retry", {}), 409)
