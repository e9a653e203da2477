"""The unmodified `iron-worker` 1.3.8 from PyPI uploads code and runs it, on every node.

Every method that works in the library is called on each of three nodes. `download()` fails inside the
library on Python 3 (it calls a method that is gone); the same file is asked for through its HTTP client.

With `--stacks DIR`, where `./dev stacks python DIR` has made an image, its workers run in containers.
"""

import argparse
import contextlib
import datetime
import io
import json
import os
import pathlib
import shutil
import sys
import tempfile
import time
import zipfile

import iron_worker
import requests
from iron_worker import CodePackage, IronWorker

import testkit as clusters
from testkit import engine as containers
from testkit import skips

ENDED = ("complete", "error", "timeout", "cancelled")
# Says what it was given, in ways that clients ask for.
WORKER = """
import json, os, sys
payload = json.load(open(os.environ["PAYLOAD_FILE"]))
assert os.getcwd() == os.environ["TASK_DIR"] and os.environ["TASK_ID"] in sys.argv
print("hello", payload.get("name"))
print("to errors", file=sys.stderr)
sys.exit(payload.get("status", 0))
"""
# Asks the library, as workers of old do. It is where this program has it.
HELPED = f"""
import sys
sys.path[:0] = {[str(pathlib.Path(iron_worker.__file__).parent), requests.__path__[0] + "/.."]!r}
from iron_worker import IronWorker
assert IronWorker.task_id() in sys.argv and IronWorker.task_dir() and IronWorker.loaded()
assert IronWorker.args()["payload_file"]
print("hello", IronWorker.payload()["name"])
"""
# Ends well when it is asked to: it is stopped all the same.
SLEEPER = "trap 'exit 0' TERM\nwhile true; do sleep 0.1; done\n"


def refused(status, call, *arguments, text="", **named):
    """Asserts that `call` is answered with `status` and a readable `msg`."""
    try:
        answer = call(*arguments, **named)
    except requests.HTTPError as error:
        response = error.response
        assert response.status_code == status, f"{response.status_code} {response.text}"
        message = response.json()["msg"]
        assert message and text in message, message
        return
    raise AssertionError(f"{call.__name__} was answered with {answer}, not refused")


