"""The Python SDK against a real node."""

import asyncio
import copy
import functools
import json
import multiprocessing
import os
import pathlib
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

import bessemer
from bessemer._consumer import Consumer
from sdk_support import LeaderKill
from sdk_tasks import echo, flaky, forward, notify, parent, post_from_threads, publish, thumbnail
from testkit import ProjectTest, execute, wait_until

HERE = pathlib.Path(__file__).parent
SDK = pathlib.Path(bessemer.__file__).parent
WITH_SDK = {"PYTHONPATH": str(SDK.parent)}


@functools.cache
def described():
    done = execute(sys.executable, "-m", "bessemer.describe", "sdk_tasks", cwd=HERE, env=WITH_SDK)
    return {one["name"]: one for one in json.loads(done.stdout)["functions"]}


class SdkTest(ProjectTest):
    config = {"runner_slots": 1, "runner_stacks": f"python={os.path.realpath(sys.executable)}"}

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, self.environment))

    def upload(self, *functions):
        self.bessemer("code", "upload", "zip", HERE / "sdk_tasks.py", SDK)
        for function in functions:
            found = described()[function.name]
            shared = {"package_from": "zip", "runtime": "python", "allow": ["invoke:*", "post:*"]}
            settings = {**shared, "handler": found["handler"], **found["settings"]}
            self.ok(self.call("PUT", f"{self.v1}/codes/{function.name}", settings))

    def tasks(self, function):
        return self.ok(self.call("GET", f"{self.v1}/tasks?code={function.name}"))["tasks"]


class Functions(SdkTest):
    def test_arguments_options_and_results(self):
        with self.assertRaisesRegex(bessemer.Rejected, "bessemer worker.*bessemer deploy"):
            bessemer.function("misspelled").submit(7)
        self.upload(notify, echo)
        self.assertEqual(notify.options(key="acme").submit(7).result(timeout=30), "notified 7")
        self.assertEqual(self.tasks(notify)[0]["key"], "acme")
        value = ["é\n\0😀", 2**70, 0.1, None, {"args": []}]
        self.assertEqual(echo.options(key="a&b").invoke(value, self=1), [[value], {"self": 1}])
        self.assertEqual(json.loads(self.output("code", "invoke", "notify", "Ada")), "notified Ada")
        self.assertEqual(json.loads(self.output("code", "invoke", "echo", "")), [[], {}])

        later = notify.options(unique=1, delay="1h")
        first, second = later.submit(1), later.submit(2)
        self.assertEqual((first.existed, second.existed, second.id), (False, True, first.id))
        self.assertRaises(TimeoutError, first.result, timeout=0)
        later.options(replace=True, delay=0).submit(3)
        self.assertEqual(bessemer.TaskHandle(first.id).result(), "notified 3")
        self.assertEqual(first.result(timeout=0), "notified 3")
        self.assertFalse(first.cancel())

        with mock.patch("bessemer._wait.POLL_SECONDS_MAX", 0):
            self.assertEqual(notify.invoke(8), "notified 8")

    @pytest.mark.nightly("long-sdks")
    def test_results_and_cancellation_follow_retries(self):
        self.upload(flaky, thumbnail)
        handle = flaky.submit(after=0)
        self.assertEqual(handle.result(60), handle.id)
        self.assertEqual(handle.status()["original"], handle.id)
        handle = flaky.submit(after=600)
        self.assertEqual(self.ended(handle.id)["retry_after_ms"], 600_000)
        self.assertTrue(handle.cancel())
        self.assertRaisesRegex(bessemer.TaskFailed, "cancelled", handle.result)

        self.assertRaisesRegex(bessemer.TaskFailed, "unsupported", thumbnail.invoke, "bad")
        with self.assertRaisesRegex(bessemer.TaskFailed, "the result has the type set"):
            thumbnail.submit("set").result(60)
        self.assertEqual(len(self.tasks(thumbnail)), 2)

    def test_groups(self):
        self.upload(thumbnail, publish)
        photos = ["a", "bad", "a", "c"]
        handle = bessemer.group(thumbnail.call(p) for p in photos).then(publish).submit()
        self.assertEqual(handle.result(60), ["A", None, "A", "C"])
        self.assertIn("unsupported", str(handle.results()[1]))
        for _ in range(2):
            empty = bessemer.group([], name="a/b ?").then(publish, album="empty").submit()
            self.assertEqual(empty.result(60), [])
        published = bessemer.Queue("published").reserve(9)
        self.assertEqual([message.body for message in published], ["none", "empty"])

        self.assertEqual(bessemer.group([thumbnail.call("a")]).submit().result(60), ["A"])
        with self.assertRaises(bessemer.TaskFailed):
            bessemer.group([thumbnail.call("bad")]).submit().result(60)
        delayed = thumbnail.options(delay="1h")
        large = bessemer.group(delayed.call("a") for _ in range(1001)).submit()
        self.assertEqual([large.status()[key] for key in ("state", "total")], ["sealed", 1001])
        large.cancel()
        self.assertRaises(bessemer.GroupFailed, large.result)

    @pytest.mark.nightly("long-sdks")
    def test_a_parent_that_runs_twice_creates_one_group(self):
        self.upload(parent, thumbnail, publish)
        for padding in 0, 60_000:  # One request, and several.
            self.assertEqual(len(bessemer.GroupHandle(parent.invoke(padding)).result(60)), 7)
        counts = [len(self.tasks(function)) for function in (parent, thumbnail, publish)]
        self.assertEqual(counts, [4, 14, 2])

    def test_the_token_stays_with_its_attempt(self):
        self.upload(post_from_threads)
        self.assertEqual(post_from_threads.invoke(), ["ConfigurationError", "NoneType"])
        # The context of the ended attempt has no token, like a plain thread.
        self.assertEqual(post_from_threads.invoke(), [*["ConfigurationError"] * 2, "NoneType"])

    def test_a_queue_worker_gets_each_body(self):
        self.upload(forward)
        source = bessemer.Queue("source")
        source.post_all([{"a": 1}, "bad", "\uffff"])
        worker = {"worker": {"code": "forward", "batch": 10}}
        self.ok(self.call("PUT", f"{self.v1}/queues/source", worker))
        wait_until("the bad message is buried", 60, lambda: source.status().get("buried"))
        bodies = [message.body for message in bessemer.Queue("forwarded").reserve(9)]
        self.assertEqual(bodies, [{"a": 1}, "\uffff"])

    @pytest.mark.nightly("long-sdks")
    def test_threads_forks_and_event_loops_get_their_own_responses(self):
        self.upload(echo)

        def check(number):
            for _ in range(5):
                self.assertEqual(echo.submit(number).result(60), [[number], {}])

        async def call(number):
            return (await (await echo.asubmit(number)).aresult(60))[0][0]

        async def gather():
            return await asyncio.gather(*map(call, range(40)))

        check(0)
        children = [multiprocessing.get_context("fork").Process(target=check, args=n) for n in "ab"]
        for child in children:
            child.start()
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(check, range(4)))
        for child in children:
            child.join(60)
            self.assertEqual(child.exitcode, 0)
        for _ in range(2):
            self.assertEqual(asyncio.run(gather()), list(range(40)))

    @pytest.mark.nightly("long-sdks")
    def test_a_split_batch_can_be_finished(self):
        self.put_code("echo", "true")
        calls = [*(echo.call("x" * 60_000) for _ in range(5)), bessemer.function("by_name").call()]
        with self.assertRaises(bessemer.PartlyApplied) as caught:
            bessemer.submit_all(calls, idempotency_key="batch")
        self.put_code("by_name", "true")
        handles = bessemer.submit_all(calls, idempotency_key="batch")
        self.assertEqual([handle.id for handle in handles[:4]], caught.exception.ids)
        self.assertEqual(len(self.tasks(echo)), 5)
        self.assertIsNone(handles[5].result(60))


