"""The rules, runbooks and dashboard of `deploy/monitoring`, alone and over a real cluster."""

import contextlib
import itertools
import json
import pathlib
import re
import socket
import tempfile
import unittest
import urllib.parse

import pytest

import yaml
from monitoring_support import (
    ALERTS,
    DASHBOARD,
    FOLDER,
    INCIDENT_PANELS,
    PANELS,
    ROOT,
    RULES,
    Prometheus,
    expand,
    require,
    selectors,
)
from released_support import assert_compatible
from testkit import (
    Failed,
    bessemer,
    dev_cluster,
    execute,
    request,
    temporary_directory,
    until_applied,
    wait_until,
)

RUNBOOKS = (ROOT / "docs/operate/runbooks.md").read_text()
QUERIES = [
    (panel, target)
    for panel in PANELS
    for target in panel["targets"]
    if panel["title"] not in INCIDENT_PANELS
]
# Exported only with workers, egress, a container engine, a dedicated runner or a start objective.
NOT_IN_THIS_CLUSTER = {
    "bessemer_containers_stuck",
    "bessemer_egress_assignment_state",
    "bessemer_egress_enforcing",
    "bessemer_egress_mismatch",
    "bessemer_egress_verified_timestamp_seconds",
    "bessemer_egress_verify_interval_seconds",
    "bessemer_pool_late_tasks_total",
    "bessemer_runner_joins_total",
    "bessemer_worker_demand_slots",
    "bessemer_worker_slots",
    "bessemer_worker_unserved_functions",
}
SERVER_ERRORS = 'bessemer_http_requests_total{status=~"500|503"}'