class Suite:
    """All checks through one node; each test uses codes of its own."""

    # What to do: for a runtime that nobody knows, and for one whose program is not there.
    remedies = {"cobol": "runner_stacks"}
    if shutil.which("mono") is None:
        remedies["mono"] = "apt-get install mono-runtime"
    else:
        skips.report("the error for a missing runtime", "mono is installed")

    def __init__(self, url, info, node):
        host, port = url.removeprefix("http://").split(":")
        self.worker = IronWorker(
            protocol="http", host=host, port=int(port),
            project_id=info["project_id"], token=info["token"],
        )
        self.node = node
        self.url = f"{url}/2/projects/{info['project_id']}"
        self.headers = {"Authorization": f"OAuth {info['token']}"}

    def upload(self, name, text, runtime="python"):
        """Uploads `text` as the only file of a code; gives its full name."""
        name = f"py-{self.node}-{name}"
        with tempfile.TemporaryDirectory() as folder:
            path = pathlib.Path(folder) / "worker"
            path.write_text(text)
            code = CodePackage(name=name, runtime=runtime)
            code.merge(str(path))
            code.zip(destination=str(pathlib.Path(folder) / "worker.zip"))
            assert len(self.worker.postCode(code).id) == 24
        return name

    def ended(self, task, seconds=20):
        def look():
            found = self.worker.task(task)
            return found if found.status in ENDED else None
        return clusters.wait_until(f"task {task.id} ends", seconds, look, 0.02)

    def code_of(self, name):
        return next(code for code in self.worker.codes() if code.name == name)

    # ---- codes --------------------------------------------------------------------------------

    def test_codes(self):
        name = self.upload("life", WORKER)
        first = self.code_of(name)
        assert first.revision == 1, first.revision
        self.upload("life", WORKER + "\n")
        second = self.worker.code(first)
        assert (second.id, second.revision) == (first.id, 2)
        assert [code.revision for code in self.worker.revisions(first)] == [2, 1]
        answer = requests.get(f"{self.url}/codes/{first.id}/download", headers=self.headers)
        names = zipfile.ZipFile(io.BytesIO(answer.content)).namelist()
        assert names == ["worker"] and "_2.zip" in answer.headers["Content-Disposition"]
        assert self.worker.deleteCode(first)
        refused(404, self.worker.code, first, text="not found")
        refused(404, self.worker.queue, code_name=name, text="not found")

    def test_pause_holds_tasks_back(self):
        name = self.upload("pause", WORKER)
        path = f"{self.url}/codes/{self.code_of(name).id}"
        ask = lambda rest: requests.post(path + rest, headers=self.headers).json()["msg"]  # noqa: E731
        assert [ask("/pause_task_queue") for _ in range(2)] == ["Paused", "Already paused"]
        task = self.worker.queue(code_name=name)
        time.sleep(0.3)
        assert self.worker.task(task).status == "queued"
        assert [ask("/resume_task_queue") for _ in range(2)] == ["Resumed", "Already resumed"]
        assert self.ended(task).status == "complete"

    # ---- tasks --------------------------------------------------------------------------------

    def test_run(self):
        name = self.upload("run", WORKER)
        log = self.worker.run(code_name=name, payload={"name": "you"})
        assert log == "hello you\nto errors\n" or log == "to errors\nhello you\n", log

    def test_upload_and_the_library_in_a_worker(self):
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            pathlib.Path("helped.py").write_text(HELPED)
            code = CodePackage(name=f"py-{self.node}-helped", runtime="python")
            code.merge("helped.py")
            self.worker.upload(code)
        task = self.worker.queue(code_name=code.name, payload={"name": "you"})
        assert self.worker.wait_for_task_log(task) == "hello you\n", self.worker.log(task)

    def test_a_failure_says_why(self):
        name = self.upload("fails", WORKER)
        task = self.ended(self.worker.queue(code_name=name, payload={"status": 7}))
        raw = self.worker.client.get(f"tasks/{task.id}")["body"]
        assert raw["status"] == "error" and "exit code 7" in raw["msg"], raw
        assert "to errors" in raw["msg"], raw
        again = self.worker.retry(task, delay=0)["tasks"][0]["id"]
        found = self.ended(self.worker.task(again))
        assert found.status == "error" and found.id != task.id

    def test_many_and_filters(self):
        name = self.upload("many", WORKER)
        task = lambda number: dict(code_name=name, payload=json.dumps({"name": number}), label="x")  # noqa: E731
        tasks = [self.worker.queue(**task(number)) for number in range(5)]
        assert all(self.ended(task).status == "complete" for task in tasks)
        listed = self.worker.tasks_by_code_name(name)
        assert [found.id for found in listed] == [made.id for made in reversed(tasks)]
        complete = self.worker.tasks(complete=1, code_name=name, per_page=2, page=1)
        assert [found.id for found in complete] == [tasks[2].id, tasks[1].id]
        assert self.worker.tasks(error=1, code_name=name) == []

    def test_timeout_and_cancel(self):
        name = self.upload("sleeps", SLEEPER, "sh")
        late = self.worker.queue(code_name=name, timeout=1)
        stopped = self.worker.queue(code_name=name)
        waiting = self.worker.queue(code_name=name, delay=600)
        running = lambda: self.worker.task(stopped).status == "running"  # noqa: E731
        clusters.wait_until("it runs", 60, running)
        assert self.worker.cancel(stopped) and self.worker.cancel(waiting)
        assert self.ended(stopped).status == "cancelled"
        assert self.worker.task(waiting).status == "cancelled"
        assert self.ended(late).status == "timeout"
        assert "its timeout of 1 s" in self.worker.task(late).message
        refused(404, self.worker.log, waiting, text="log")

    def test_progress(self):
        name = self.upload("progress", SLEEPER, "sh")
        task = self.worker.queue(code_name=name)
        assert self.worker.setProgress(task, 50, "half")["msg"] == "Progress set"
        raw = self.worker.client.get(f"tasks/{task.id}")["body"]
        assert (raw["percent"], raw["msg"]) == (50, "half"), raw
        self.worker.cancel(task)
        self.ended(task)

    def test_a_webhook_runs_a_worker(self):
        """As Slack posts a form; the log is there as soon as the state is final."""
        name = self.upload("hook", 'read line; echo "got $line"', "sh")
        form = {"command": "/deploy", "text": "now"}
        answer = requests.post(f"{self.url}/tasks/webhook?code_name={name}&oauth="
                               + self.headers["Authorization"].split()[1], data=form)
        assert answer.status_code == 200 and answer.json()["msg"] == "Queued up."
        task = self.ended(self.worker.task(answer.json()["id"]))
        assert self.worker.log(task) == "got command=%2Fdeploy&text=now\n", self.worker.log(task)

    def test_bad_input(self):
        refused(404, self.worker.queue, code_name="none", text="none")
        name = self.upload("bad", WORKER)
        refused(400, self.worker.queue, code_name=name, payload="x" * 65537, text="65536")
        ask = lambda **how: requests.post(f"{self.url}/tasks", headers=self.headers, **how)  # noqa: E731
        assert ask(data="{}").status_code == 406, "JSON must say that it is"
        assert ask(json={"tasks": [{}]}).status_code == 406, "a code_name is needed"
        for runtime, remedy in self.remedies.items():
            # Each machine may have it: so five are asked.
            task = self.ended(self.worker.queue(code_name=self.upload(runtime, "x", runtime)), 90)
            raw = self.worker.client.get(f"tasks/{task.id}")["body"]
            assert raw["status"] == "error" and runtime in raw["msg"] and remedy in raw["msg"], raw

    # ---- schedules ----------------------------------------------------------------------------

    def test_schedules(self):
        name = self.upload("schedule", WORKER)
        soon = datetime.datetime.now() + datetime.timedelta(seconds=1)
        made = self.worker.queue(code_name=name, start_at=soon, run_every=3600, run_times=2)
        assert self.worker.task(made).status == "scheduled"
        runs = lambda: self.worker.tasks_by_code_name(name)  # noqa: E731
        first = clusters.wait_until("a slot comes", 60, runs)[0]
        assert self.ended(first).schedule_id == made.id
        found = self.worker.task(made)
        assert found.run_count == 1 and found.next_start > soon.astimezone(datetime.timezone.utc)
        assert made.id in [schedule.id for schedule in self.worker.tasks(scheduled=True, per_page=100)]
        assert self.worker.cancel(made)
        assert self.worker.task(made).status == "cancelled"
        refused(400, self.worker.queue, code_name=name, run_every=59, start_at=soon, text="60")


