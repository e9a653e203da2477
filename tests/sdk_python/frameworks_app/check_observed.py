"""Submits the tasks of `observed`, which one other process runs."""

import unittest

import bessemer
import bessemer.testing
import flask
import sentry_sdk
from observed import SPANS, app, collect, decline, nap, spans, visit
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
    def test_a_task_shares_the_context_of_its_caller(self):
        with bessemer.testing.eager():
            self.assertEqual(visit.invoke(), ["shop", 1])
            with app.app_context():
                flask.g.visits = 5
                self.assertEqual(visit.invoke(), ["shop", 6])
