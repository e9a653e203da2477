"""Submits the tasks of `observed`, which one other process runs."""

import os
import unittest
from unittest import mock

import bessemer
import bessemer.testing
import flask
import sentry_sdk
from observed import EVENTS, SENTRY_SPANS, SPANS, app, collect, decline, nap, spans, visit
from opentelemetry import trace


class Cluster(unittest.TestCase):
    def setUp(self):
        collect.invoke()
        SPANS.clear()

    def test_flask_has_a_new_context_for_each_task(self):
        self.assertEqual([visit.invoke(), visit.invoke()], [["shop", 1]] * 2)
        self.assertRaises(bessemer.TaskFailed, decline.submit().result, 60)
        self.assertEqual(collect.invoke()["teardowns"].count("ValueError('declined')"), 1)

    def test_sentry_gets_the_error_once_in_the_trace_of_the_submit(self):
        visit.invoke()
        with sentry_sdk.isolation_scope(), self.assertRaises(bessemer.TaskFailed) as failure:
            sentry_sdk.continue_trace({"sentry-trace": f"{'a' * 32}-{'b' * 16}-1"})
            decline.submit().result(60)
        (event,) = collect.invoke()["events"]
        self.assertEqual(event["exception"]["values"][-1]["value"], "declined")
        self.assertEqual(event["transaction"], "decline")
        self.assertEqual(event["contexts"]["trace"]["trace_id"], "a" * 32)
        self.assertEqual(event["tags"]["bessemer.task_id"], failure.exception.task_id)
        self.assertNotIn("visited", event["tags"])

    def test_a_suspension_is_not_an_error(self):
        self.assertTrue(nap.invoke()["bessemer.task.suspended"])
        found = collect.invoke()
        self.assertEqual((found["events"], set(found["teardowns"])), ([], {"None"}))
        self.assertEqual([ok for name, *_, ok in found["spans"] if "nap" in name], [True, True])

    def test_an_invoke_and_a_group_report_their_ids(self):
        visit.invoke()
        bessemer.group([visit.call()]).submit().result(60)
        sent = [span for span in SPANS.get_finished_spans() if span.name == "send visit"]
        handles = [bessemer.TaskHandle(span.attributes["messaging.message.id"]) for span in sent]
        self.assertEqual([handle.status()["code"] for handle in handles], ["visit"] * 2)

    def test_opentelemetry_links_each_call_to_its_submit(self):
        with trace.get_tracer("test").start_as_current_span("request"):
            group = bessemer.group([visit.call(), decline.call()]).submit()
        self.assertRaises(bessemer.TaskFailed, group.result, 60)
        found = spans() + collect.invoke()["spans"]
        names = {id: name for name, id, _, _ in found}
        links = [(name, names[parent], ok) for name, _, parent, ok in found if parent in names]
        expected = [
            ("send visit", "request", True),
            ("send decline", "request", True),
            ("process visit", "send visit", True),
            *[("process decline", "send decline", False)] * 2,
        ]
        self.assertCountEqual(links, expected)


class Eager(unittest.TestCase):
    def setUp(self):
        sentry_sdk.flush()
        for records in EVENTS, SENTRY_SPANS, SPANS:
            records.clear()

    def test_sentry_gets_an_unhandled_error(self):
        with bessemer.testing.eager(propagate=False), mock.patch("bessemer._eager_runner.LOG"):
            decline.submit()
        (event,) = EVENTS
        mechanism = event["exception"]["values"][-1]["mechanism"]
        self.assertEqual((mechanism["type"], mechanism["handled"]), ("bessemer", False))
        self.assertEqual(event["transaction"], "decline")

    def test_sentry_gets_the_unplanned_errors_of_a_batch(self):
        def partly(items):
            is_retry = bessemer.current().retry
            return None if is_retry else [1, KeyError("unknown"), bessemer.Retry()]

        with bessemer.testing.eager(), mock.patch("bessemer._eager_runner.LOG"):
            bessemer.submit_all(map(bessemer.task(partly, batch=3).call, range(3)))
        self.assertEqual([one["exception"]["values"][-1]["type"] for one in EVENTS], ["KeyError"])
        finished = SPANS.get_finished_spans()
        counts = [one.attributes.get("messaging.batch.message_count") for one in finished]
        self.assertEqual(list(filter(None, counts)), [3, 1])

    def test_sentry_gets_the_spans_of_its_queue_monitoring(self):
        is_streaming = not sentry_sdk.VERSION.startswith("2.") or "SENTRY_OPTIONS" in os.environ
        start = sentry_sdk.traces.start_span if is_streaming else sentry_sdk.start_transaction
        with bessemer.testing.eager(), start(name="request"):
            ids = [visit.submit().id, *(one.id for one in bessemer.submit_all([visit.call()] * 2))]
        sentry_sdk.flush()
        keys = "sentry.op", "messaging.destination.name", "messaging.message.id"
        found = [[span.get(key) for key in keys] for span in SENTRY_SPANS if keys[1] in span]
        operations = "queue.publish", "queue.process"
        self.assertCountEqual(found, [[op, "visit", id] for op in operations for id in ids])

    def test_opentelemetry_gets_the_id_and_the_type_of_an_error(self):
        with bessemer.testing.eager(propagate=False), mock.patch("bessemer._eager_runner.LOG"):
            id = decline.submit().id
            self.assertRaises(bessemer.Rejected, bessemer.function("missing").submit)
        keys = "messaging.message.id", "error.type"
        found = [[span.attributes.get(key) for key in keys] for span in SPANS.get_finished_spans()]
        expected = [[id, "bessemer._errors.Retry"], [id, "ValueError"], [id, None]]
        self.assertEqual(found, [*expected, [None, "bessemer._errors.Rejected"]])

    def test_a_task_shares_the_context_of_its_caller(self):
        with bessemer.testing.eager():
            self.assertEqual(visit.invoke(), ["shop", 1])
            with app.app_context():
                flask.g.visits = 5
                self.assertEqual(visit.invoke(), ["shop", 6])
