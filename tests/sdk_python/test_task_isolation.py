"""What a task leaves behind, its event loop and its logging, in every way to run a function.

The tasks run on the `python3` of the PATH, which the nightly step `pythons` replaces.
"""

import pathlib
import shutil

import pytest

from testkit import wait_until
from worker_command_support import WorkerTest

APP = pathlib.Path(__file__).with_name("isolation_app.py")


class IsolationTest(WorkerTest):
    """One application for the class, on a worker with these `arguments`, or else deployed."""

    arguments: tuple[str, ...] = ()

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.owner = owner = cls()
        cls.addClassCleanup(owner.doCleanups)
        WorkerTest.setUp(owner)
        shutil.copy(APP, owner.work / "tasks.py")
        if cls.arguments:
            # From Python 3.14, the variable makes threads start as on a free-threaded build.
            owner.start(*cls.arguments, PYTHON_THREAD_INHERIT_CONTEXT="1").ready()
        else:
            owner.write_manifest('[code.plain]\nhandler = "tasks.plain"\n')
            owner.bessemer("deploy", env={"XDG_CACHE_HOME": str(owner.tmp)})

    def setUp(self):
        self.use_project(self.owner.project, self.owner.token)

    def run_task(self, code, *args):
        return self.result(self.submit(code, *args))

    def cancel(self, text, code, *args):
        """Returns when the process has received the cancellation."""
        task = self.submit(code, *args)
        wait_until(text, 60, lambda: text in self.output("task", "logs", task))
        self.bessemer("task", "cancel", task)
        wait_until("it stops", 60, lambda: "interrupting" in self.output("task", "logs", task))
        return task


class Everywhere:
    def test_each_task_starts_with_the_context_of_the_imports_and_the_start_hooks(self):
        self.assertEqual([self.run_task("switch") for _ in range(2)], [["en", "eu"]] * 2)

    def test_awaitables_run_on_the_loop_of_the_start_hook(self):
        codes = "returned", "own-loop", "awaited", "returned"
        self.assertEqual(list(map(self.run_task, codes)), [True, False, True, True])

    def test_the_thread_of_a_pool_does_not_stay_in_its_first_task(self):
        self.assertEqual([self.run_task("pooled") for _ in range(2)], ["", ""])


class Loaded(Everywhere):
    def test_each_line_is_logged_once(self):
        log = self.log_of(self.submit("log"))
        counts = [log.count(f"from {name}") for name in ("shop.orders", "library", "other")]
        self.assertEqual(counts, [1, 1, 1])


class Interrupted(Everywhere):
    def test_only_an_injected_exception_replaces_the_process(self):
        pid = self.run_task("work")
        self.cancel("working", "work", "sleep")
        for code in "returned", "awaited":
            self.cancel("awaiting", code, 600)
        self.assertEqual(self.run_task("work"), pid)
        task = self.cancel("working", "work", "spin")
        wait_until("the note", 60, lambda: "is replaced" in self.output("task", "logs", task))
        wait_until("another process", 60, lambda: self.run_task("work") != pid)


class Worker(Loaded, IsolationTest):
    arguments = ("tasks",)


@pytest.mark.nightly("long-sdks")
class Threads(Loaded, Interrupted, IsolationTest):
    arguments = "tasks", "--threads=4"

    def test_a_job_of_the_newest_kind_of_thread_pool_runs(self):
        self.assertEqual(self.run_task("interpreted"), 3)


@pytest.mark.nightly("long-sdks")
class Serve(Interrupted, IsolationTest):
    arguments = "--", "python3", "tasks.py", "serve"


@pytest.mark.nightly("long-sdks")
class ServeAsync(Interrupted, IsolationTest):
    arguments = "--", "python3", "tasks.py", "serve_async"


@pytest.mark.nightly("long-sdks")
class Deployed(Loaded, IsolationTest):
    def test_a_plain_handler_keeps_its_context_variables(self):
        self.run_task("plain")
        self.assertEqual(self.run_task("plain")[0], "de")


class Discovery(WorkerTest):
    def test_a_worker_without_functions_names_the_modules_that_have_some(self):
        (self.work / "wsgi.py").write_text("def create_app():\n    import tasks\ncreate_app()\n")
        refused = self.bessemer("worker", "wsgi", token=self.worker_token, status=2)
        self.assertIn("found no function in wsgi, but tasks has some", refused.stderr)
