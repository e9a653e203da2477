"""The egress checker accepts a valid history, and rejects each of these changes of it."""

import unittest

from egress_lab import checker
from egress_lab.checker import Attempt, Change, Grant, History, Recovery, Sighting, Silence

FIRST, SECOND, HOST = "203.0.113.1", "203.0.113.2", "192.0.2.1"


def valid():
    """FIRST moves from `a` to `b` between the times 10 and 13. `a` keeps SECOND."""
    return History(
        grants=[
            Grant("a", FIRST, 0, 11),
            Grant("a", SECOND, 0),
            Grant("b", HOST, 0, 13, is_host=True),
            Grant("b", FIRST, 12),
        ],
        changes=[Change("a", 10, 11), Change("b", 12, 13)],
        sightings=[
            Sighting(1, 1, FIRST, "a", "stream", "t1", 1),
            Sighting(2, 2, HOST, "b", "fresh", "t2", 1),
            Sighting(10.5, 1, FIRST, "a", "stream", "t1", 1),
            Sighting(14, 3, SECOND, "a", "stream", "t1", 1),
            Sighting(15, 4, FIRST, "b", "fresh", "t3", 1),
            Sighting(16, 5, FIRST, "b", "push", "none", 0),
        ],
        attempts={
            ("t1", 1): Attempt(0.5, FIRST),
            ("t2", 1): Attempt(1.5, None),
            ("t3", 1): Attempt(14, FIRST),
        },
        recoveries=[Recovery("the move", 13, 20, (("a", SECOND), ("b", "fresh"), ("b", "push")))],
        silences=[Silence(SECOND, 30, 40)],
        results={("t3", 1): {"id": "t3-1"}},
        acks={"b": (3, 3)},
    )


class CheckerTest(unittest.TestCase):
    def setUp(self):
        self.history = valid()

    def assert_wrong(self, text):
        (wrong,) = checker.check(self.history, 5).wrong_sources
        self.assertIn(text, wrong)

    def assert_problem(self, text, connections_min=5):
        verdict = checker.check(self.history, connections_min)
        self.assertEqual((verdict.wrong_sources, len(verdict.problems)), ([], 1), verdict)
        self.assertIn(text, verdict.problems[0])

    def test_a_valid_history(self):
        self.assertEqual(checker.check(self.history, 5), (5, [], []))

    def test_wrong_sources(self):
        for at, source, project, text in [
            (5, HOST, "a", "a machine's own address"),
            (13.1, HOST, "b", "a machine's own address"),
            (5, "192.0.2.99", "a", "not assigned to it"),
            (11.1, FIRST, "a", "not assigned to it"),
            (11.9, FIRST, "b", "not assigned to it"),
            (5, FIRST, "b", "belonged to a"),
            (20, FIRST, "a", "belonged to b"),
            (35, SECOND, "a", "lease had ended"),
        ]:
            with self.subTest(at=at, source=source, project=project):
                self.history = valid()
                self.history.sightings.append(Sighting(at, 9, source, project, "push", "none", 0))
                self.assert_wrong(text)

    def test_an_open_connection_that_keeps_a_released_address_counts_once(self):
        for at in (20, 21):
            self.history.sightings.append(Sighting(at, 1, FIRST, "a", "stream", "t1", 1))
        self.assert_wrong("belonged to b")

    def test_an_idle_instance_needs_no_attempt_but_the_right_source(self):
        self.history.sightings.append(Sighting(20, 6, SECOND, "a", "idle", "none", 0))
        self.assertEqual(checker.check(self.history, 5), (6, [], []))
        self.history.sightings.append(Sighting(21, 7, FIRST, "a", "idle", "none", 0))
        self.assert_wrong("belonged to b")

    def test_wrong_results_wrong_acks_and_leftover_instances(self):
        for field, value, text in [
            ("results", {("t3", 2): {"id": "t3-1"}}, "has the result"),
            ("results", {("t3", 1): None}, "has the result"),
            ("acks", {"b": (3, 2)}, "2 acks for 3"),
            ("acks", {"b": (3, 4)}, "4 acks for 3"),
            ("leftovers", ["7"], "instances are left"),
        ]:
            with self.subTest(field=field, value=value):
                self.history = valid()
                setattr(self.history, field, value)
                self.assert_problem(text)

    def test_untranslated_packets(self):
        self.history.untranslated = {"10.81.0.2": 3}
        self.assert_wrong("3 packets left untranslated from 10.81.0.2")

    def test_too_few_connections(self):
        self.assert_problem("only 5 of 6", connections_min=6)

    def test_no_progress_after_a_fault(self):
        for since, until, expected in [
            (17, 20, ("b", "push")),
            (13, 15.5, ("b", "push")),
            (13, 20, ("a", "fresh")),
            (13, 20, ("a", FIRST)),
            # A delivery does not show that tasks can use the address.
            (15.5, 20, ("b", FIRST)),
        ]:
            with self.subTest(since=since, until=until, expected=expected):
                self.history.recoveries = [Recovery("a kill", since, until, (expected,))]
                self.assert_problem("after a kill")

    def test_wrongly_recorded_addresses(self):
        for task, attempt in [
            ("t3", Attempt(14, None)),
            ("t3", Attempt(14, SECOND)),
            # A change while it ran excuses only an address that the project had.
            ("t3", Attempt(11.5, SECOND)),
            ("t2", Attempt(1.5, FIRST)),
            ("t1", Attempt(0.5, SECOND)),
        ]:
            with self.subTest(task=task, attempt=attempt):
                self.history = valid()
                self.history.attempts[task, 1] = attempt
                self.assert_problem(f"of task {task} recorded {attempt.address}")

    def test_an_attempt_that_the_cluster_does_not_know(self):
        del self.history.attempts["t3", 1]
        self.assert_problem("no record")
