"""Nodes and runners export every released metric, with its type and labels."""

import contextlib
import re
import sys
import urllib.request
from collections.abc import Iterator

from released_support import APP, IS_FREEZING, PYTHON_SDK, assert_compatible, released
from testkit import (
    ROOT,
    ClusterTest,
    Failed,
    bessemer,
    binary,
    dev_cluster,
    free_ports,
    request,
    spawn,
    temporary_directory,
    wait_until,
)

# The values of these labels depend on the cluster or on timing.
OPEN_LABELS = {
    "code",
    "group",
    "le",
    "limit",
    "peer",
    "pool",
    "project",
    "project_name",
    "queue",
    "status",
    "verb",
    "version",
}


def scrape(url: str) -> Iterator[tuple[str, str]]:
    """Pairs of a metric's name and one of its properties: its type, or a label."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url, timeout=10) as response:
        text = response.read().decode()
    yield from re.findall(r"^# TYPE (\w+) (\w+)", text, re.M)
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.M):
        for label, value in re.findall(r'(\w+)="([^"]*)"', labels):
            yield name, f"{label}={'*' if label in OPEN_LABELS else value}"


class ReleasedMetrics(ClusterTest):
    def start(self) -> list[str]:
        """Starts nodes with the optional exporters, and a runner. Returns their metrics URLs."""
        self.directory = self.enterContext(temporary_directory())
        (backups := self.directory / "backups").mkdir()
        (token := self.directory / "runner.token").write_text("released-metrics-runner-token\n")
        port = free_ports(2)
        self.cluster = dev_cluster(self.directory / "cluster", restart=False, tls=True)
        self.cluster.extra_environment = {
            "BESSEMER_GROUPS": "2",
            "BESSEMER_BACKUP_TARGET": str(backups),
            "BESSEMER_OTLP_ENDPOINT": f"http://127.0.0.1:{port + 1}",
            "BESSEMER_RUNNER_TOKENS_FILE": str(token),
        }
        self.enterContext(self.cluster)
        self.spawn_runner(
            nodes=self.cluster.urls[0],
            ca_file=self.cluster.info["ca_file"],
            token_file=token,
            data_dir=self.directory / "runner",
            ops_listen=f"127.0.0.1:{port}",
        )
        nodes = [node["metrics"] for node in self.cluster.info["nodes"]]
        return [*nodes, f"http://127.0.0.1:{port}/metrics"]

    def create_series(self) -> None:
        env = {"BESSEMER_DIR": str(self.cluster.directory)}
        (handler := self.directory / "batched.py").write_text("def handle(event, context): pass\n")
        for command in [
            "pool set default --start-within-ms 60000",
            "queue create events --subscriber copy=ironmq:///copies",
            "queue post events message",
            "limit set shared --max-concurrency 1",
            "code upload job --command true --limit shared",
            "task submit job --wait",
            f"code upload batched {handler} --handler batched.handle --batch 2",
        ]:
            bessemer(*command.split(), env=env)
        request(self.cluster.urls[0], "GET", "/2/projects", self.cluster.info["token"])
        # A worker's pools have series of their own.
        log, env["PYTHONPATH"] = self.directory / "worker.log", f"{PYTHON_SDK.parent}:{APP}"
        command = "worker", "attempts", "--processes=1", f"--python={sys.executable}"
        worker = spawn(binary(), *command, log=log, env=env | {"PYTHONDONTWRITEBYTECODE": "1"})
        self.addCleanup(worker.wait, 60)
        self.addCleanup(worker.terminate)
        wait_until("the worker is ready", 120, lambda: " is ready" in log.read_text())

    def test_released_metrics_are_exported(self) -> None:
        expected = released("metrics.txt")
        urls, found = self.start(), set()
        self.create_series()

        def is_complete() -> bool:
            for url in urls:
                # The runner may not listen yet.
                with contextlib.suppress(OSError):
                    found.update(scrape(url))
            return expected <= found and not IS_FREEZING

        with contextlib.suppress(Failed):
            wait_until("all metrics", 30, is_complete, 0.5)
        self.assertGreater(len(expected), 200)
        assert_compatible("metrics.txt", found)

    def test_the_metrics_that_need_containers_or_egress_addresses_are_registered(self) -> None:
        # The page is generated from the source.
        reference = (ROOT / "docs/reference/metrics.md").read_text()
        of_workers = "address", "blocked", "connections", "denied", "tunnels_ended"
        names = [f"worker_egress_{name}" for name in of_workers]
        for name in "containers_stuck", "egress_assignment_state", *names:
            self.assertIn(f"`bessemer_{name}`", reference)
