"""`serve`, `serve_async`, `serving` and Django's command, under `bessemer worker -- COMMAND`."""

import asyncio
import functools
import json
import os
import shutil
import signal
import sys

import pytest

import bessemer
from testkit import ROOT, free_ports, request, wait_until
from worker_command_support import WorkerTest

APPS = ROOT / "tests/sdk_python"
RUNTIME = ROOT / "sdk/python/src/bessemer/_runtime"
MANAGE = """
import django.conf, django.core.management
from shop import settings

options = {name: value for name, value in vars(settings).items() if name.isupper()}
options["INSTALLED_APPS"] += ["bessemer.django"]
django.conf.settings.configure(**options, COLOR="teal")
django.core.management.execute_from_command_line()
"""
COLOR = """
import bessemer, django.conf

@bessemer.task
def color():
    return django.conf.settings.COLOR
"""


@bessemer.task
def idle():
    pass


@bessemer.task(name="idle")
def namesake():
    pass


@pytest.mark.parametrize(
    ("functions", "concurrency", "kind", "text"),
    [
        ([idle], None, bessemer.ConfigurationError, "bessemer worker -- python main.py"),
        ([idle], 0, ValueError, "from 1 to 1,000"),
        ([idle], "8", ValueError, "from 1 to 1,000"),
        (idle, None, TypeError, "Expected a list"),
        (["tasks"], None, TypeError, "not a task function or a module"),
        ([print], None, TypeError, "Wrap it in bessemer.task"),
        ([bessemer.function("remote")], None, TypeError, "no code"),
        ([json], None, bessemer.ConfigurationError, "no function to serve"),
        ([idle, namesake], None, bessemer.ConfigurationError, "idle is also used at .*serve.py"),
    ],
)
def test_bad_arguments_are_explained(monkeypatch, functions, concurrency, kind, text):
    monkeypatch.delenv("BESSEMER_ATTACH", raising=False)
    with pytest.raises(kind, match=text):
        bessemer.serve(functions, concurrency=concurrency)
    with pytest.raises(kind, match=text):
        asyncio.run(bessemer.serve_async(functions, concurrency=concurrency))


def test_a_callable_without_a_name_needs_one():
    with pytest.raises(TypeError, match="has no name"):
        bessemer.task(functools.partial(len, ""))


def test_the_blocking_form_refuses_a_running_loop():
    async def main():
        bessemer.serve([idle])

    with pytest.raises(RuntimeError, match="serve_async"):
        asyncio.run(main())


def test_the_runner_embeds_every_file_of_the_runtime():
    listed = (ROOT / "crates/runner/src/process/warm/loader/python.rs").read_text()
    assert [path.name for path in RUNTIME.glob("*.py") if f'"{path.name}"' not in listed] == []