class Files(unittest.TestCase):
    @pytest.mark.nightly("long-operations")
    def test_promtool_accepts_the_example_and_passes_the_rule_tests(self):
        require("promtool")
        execute("promtool", "check", "config", FOLDER / "prometheus.yml")
        suites = sorted(FOLDER.glob("tests/*.yml"))
        execute("promtool", "test", "rules", *suites)

    @pytest.mark.nightly("long-python")
    def test_alerts_are_right_when_recorded_series_are_one_interval_old(self):
        """Prometheus may evaluate any group of recording rules after the alerts that read it."""
        require("promtool")
        file = self.enterContext(temporary_directory()) / "reordered.yml"
        for name in "cluster.yml", "work.yml":
            # All as text: the series `0x20` is not a number.
            suite = yaml.load((FOLDER / "tests" / name).read_text(), yaml.BaseLoader)
            suite["rule_files"] = [str(FOLDER / "tests" / path) for path in suite["rule_files"]]
            *totals, cluster_totals, alerts = suite["group_eval_order"]
            # Only the cluster totals are combined with another group in one alert.
            for order in (
                [alerts, *totals, cluster_totals],
                [cluster_totals, alerts, *totals],
                [*totals, alerts, cluster_totals],
            ):
                with self.subTest(order=order):
                    file.write_text(yaml.safe_dump(suite | {"group_eval_order": order}))
                    execute("promtool", "test", "rules", file)

    def test_each_alert_has_a_test_in_which_it_fires_and_one_in_which_it_does_not(self):
        tested = {
            (check["alertname"], bool(check["exp_alerts"]))
            for path in FOLDER.glob("tests/*.yml")
            for test in yaml.safe_load(path.read_text())["tests"]
            for check in test.get("alert_rule_test", [])
        }
        self.assertEqual(tested, set(itertools.product(ALERTS, [True, False])))

    def test_released_rules_keep_their_expressions_delays_and_labels(self):
        facts = set()
        for rule in RULES:
            name = rule.get("alert") or rule["record"]
            facts |= {
                (name, f"expr {' '.join(rule['expr'].split())}"),
                (name, f"for {rule.get('for', '0s')}"),
                (name, f"labels {json.dumps(rule.get('labels', {}), sort_keys=True)}"),
            }
        assert_compatible("rules.txt", facts)

    def test_no_legend_shows_the_id_of_a_project(self):
        legends = [target["legendFormat"] for panel in PANELS for target in panel["targets"]]
        self.assertEqual([legend for legend in legends if "{{project}}" in legend], [])

    def test_each_alert_has_a_runbook_entry_with_its_severity(self):
        entries = dict(re.findall(r"^### (\w+)\n\n(.*?)(?=^#|\Z)", RUNBOOKS, re.M | re.S))
        self.assertEqual(set(entries), set(ALERTS))
        for name, alert in ALERTS.items():
            with self.subTest(name):
                severity = {"page": "Page", "ticket": "Ticket"}[alert["labels"]["severity"]]
                parts = rf"(?s)^\*\*{severity}\.\*\* .*\*\*Diagnose:\*\* .*\*\*Fix:\*\* "
                self.assertRegex(entries[name], parts)
                link = alert["annotations"]["runbook"]
                self.assertEqual(link, f"docs/operate/runbooks.md#{name.lower()}")

    def test_each_alert_about_a_project_looks_up_its_name(self):
        for name, alert in ALERTS.items():
            is_of_project = bool(re.search("(queue|code|project(_pool)?|address):", alert["expr"]))
            summary = alert["annotations"]["summary"]
            self.assertEqual("bessemer_project_info" in summary, is_of_project, name)

    def test_the_commands_of_the_runbooks_exist(self):
        commands = set(re.findall(r"`bessemer ([^`]+)`", RUNBOOKS))
        self.assertGreater(len(commands), 40)
        for command in commands:
            with self.subTest(command):
                words = list(itertools.takewhile(re.compile("[a-z]").match, command.split()))
                shown = bessemer(*words, "--help").stdout
                self.assertIn(f"Usage: bessemer {' '.join(words)}", shown)
                for option in re.findall(r"--[a-z-]+", command):
                    self.assertRegex(shown, rf"{option}\s")

    def test_panels_fill_the_grid_without_overlap(self):
        cells = [
            (x, y)
            for box in (panel["gridPos"] for panel in DASHBOARD["panels"])
            for x in range(box["x"], box["x"] + box["w"])
            for y in range(box["y"], box["y"] + box["h"])
        ]
        self.assertEqual(sorted(cells), list(itertools.product(range(24), range(len(cells) // 24))))
        ids = [panel["id"] for panel in DASHBOARD["panels"]]
        self.assertEqual(len(ids), len(set(ids)))
        self.assertEqual({panel["datasource"]["uid"] for panel in PANELS}, {"${datasource}"})


@pytest.mark.nightly("long-operations")
class RealCluster(unittest.TestCase):
    """Prometheus scrapes three nodes as the cluster `all`, and one of them again as `one`."""

    @classmethod
    def setUpClass(cls):
        require("prometheus")
        directory = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (directory / "backups").mkdir()
        cls.cluster = dev_cluster(directory / "cluster", restart=False, tls=True)
        cls.cluster.extra_environment = {"BESSEMER_BACKUP_TARGET": str(directory / "backups")}
        cls.enterClassContext(cls.cluster)
        cls.project = cls.cluster.info["project_id"]
        ops = [urllib.parse.urlsplit(node["metrics"]).netloc for node in cls.cluster.info["nodes"]]
        cls.prometheus = Prometheus(directory, {"all": ops, "one": ops[:1]})
        cls.addClassCleanup(cls.prometheus.stop)
        cls.define_work()
        cls.prometheus.wait_ready()
        # A rate sees only what happens after a counter's first sample.
        for counter in 'queue_posts_total{queue="events"}', 'tasks_total{code="bad",state="error"}':
            cls.wait_for(f"count(bessemer_{counter})", 4)
        cls.do_work()

    @classmethod
    def call(cls, method, path, body=None):
        url, token = cls.cluster.urls[0], cls.cluster.info["admin_token" if not path else "token"]
        path = f"/v1/projects/{cls.project}{path}"
        response = until_applied(lambda: request(url, method, path, token, body, None, 60))
        if response.status >= 300:
            raise Failed(f"{method} {path}: {response}")
        return response.body

    @classmethod
    def define_work(cls):
        # Bound and not listening, so that it refuses connections.
        closed = cls.enterClassContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        subscribers = [
            {"name": "copy", "url": "ironmq:///copies"},
            {"name": "down", "url": f"http://127.0.0.1:{closed.getsockname()[1]}/"},
        ]
        queues = {
            "orders": {},
            "copies": {},
            "dead": {},
            "poison": {"dead_letter": {"queue": "dead", "max_reservations": 2}},
            "events": {"type": "multicast", "push": {"subscribers": subscribers, "retries": 0}},
        }
        for name, settings in queues.items():
            cls.call("PUT", f"/queues/{name}", settings)
        for name, command in {"good": "true", "held": "true", "bad": "false"}.items():
            cls.call("PUT", f"/codes/{name}", {"command": command})
        cls.call("POST", "/codes/held/pause")
        # Creates the histogram of post latency.
        cls.call("POST", "/queues/orders/messages", {"messages": [{"body": "m"}]})

    @classmethod
    def do_work(cls):
        """Leaves 4 tasks, 25 messages in `orders`, and one each in three other queues."""
        for queue, count in {"orders": 29, "poison": 1, "events": 1}.items():
            cls.call("POST", f"/queues/{queue}/messages", {"messages": [{"body": "m"}] * count})

        def reserve(queue, count):
            got = cls.call("POST", f"/queues/{queue}/reservations", {"count": count})
            return [{key: one[key] for key in ("id", "reservation_id")} for one in got["messages"]]

        cls.call("POST", "/queues/orders/acks", {"messages": reserve("orders", 5)})
        for _ in range(2):
            (held,) = reserve("poison", 1)
            cls.call("POST", f"/queues/poison/messages/{held.pop('id')}/release", held)
        reserve("poison", 1)
        codes = ["good"] * 3 + ["bad"] * 2 + ["held"] * 4
        cls.call("POST", "/tasks", {"tasks": [{"code": code} for code in codes]})
        cls.call("PATCH", "", {"quota": {"queues_max": 5}})

    @classmethod
    def wait_for(cls, query, low, high=None):
        """Waits until the sum of the query's result is `low`, or between `low` and `high`."""

        def matches():
            value = cls.prometheus.total(query)
            return value is not None and low <= value <= (high or low)

        try:
            wait_until(query, 60, matches, 0.2)
        except Failed as error:
            raise AssertionError(f"{query} is {cls.prometheus.total(query)}, not {low}") from error

    def eventually_none(self, find):
        """Fails with the list that `find` returns, unless it becomes empty."""
        with contextlib.suppress(Failed):
            wait_until("an empty list", 60, lambda: not find(), 0.5)
            return
        self.assertEqual(find(), [])

    def assert_panels_show_the_work(self):
        def query(title, legend=""):
            (expression,) = (
                target["expr"]
                for panel, target in QUERIES
                if (panel["title"], target["legendFormat"]) == (title, legend)
            )
            return expand(expression)

        self.wait_for(query("Stored messages"), 28)
        self.wait_for(query("Messages by state", "{{state}}"), 28)
        self.wait_for(query("Waiting tasks"), 4)
        self.wait_for(query("Task failures"), 0.35, 0.45)
        # A rate over 300 s, which Prometheus extrapolates by a part of a scrape interval.
        for expression, count in [
            (f"300 * {query('Message throughput', 'posted')}", 32),
            (f"300 * {query('Failed deliveries', 'dead-lettered')}", 1),
            (f"300 * {query('Pushes', '{{outcome}}')}", 2),
            (f"5 * {query('Ended tasks', '{{state}}')}", 5),
        ]:
            self.wait_for(expression, 0.95 * count, 1.3 * count)

    def wait_for_alerts(self, *names):
        wanted = {f"Bessemer{name}" for name in names}
        self.eventually_none(lambda: sorted(wanted - self.prometheus.active_alerts()))

    def test_every_rule_and_panel_reads_series_that_exist(self):
        used = [rule["expr"] for rule in RULES] + [expand(target["expr"]) for _, target in QUERIES]
        wanted = set().union(*map(selectors, used)) - {SERVER_ERRORS}
        wanted |= {rule["record"] for rule in RULES if "record" in rule}
        wanted = {one for one in wanted if NOT_IN_THIS_CLUSTER.isdisjoint(re.findall(r"\w+", one))}
        self.eventually_none(lambda: [one for one in wanted if self.prometheus.total(one) is None])
        reference = (ROOT / "docs/reference/metrics.md").read_text()
        for name in NOT_IN_THIS_CLUSTER:
            self.assertRegex(reference, f"`{name.removesuffix('_total')}(_total)?`")
        loaded = [rule for one in self.prometheus.get("rules")["groups"] for rule in one["rules"]]
        self.assertEqual(len(loaded), len(RULES))
        self.assertEqual([rule for rule in loaded if rule["health"] != "ok"], [])

    def test_every_query_has_data_with_the_labels_of_its_legend(self):
        def lacks_data(target):
            needed = set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"]))
            found = [set(labels) for labels, _ in self.prometheus.samples(expand(target["expr"]))]
            return not found or not all(needed <= labels for labels in found)

        self.eventually_none(lambda: [one["expr"] for _, one in QUERIES if lacks_data(one)])

    def test_panels_count_the_work_once(self):
        self.assert_panels_show_the_work()

        def differs(query):
            one, three = (self.prometheus.total(expand(query, cluster=c)) for c in ("one", "all"))
            return one is None or three is None or not 0.7 * one <= three <= 1.4 * one

        # One node does not report itself as a peer.
        of_work = [one["expr"] for _, one in QUERIES if re.search(r"(?<!peer):bes", one["expr"])]
        self.assertGreater(len(of_work), 25)
        self.eventually_none(lambda: list(filter(differs, of_work)))

    def options(self, variable):
        """The text of each value that Grafana extracts from the series of a `query_result`."""
        query = re.fullmatch(r"query_result\((.*)\)", variable["query"])[1]
        pattern = variable["regex"].strip("/").replace("(?<", "(?P<")
        options = {}
        for labels, _ in self.prometheus.samples(expand(query)):
            line = ",".join(f'{name}="{value}"' for name, value in labels.items())
            found = re.search(pattern, f"{{{line}}} 1 1700000000000")
            options[found["value"]] = found["text"]
        return options

    def test_variables_list_and_filter(self):
        expected = {
            "cluster": ["all", "one"],
            "queue": ["copies", "dead", "events", "orders", "poison"],
            "code": ["bad", "good", "held"],
        }
        self.assert_panels_show_the_work()
        for variable in DASHBOARD["templating"]["list"][1:]:
            if variable["name"] == "project":
                name = self.call("GET", "")["name"]
                self.assertEqual(self.options(variable), {self.project: name})
                continue
            match, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            values = self.prometheus.get(f"label/{label}/values", {"match[]": expand(match)})
            self.assertEqual(values, expected.pop(variable["name"]))
        self.assertEqual(expected, {})
        for _, target in QUERIES:
            for level in set(re.findall(r"(project|queue|code):bessemer", target["expr"])):
                for name in {level, "project"}:
                    self.assertIsNone(self.prometheus.total(expand(target["expr"], **{name: "x"})))

    def test_work_raises_its_alerts_and_a_healthy_cluster_none(self):
        of_work = ["DeadLetters", "PushFailing", "TasksFailing", "FinalFailures", "QuotaNearlyFull"]
        self.wait_for_alerts(*of_work)
        expected = {f"Bessemer{name}" for name in of_work}
        # The free space of the test's disk is not the test's to choose.
        expected.add("BessemerDiskFilling")
        self.eventually_none(lambda: sorted(self.prometheus.active_alerts() - expected))

    def test_alerts_name_the_project(self):
        name = self.call("GET", "")["name"]
        self.assertNotEqual(name, self.project)
        self.wait_for_alerts("DeadLetters")
        summaries = [
            one["annotations"]["summary"] for one in self.prometheus.get("alerts")["alerts"]
        ]
        self.assertIn(f"queue poison of project {name} in cluster all", "\n".join(summaries))

    def test_zz_values_survive_a_node_and_lost_quorum_alerts(self):
        """Runs last, because it stops the cluster."""
        self.cluster.kill(3)
        self.wait_for_alerts("NodeDown", "PeerUnreachable", "QuorumAtRisk")
        self.assert_panels_show_the_work()
        self.cluster.kill(2)
        self.wait_for_alerts("NoQuorum")
        self.assertEqual(self.cluster.ask(0, "GET", "").status, 503)
        self.wait_for(SERVER_ERRORS, 1, float("inf"))
