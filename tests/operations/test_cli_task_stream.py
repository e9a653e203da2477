"""`bessemer task stream`. The layout of its text is tested beside the command's source."""

import json
import urllib.request
from typing import Any

import pytest

from testkit import ClusterTest, Node, binary, spawn
from worker_command_support import Worker, WorkerTest

TASKS = """
import os, time
import bessemer

@bessemer.task(retries=1, retry_delay=0)
def answer(gate):
    job = bessemer.current()
    if job.retry == 0:
        job.emit("draft")
        while not os.path.exists(gate):
            time.sleep(0.02)
        raise ValueError("the first try fails")
    job.progress(50, "half")
    for item in "Hel", "lo\\x1b[2J", {"tokens": 2}, "bye":
        job.emit(item)

@bessemer.task(retries=0)
def fail():
    bessemer.current().emit("partial")
    raise ValueError("no answer")

@bessemer.task
def child():
    bessemer.current().emit("inner")

@bessemer.task
def parent():
    handle = child.submit()
    handle.result()
    bessemer.current().emit("outer")
    return handle.id
"""
ANSWER = 'draft\nHello\\x1b[2J\n{"tokens":2}\nbye\n'
NOTES = "restart: a new attempt replaces the earlier output\nprogress: 50% half\n"


class StreamTest(WorkerTest):
    def serve(self) -> None:
        (self.work / "tasks.py").write_text(TASKS)
        self.start("tasks", "--threads=2").ready()

    def follow(self, task: str) -> Worker:
        """Returns once the first item is printed. Standard error goes to the file `notes`."""
        log, script = self.work / "text", 'exec "$0" task stream "$1" 2>"$2"'
        command = ["sh", "-c", script, binary(), task, self.work / "notes"]
        reader = Worker(spawn(*command, log=log, env=self.environment), log)
        self.addCleanup(reader.remove)
        return reader.prints("draft")

    def events(self, task: str, *options: str) -> list[Any]:
        lines = self.output("task", "stream", task, "--json", *options).splitlines()
        return [json.loads(line) for line in lines]


class Following(StreamTest):
    def test_it_follows_a_job_through_its_retry(self) -> None:
        self.serve()
        reader = self.follow(task := self.submit("answer", "gate"))
        (self.work / "gate").touch()
        self.assertEqual((reader.process.wait(60), reader.output()), (0, ANSWER))
        self.assertTrue((self.work / "notes").read_text().endswith(NOTES))

        events = self.events(task)
        kinds = ["item", "restart", "progress", "item", "item", "item", "item", "end"]
        self.assertEqual([event["kind"] for event in events], kinds)
        self.assertEqual(json.loads(events[4]["value"]), "lo\x1b[2J")
        self.assertEqual(self.events(task, "--after", events[2]["cursor"]), events[3:])
        self.assertEqual(self.events(task, "--after", events[-1]["cursor"]), [])

    @pytest.mark.nightly("long-operations")
    def test_it_exits_with_the_status_of_the_job(self) -> None:
        self.serve()
        failed = self.bessemer("task", "stream", task := self.submit("fail"), status=1)
        self.assertEqual(failed.stdout, "partial\n")
        self.assertIn("no answer", failed.stderr)
        end = self.output("task", "stream", task, "--json", status=1).splitlines()[-1]
        self.bessemer("task", "stream", task, "--after", json.loads(end)["cursor"], status=1)
        self.bessemer("task", "stream", task, "--after", "no cursor", status=2)
        self.bessemer("task", "stream", "0" * 24, status=3)

        reader = self.follow(task := self.submit("answer", "never"))
        self.bessemer("task", "cancel", task)
        self.assertEqual((reader.process.wait(60), reader.output()), (130, "draft\n"))

    @pytest.mark.nightly("long-operations")
    def test_children_and_the_url_for_browsers(self) -> None:
        self.serve()
        child = self.result(task := self.submit("parent"))
        self.assertEqual(self.output("task", "stream", task), "outer\n")
        both = self.bessemer("task", "stream", task, "--children")
        self.assertEqual(both.stdout, f"[child {child}] inner\nouter\n")
        self.assertEqual(both.stderr, f"[child {child}] end: complete\n")

        options = ["--browser-url", "--children", "--ttl-secs=600"]
        url = self.output("task", "stream", task, *options).strip()
        self.assertTrue(url.startswith(f"{self.node.url}/streams/"), url)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, timeout=60) as response:
            self.assertRegex(response.read().decode(), r'(?s)"inner".*"outer"')
        self.bessemer("task", "stream", task, "--browser-url", "--ttl-secs=0", status=2)


@pytest.mark.slow
class Failover(StreamTest):
    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        return owner.start_cluster(3)

    def test_it_continues_at_another_node(self) -> None:
        leader = self.leader()
        nodes = sorted(self.nodes, key=lambda node: node is not leader)
        self.environment["BESSEMER_URL"] = ",".join(node.url for node in nodes)
        self.serve()
        reader = self.follow(self.submit("answer", "gate"))
        leader.kill()
        (self.work / "gate").touch()
        self.assertEqual((reader.process.wait(120), reader.output()), (0, ANSWER))
