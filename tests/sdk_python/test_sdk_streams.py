"""Streams in the Python SDK on a cluster."""

import asyncio
import itertools
import json
import re
import sys
from typing import Any

import pytest

import bessemer
from application_support import ApplicationTest, Shared
from test_sdk_streams_eager import brief, output_of
from testkit import wait_until
from testkit.http import fetch

SCRIPT = """import subprocess, sys, bessemer
for number in range(3):
    bessemer.current().emit(number)
other = [sys.executable, "-c", "import bessemer; bessemer.current().emit(9)"]
bessemer.current().emit(b"Another process" in subprocess.run(other, capture_output=True).stderr)
bessemer.current().emit("last")
"""
CELERY = """import bessemer.celery, celery
app = celery.Celery("shop")
bessemer.celery.install(app)

@app.task(name="emitting", bind=True)
def emitting(self):
    for number in range(3):
        bessemer.current().emit([self.request.retries, number])
    if not self.request.retries:
        raise self.retry(countdown=0)
"""


class StreamTest(ApplicationTest):
    application = "streaming_app.py"
    manifest = '[queues.texts.worker]\ncode = "consuming"\nbatch = 2\n'

    def events(self, handle: Any, **options: Any) -> list[bessemer.StreamEvent]:
        return list(handle.stream(timeout=self.seconds, **options))


class Everywhere(Shared):
    def test_a_stream_continues_through_a_retry_and_a_wait(self) -> None:
        handle, events = self.function("drafting").submit(), []
        for event in handle.stream(timeout=self.seconds):
            events.append(event)
            if event.kind == "progress":
                wait_until("the wait", 60, lambda: "wait" in handle.status())
                break
        handle.signal("approved", "d")
        events += self.events(handle, after=events[-1].cursor)
        first, second = ["a", "b", "lost", "restart"], ["c", "progress", "restart"]
        self.assertEqual(brief(events), [*first, *second, "c", "progress", "d", "e", "end"])
        self.assertEqual((output_of(events).text(), events[-1].state), ("abcde", "complete"))
        self.assertEqual(self.events(handle), events)
        self.assertEqual(self.events(handle, after=events[-1].cursor), [])

    def test_concurrent_jobs_lose_no_item_at_their_end(self) -> None:
        async def read(count: int) -> list[Any]:
            handle = await self.function("counting").asubmit(count)
            return brief([event async for event in handle.astream(timeout=self.seconds)])

        async def read_all() -> list[list[Any]]:
            return await asyncio.gather(*map(read, counts))

        counts = [0, 1, 2, 1500]
        self.assertEqual(asyncio.run(read_all()), [[*range(count), "end"] for count in counts])

    def test_threads_emit_with_the_context_or_the_attempt(self) -> None:
        values = output_of(self.events(self.function("threaded").submit())).values()
        self.assertEqual([one for one in values if isinstance(one, int)], list(range(100)))
        self.assertEqual([int(one) for one in values if isinstance(one, str)], list(range(100)))

    def test_the_messages_of_one_trigger_share_its_stream(self) -> None:
        bessemer.Queue("texts", client=self.client).post_all(["a", "b"])
        path = f"{self.v1}/tasks?code=consuming"
        (task,) = wait_until("a task", 60, lambda: self.ok(self.call("GET", path))["tasks"])
        events = self.events(bessemer.TaskHandle(task["id"], client=self.client))
        self.assertEqual(output_of(events).text(), "aAbB")