class Queues(SdkTest):
    queue = bessemer.Queue("jobs é")

    def counts(self):
        status = self.queue.status()
        return [status.get(name, 0) for name in ("ready", "reserved", "delayed", "buried")]

    def test_bodies_and_attributes(self):
        self.queue.post("7", attributes={"tenant": "acme"})
        foreign = [{"body": "text"}, {"body_base64": "/w=="}]
        self.ok(
            self.call("POST", f"{self.v1}/queues/jobs%20%C3%A9/messages", {"messages": foreign})
        )
        messages = self.queue.reserve(3)
        self.assertEqual([message.body for message in messages], ["7", "text", b"\xff"])
        self.assertEqual(messages[0].attributes, {"tenant": "acme"})
        with self.assertRaises(bessemer.Rejected) as caught:
            self.queue.post("x" * 8_000_000)
        self.assertEqual(caught.exception.code, "RequestTooLarge")

    def test_a_consumer_extends_retries_and_stops_on_a_signal(self):
        self.queue.post_all(["later", "never", "error"])
        competing, periods, deadlines = [], [], set()
        extend_until = Consumer.extend_until

        # A short reservation would expire under load, so the consumer's timer runs faster instead.
        def extend_sooner(consumer, finished):
            def wait(seconds):
                periods.append(seconds)
                return finished.wait(0.1)

            extend_until(consumer, mock.Mock(wait=wait))

        def is_extended_twice():
            path = f"{self.v1}/queues/jobs%20%C3%A9/search?state=reserved"
            deadlines.update(one["until_ms"] for one in self.ok(self.call("GET", path))["messages"])
            return len(deadlines) >= 3

        def handle(message):
            if message.body == "later":
                raise bessemer.Retry(after="1h")
            if message.body == "never":
                raise bessemer.PermanentError()
            if message.deliveries == 1:
                raise ValueError()
            signal.raise_signal(signal.SIGTERM)
            wait_until("two extensions", 60, is_extended_twice)
            competing.append(self.queue.reserve(wait=0))
            self.queue.post("left")

        previous = signal.getsignal(signal.SIGTERM)
        started = time.time()
        with mock.patch.object(Consumer, "extend_until", extend_sooner):
            self.queue.consume(handle, reservation=600)
        self.assertEqual((competing, self.counts()), ([[]], [1, 0, 1, 1]))
        self.assertLessEqual(max(periods), 300)
        self.assertGreater(min(deadlines) / 1000, started + 590)
        self.assertEqual(signal.getsignal(signal.SIGTERM), previous)

    def test_handlers_run_concurrently(self):
        self.queue.post_all(range(4))
        stop = threading.Event()
        together = threading.Barrier(3, stop.set, timeout=60)
        self.queue.consume(lambda _: together.wait(), concurrency=3, stop=stop)
        self.assertEqual(self.counts(), [1, 0, 0, 0])

    def test_concurrent_handlers_share_their_requests(self):
        self.queue.post_all(range(160))
        handled, stop, send = [], threading.Event(), bessemer.Client._call

        def handle(message):
            handled.append(message.body)
            if len(handled) == 160:
                stop.set()

        with (
            mock.patch.object(bessemer.Client, "_call", autospec=True, side_effect=send) as calls,
            mock.patch("bessemer._consumer.POLL_SECONDS", 0),
        ):
            self.queue.consume(handle, concurrency=16, stop=stop)
        self.assertEqual((sorted(handled), self.counts()), ([*range(160)], [0, 0, 0, 0]))
        self.assertLess(calls.call_count, 160)

    def test_a_lost_reservation_spares_the_acks_beside_it(self):
        self.queue.post_all(range(8))
        handled, stop = [], threading.Event()

        async def handle(message):
            if message.body == 5:
                copy.copy(message).release("1h")
            handled.append(message.body)
            if len(handled) == 8:
                stop.set()

        with (
            self.assertLogs("bessemer", "WARNING") as logs,
            mock.patch("bessemer._consumer.POLL_SECONDS", 0),
        ):
            asyncio.run(self.queue.aconsume(handle, concurrency=8, stop=stop))
        self.assertEqual((len(logs.output), self.counts()), (1, [0, 0, 1, 0]))

    def test_a_handler_that_blocks_the_loop_costs_no_other_message_its_reservation(self):
        self.queue.post_all(range(3))
        handled, stop = [], threading.Event()

        async def handle(message):
            handled.append(message.body)
            if message.body == 1:
                stop.set()
                time.sleep(3)

        with self.assertNoLogs("bessemer", "WARNING"):
            asyncio.run(self.queue.aconsume(handle, concurrency=3, reservation=2, stop=stop))
        self.assertEqual((handled, self.counts()), ([0, 1, 2], [0, 0, 0, 0]))

    def test_a_cancelled_consumer_finishes_its_message(self):
        self.queue.post_all([1, 2])
        self.assertRaisesRegex(TypeError, "aconsume", self.queue.consume, asyncio.sleep)

        async def main():
            async def handle(_message):
                consumer.cancel()
                await self.queue.astatus()

            consumer = asyncio.create_task(self.queue.aconsume(handle))
            await consumer

        self.assertRaises(asyncio.CancelledError, asyncio.run, main())
        self.assertEqual(self.counts(), [1, 0, 0, 0])

    def test_a_consumer_reports_a_wrong_token(self):
        queue = bessemer.Queue("jobs", client=bessemer.Client(token="wrong"))
        self.assertRaises(bessemer.Rejected, queue.consume, print, concurrency=2)


SUBMITTER = """
import asyncio, os, bessemer
from concurrent.futures import ThreadPoolExecutor
record = bessemer.function("record")

def in_thread(n):
    handle = record.submit(n)
    os.write(1, f"{n} {handle.id}\\n".encode())
    assert handle.result(120) == n

async def in_loop(n):
    handle = await record.asubmit(n)
    os.write(1, f"{n} {handle.id}\\n".encode())
    assert await handle.aresult(120) == n

async def main():
    await asyncio.gather(*map(in_loop, range(500, 1000)))

with ThreadPoolExecutor(16) as pool:
    threads = pool.map(in_thread, range(500))
    asyncio.run(main())
    list(threads)
"""


@pytest.mark.slow
class Failover(LeaderKill):
    def test_1000_tasks_over_tls_through_a_leader_kill(self):
        self.submit_through_leader_kill([sys.executable, "-c", SUBMITTER], WITH_SDK)
