"""The alerts and panels about workers, final failures and egress, in a real Prometheus.

Egress addresses are only data here. The node's one outbound connection goes to an echo server on
loopback, and no firewall rule is changed.
"""

import contextlib
import http.server
import re
import threading
from collections.abc import Callable

import pytest

from monitoring_support import INCIDENT_PANELS, PANELS, Prometheus, expand, require
from testkit import ClusterTest, Failed, Node, wait_until
from worker_command_support import WorkerTest

HELD, SPARE, UNHELD, BROKEN = (f"203.0.113.{host}" for host in range(1, 5))
WRONG = "198.51.100.1"
NAMES = {"p1": "Shop", "p2": "Billing", "p3": "Reports"}


class Echo(http.server.BaseHTTPRequestHandler):
    """Reports `seen` as the client's address, or fails if that is empty."""

    seen = ""

    def do_GET(self) -> None:
        body = Echo.seen.encode()
        self.send_response(200 if body else 503)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.mark.nightly("long-operations")
class Incidents(WorkerTest):
    """The rules have no `for` here, so each alert fires as soon as its condition holds."""

    keeps_delays = False
    timeout_s = 60

    @classmethod
    def launch(cls, owner: ClusterTest) -> list[Node]:
        require("prometheus")
        echo = owner.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Echo))
        threading.Thread(target=echo.serve_forever, daemon=True).start()
        owner.addCleanup(echo.shutdown)
        return owner.start_cluster(
            1,
            egress_provider="external",
            egress_addresses=HELD,
            egress_echo_url=f"http://127.0.0.1:{echo.server_port}/",
            egress_verify_interval_ms=500,
        )

    def create_project(self, project: str = "p", **quota: int) -> str:
        """Its name differs from its id."""
        self.operate("projects", id=project, name=NAMES.get(project, "Unused"))
        return self.operate(f"projects/{project}/tokens", role="owner")["token"]

    def operate(self, path: str, **body: object) -> dict:
        return self.ok(self.node.call("POST", f"/v1/{path}", body, timeout_s=60))

    def use_project(self, project: str, token: str | None = None) -> None:
        super().use_project("p1")

    def eventually(self, read: Callable[[], object], expected: object) -> None:
        with contextlib.suppress(Failed):
            wait_until(f"{expected}", self.timeout_s, lambda: read() == expected, 0.2)
            return
        self.assertEqual(read(), expected)

    def assert_firing(self, name: str, *summaries: str) -> None:
        def firing() -> list[str]:
            return sorted(
                alert["annotations"]["summary"].replace(self.node.ops, "NODE")
                for alert in self.prometheus.get("alerts")["alerts"]
                if (alert["labels"]["alertname"], alert["state"]) == (f"Bessemer{name}", "firing")
            )

        self.eventually(firing, sorted(summaries))

    def panel(self, title: str) -> dict[str, float]:
        """The values that the panel shows, by their legends."""
        (panel,) = (one for one in PANELS if one["title"] == title)
        self.seen_panels.add(title)
        shown = {}
        for target in panel["targets"]:
            legend = re.sub(r"\{(\{\w+\})\}", r"\1", target["legendFormat"])
            for labels, value in self.prometheus.samples(expand(target["expr"])):
                shown[legend.format_map(labels).replace(self.node.ops, "NODE")] = value
        return shown

    def assert_legends(self, title: str, *legends: str) -> None:
        self.eventually(lambda: sorted(self.panel(title)), sorted(legends))

    def test_each_incident_fires_its_alert_and_shows_in_its_panel(self) -> None:
        self.seen_panels: set[str] = set()
        self.prometheus = Prometheus(self.tmp, {"all": [self.node.ops]}, self.keeps_delays)
        self.addCleanup(self.prometheus.stop)
        self.break_addresses()
        worker = self.start("tasks", "--app=shop").ready()
        self.prometheus.wait_ready()
        # A rate sees only what happens after a counter's first sample.
        counter = 'bessemer_task_final_failures_total{code="look"}'
        self.eventually(lambda: self.prometheus.total(counter), 0)
        self.ended(self.submit("look", "an unexpected argument"))
        self.assertEqual(worker.stop(), 0)
        for _ in range(6):
            self.submit("look")

        self.check_failures()
        self.check_workers()
        self.check_addresses()
        self.check_verification()
        self.assertEqual(self.seen_panels, INCIDENT_PANELS)

    def break_addresses(self) -> None:
        Echo.seen = ""
        token = self.ok(self.node.call("GET", "/v1/pools/default/token"))["token"]
        (self.tmp / "token").write_text(token)
        # This runner cannot use its address, because no interface has it.
        self.spawn_runner(
            nodes=self.node.url,
            token_file=self.tmp / "token",
            dir=self.tmp / "runner",
            egress_addresses=BROKEN,
        )
        for project, addresses in {"p2": [HELD, SPARE], "p3": [UNHELD]}.items():
            self.create_project(project)
            self.operate("egress/assign", project=project, addresses=addresses)
        self.operate("egress/assign", set="partners", addresses=[BROKEN])

    def check_failures(self) -> None:
        self.assert_firing(
            "FinalFailures",
            "Tasks of look of project Shop in cluster all failed in the last hour, and have no "
            "retries left.",
        )
        self.assert_legends("Final failures", "Shop/look")

    def check_workers(self) -> None:
        summary = "No worker takes the tasks of pool default of project Shop in cluster all."
        self.assert_firing("NoWorkers", summary)
        slots = {"Shop/default slots": 0, "Shop/default demand": 6}
        self.eventually(lambda: self.panel("Workers"), slots)
        self.start("tasks", "--app=shop").ready()
        self.assert_firing("NoWorkers")

    def check_addresses(self) -> None:
        self.assert_firing(
            "EgressUnavailable",
            *(
                f"No egress address of {owner} in cluster all is usable, so its tasks and pushes "
                "wait."
                for owner in ("project Reports", "set partners")
            ),
        )
        summary = f"Egress address {SPARE} of project Billing in cluster all has no working holder."
        self.assert_firing("EgressAddressDown", summary)
        counts = {"ready": 1, "claiming": 0, "unheld": 2, "failed": 1, "mismatch": 0}
        self.eventually(lambda: self.panel("Egress addresses by state"), counts)
        self.assert_legends(
            "Unusable egress addresses",
            f"Billing: {SPARE} unheld",
            f"Reports: {UNHELD} unheld",
            f"set partners: {BROKEN} failed",
        )

    def check_verification(self) -> None:
        title = "Age of the last egress verification"
        unverified = f"NODE of cluster all cannot verify egress address {HELD}."
        self.assert_firing("EgressUnverified", unverified)
        self.assert_legends(title, f"{HELD} on NODE: never verified")
        Echo.seen = HELD
        self.assert_legends(title, f"{HELD} on NODE")
        Echo.seen = WRONG
        summary = f"Connections from NODE of cluster all do not leave from egress address {HELD}."
        self.assert_firing("EgressMismatch", summary)
        self.assert_firing("EgressUnverified")


@pytest.mark.nightly("long-python")
class IncidentsWithDelays(Incidents):
    """The rules are as they are shipped, so this takes 13 minutes."""

    keeps_delays = True
    timeout_s = 720