class OnWorker(Everywhere, StreamTest):
    install = "start_worker"

    def test_a_reader_may_include_the_children(self) -> None:
        handle = self.function("parent").submit()
        events = self.events(handle, children=True)
        output, ends = output_of(events), [one for one in events if one.kind == "end"]
        self.assertEqual([one.is_child for one in ends], [True, True, False])
        self.assertCountEqual([output.values(one.task_id) for one in ends[:2]], [[0, 1], [0, 1, 2]])
        self.assertEqual((brief(events[:2]), output.text()), (["a", "b"], "abc"))
        self.assertEqual(brief(self.events(handle)), ["a", "b", "c", "end"])

    def test_a_url_serves_the_stream_without_a_token(self) -> None:
        handle = self.function("counting").submit(2)
        url = handle.stream_url(ttl="5m")
        self.assertRegex(url, f"^{self.node.url}/streams/")
        text = fetch(self.node.url, "GET", url.removeprefix(self.node.url)).body.decode()
        events = map(json.loads, re.findall("^data: (.*)", text, re.MULTILINE))
        self.assertEqual([one.get("value", one["kind"]) for one in events], [0, 1, "end"])
        self.assertRegex(handle.stream_url(base_url="https://a.test/"), "^https://a.test/streams/")

    def test_a_timeout_a_cancellation_and_an_unknown_job_end_a_read(self) -> None:
        handle = self.function("counting").options(delay="1h").submit(1)
        pytest.raises(bessemer.ResultTimeout, list, handle.stream(timeout=0))
        handle.cancel()
        self.assertEqual([one.state for one in self.events(handle)], ["cancelled"])
        handle.delete()
        raised = pytest.raises(bessemer.Rejected, self.events, handle)
        self.assertEqual(raised.value.code, "TaskMissing")

    def test_items_arrive_while_the_job_runs_and_outlast_its_cancellation(self) -> None:
        handle = self.function("holding").submit(str(self.owner.tmp / "never"))
        stream = handle.stream(timeout=self.seconds)
        self.assertEqual(brief(itertools.islice(stream, 2)), ["a", "b"])
        handle.cancel()
        events = self.events(handle)
        self.assertEqual((brief(events), events[-1].state), (["a", "b", "end"], "cancelled"))


@pytest.mark.nightly("long-sdks")
class Deployed(Everywhere, StreamTest):
    install = "deploy"


@pytest.mark.nightly("long-sdks")
class Served(Everywhere, StreamTest):
    install = "serve"


@pytest.mark.nightly("long-sdks")
class OtherPrograms(StreamTest):
    def test_one_process_of_a_script_emits_until_it_exits(self) -> None:
        (self.work / "script.py").write_text(SCRIPT)
        path = f"--env=PYTHONPATH={self.environment['PYTHONPATH']}"
        self.bessemer("code", "upload", "script", "script.py", path)
        events = self.events(self.function("script").submit())
        self.assertEqual(brief(events), [0, 1, 2, True, "last", "end"])

    def test_a_celery_task_emits_through_its_retry(self) -> None:
        (self.work / "bessemer.app.toml").unlink()
        (self.work / "tasks.py").write_text(CELERY)
        self.start("--celery=tasks", f"--python={sys.executable}").ready()
        events = self.events(bessemer.TaskHandle(self.submit("emitting"), client=self.client))
        first, second = ([[retry, number] for number in range(3)] for retry in (0, 1))
        self.assertEqual(brief(events), [*first, "restart", *second, "end"])


@pytest.mark.slow
class Failover(StreamTest):
    @classmethod
    def launch(cls, owner: Any) -> Any:
        return owner.start_cluster(3)

    def test_a_reader_gets_the_final_text_after_a_killed_worker_and_leader(self) -> None:
        urls, gate = ",".join(node.url for node in self.nodes), self.tmp / "gate"
        doomed = self.start(BESSEMER_URL=urls).ready()
        stream = self.function("holding").submit(str(gate)).stream(timeout=3 * self.seconds)
        events = list(itertools.islice(stream, 2))
        doomed.process.kill()
        self.start(BESSEMER_URL=urls).ready()
        events += itertools.islice(stream, 2)
        self.assertEqual(brief(events), ["a", "b", "restart", "b"])
        self.leader().kill()
        gate.touch()
        # A slow election can cost the lease, and so cause another restart.
        events += stream
        self.assertEqual((output_of(events).text(), events[-1].state), ("abc", "complete"))
        self.assertEqual(len({one.cursor for one in events}), len(events))