def run(suite):
    """Runs every `test_` method; returns how many passed and the failures."""
    passed, failures = 0, []
    for name in [name for name in dir(suite) if name.startswith("test_")]:
        try:
            getattr(suite, name)()
            passed += 1
        except Exception as error:  # noqa: BLE001: every failure is told, with its place
            trace = error.__traceback__
            while trace.tb_next and trace.tb_next.tb_frame.f_code.co_filename == __file__:
                trace = trace.tb_next
            failures.append(f"node {suite.node} {name}, line {trace.tb_lineno}: {error!r}")
    for code in suite.worker.codes():  # the library shows the first thirty alone
        suite.worker.deleteCode(code)
    return passed, failures


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True)
    parser.add_argument("--stacks")
    options = parser.parse_args()
    passed, failures = 0, []
    cluster = clusters.Cluster(options.binary, options.dir, fresh=True, stable=True)
    with contextlib.ExitStack() as stack:
        if options.stacks:
            # What a container has not got: the library.
            del Suite.test_upload_and_the_library_in_a_worker
            Suite.remedies = {"cobol": "container_images"}
            engine = stack.enter_context(containers.Engine(f"{options.dir}-engine"))
            cluster.extra_environment = {
                "BESSEMER_CONTAINER_ENGINE": str(engine.socket), "BESSEMER_CONTAINER_IMAGES_DIR": options.stacks}
        stack.enter_context(cluster)
        for index, url in enumerate(cluster.urls):
            more, failed = run(Suite(url, cluster.info, index + 1))
            passed += more
            failures += failed
    for failure in failures:
        print(f"    FAILED {failure}")
    print(f"iron-worker 1.3.8: {passed} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