@pytest.mark.nightly("long-sdks")
class Serve(WorkerTest):
    def setUp(self):
        super().setUp()
        shutil.copytree(APPS / "serve_app", self.work, dirs_exist_ok=True)

    def serve(self, *arguments):
        return self.start("--", sys.executable, *arguments).ready()

    def run_task(self, code, *args):
        return self.result(self.submit(code, *args))

    def cancel_when_printing(self, worker, text, code, *args):
        task = self.submit(code, *args)
        worker.prints(text)
        self.bessemer("task", "cancel", task)
        worker.prints(f"{task} cancelled")
        return task

    @pytest.mark.quick
    def test_injected_functions_run_on_the_calling_thread(self):
        worker = self.serve("main.py", "blocking")
        task = self.submit("welcome", "Ada")
        self.assertEqual(self.result(task), "shop welcomes Ada")
        self.assertEqual(self.log_of(task), "welcoming Ada\n")
        self.assertEqual(self.run_task("broadcast"), "shop welcomes all")
        seen = self.run_task("look")
        self.assertEqual((seen["thread"], seen["starts"]), ("MainThread", 1))
        code = self.code("welcome")
        expected = {"retries": 2, "timeout_ms": 90_500, "concurrency_max": 7}
        expected["retry_delay_max_ms"] = 600_000
        self.assertEqual({name: code.get(name) for name in expected}, expected)
        error = self.ended(self.submit("bounce"))["error"]
        self.assertEqual((error["type"], error["message"]), ("LookupError", "no such user"))
        self.assertNotIn("_runtime", json.dumps(error))
        self.assertEqual(worker.stop(), 0)
        self.assertEqual((self.work / "returned").read_text(), "restored\n")

    def test_a_task_that_is_alone_is_interrupted_in_its_process(self):
        worker = self.serve("main.py", "blocking")
        pid = self.run_task("look")["pid"]
        self.cancel_when_printing(worker, "holding sleeping", "hold", "sleeping")
        self.cancel_when_printing(worker, "holding awaiting", "ahold", "awaiting")
        self.assertEqual(self.run_task("soft"), "cleaned up")
        self.assertEqual(self.run_task("durable", 21), 42)
        self.run_task("shared", "main.py")
        self.assertEqual(self.run_task("look")["pid"], pid)
        task = self.cancel_when_printing(worker, "spinning", "spin")
        # The worker prints the cancellation before it sends the rest of the log.
        wait_until("the stack", 60, lambda: "in spin" in self.output("task", "logs", task))

    def test_a_stuck_task_costs_its_process(self):
        for mode in "blocking", "async":
            worker = self.serve("main.py", mode)
            pid = self.run_task("look")["pid"]
            self.cancel_when_printing(worker, "stuck\n", "stuck")
            self.assertNotEqual(self.run_task("look")["pid"], pid)
            self.assertEqual(worker.stop(), 0)

    def test_a_failed_start_hook_stops_the_worker(self):
        (self.work / "broken").touch()
        script = "import bessemer, tasks; bessemer.serve([tasks])"
        worker = self.start("--", sys.executable, "-c", script)
        self.assertNotEqual(worker.process.wait(60), 0)
        self.assertIn("the database is down", worker.output())

    def test_the_async_form_drains_when_it_is_cancelled(self):
        worker = self.serve("main.py", "async")
        self.assertIs(self.run_task("on_own_loop"), True)
        self.assertNotEqual(self.run_task("look")["thread"], "MainThread")
        self.assertEqual(self.run_task("soft"), "cleaned up")
        tasks = [self.submit("hold", "gate")]
        worker.prints("holding gate")
        tasks.append(self.submit("cancel_serving", "gate"))
        worker.prints("holding gate", 2)
        self.assertFalse((self.work / "returned").exists())
        (self.work / "gate").touch()
        for task in tasks:
            self.assertEqual(self.log_of(task), "holding gate\n")
        returned = self.work / "returned"
        wait_until("serve_async returns", 60, lambda: returned.exists() and returned.read_text())
        self.assertEqual(returned.read_text(), "restored\n")

    def test_fastapi_serves_requests_until_its_tasks_have_ended(self):
        port = free_ports(1)
        url = f"http://127.0.0.1:{port}"
        worker = self.serve("-m", "uvicorn", "web:app", "--host=127.0.0.1", f"--port={port}")
        pid = self.run_task("look")["pid"]
        task = self.submit("ahold", "gate")
        worker.prints("holding gate")
        os.kill(pid, signal.SIGTERM)
        visit = request(url, "GET", "/visit", "")
        self.assertEqual(visit.body, {"task_id": ""})
        self.assertEqual(self.run_task("count_visits"), 1)
        worker.process.terminate()
        worker.prints("waiting for running tasks")
        self.assertEqual(request(url, "GET", "/visit", "").status, 200)
        (self.work / "gate").touch()
        self.assertEqual(worker.process.wait(60), 0)
        self.assertEqual(self.ended(task)["state"], "complete")
        self.assertTrue((self.work / "returned").exists())

    def test_django_serves_with_the_settings_of_manage_py(self):
        shutil.copytree(APPS / "frameworks_app/shop", self.work / "shop")
        (self.work / "manage.py").write_text(MANAGE)
        with open(self.work / "shop/urls.py", "a") as urls:
            urls.write(COLOR)
        command = ["manage.py", "bessemer_serve", "--concurrency=2"]
        outside = self.execute(sys.executable, *command, status=1)
        self.assertIn("CommandError: This process was not started by a worker", outside.stderr)
        self.serve(*command)
        self.assertEqual(self.run_task("color"), "teal")
        # `mail` enqueues a task for a queue that no task declares.
        self.assertEqual(self.result(self.run_task("shop.tasks.mail")), 2)
