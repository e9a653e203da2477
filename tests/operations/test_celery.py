"""Celery on SQS, unmodified, behind nginx with the configuration of the manual."""

import contextlib
import importlib
import os
import shutil
import signal
import subprocess
import sys
from unittest import mock

import pytest

import botocore.exceptions
import sqs_support
from testkit import ClusterTest, Failed, die_with_parent, nginx, own_environment, wait_until


@pytest.mark.slow
class CeleryTest(ClusterTest):
    JOBS = 60

    def setUp(self) -> None:
        if not shutil.which("nginx"):
            self.skipTest("nginx is not installed")

    def start_balancer(self) -> str:
        addresses = {f"10.0.0.{node.id}:8080": node.http for node in self.nodes}
        proxy = nginx.from_manual("cluster/load-balancers.md", self.directory, addresses, number=2)
        return self.enterContext(proxy)

    def failed_polls(self) -> int:
        lines = (self.directory / "access.log").read_text().splitlines()
        return sum("ReceiveMessage" in line and line.endswith(" 502") for line in lines)

    def start_worker(self):
        log = self.enterContext(open(self.directory / "worker.log", "wb"))
        command = ["-m", "celery", "--app", "celery_jobs", "worker", "--concurrency", "2"]
        worker = subprocess.Popen(
            [sys.executable, *command, "--loglevel", "INFO"],
            cwd=os.path.dirname(os.path.abspath(__file__)),
            env={**own_environment(), "C_FORCE_ROOT": "1", "PYTHONDONTWRITEBYTECODE": "1"},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            preexec_fn=die_with_parent,
        )
        self.addCleanup(worker.wait, 60)
        self.addCleanup(os.killpg, worker.pid, signal.SIGKILL)

    def wait_files(self, name, numbers):
        def missing():
            return [n for n in numbers if not (self.directory / f"{name}-{n}").exists()]

        with contextlib.suppress(Failed):
            wait_until(f"jobs are {name}", 60, lambda: not missing())
        self.assertEqual(missing(), [], (self.directory / "worker.log").read_text()[-4000:])

    def test_a_worker_survives_the_leader_and_then_all_nodes_and_loses_no_job(self):
        sqs_support.start_nodes(self, 3)
        self.create_project("p")
        allow = [f"{action}:celery" for action in ("post", "consume", "read", "manage")]
        key, leader = sqs_support.create_key(self.nodes[0], "p", allow=allow), self.leader()
        survivors = [node for node in self.nodes if node is not leader]
        address = self.start_balancer()
        variables = sqs_support.environment(f"http://{address}", key)
        variables["JOBS_BROKER_URL"] = f"sqs://{key.id}:{key.secret}@{address}"
        variables["JOBS_DIRECTORY"] = str(self.directory)
        self.enterContext(mock.patch.dict(os.environ, variables))
        jobs = importlib.import_module("celery_jobs")
        self.addCleanup(jobs.app.close)

        def submit(number):
            def accepted():
                # The SDK's own retries can end before the election does.
                with contextlib.suppress(botocore.exceptions.ClientError, OSError):
                    return jobs.record.delay(number)

            wait_until(f"job {number} is accepted", 60, accepted)

        self.start_worker()
        for number in range(self.JOBS // 2):
            submit(number)
        # Now some jobs are done, some run, some are prefetched, and the others are in the queue.
        wait_until("a job is held", 120, lambda: (self.directory / "started-10").exists())
        leader.kill()
        (self.directory / "go").touch()
        for number in range(self.JOBS // 2, self.JOBS):
            submit(number)
        self.wait_files("done", range(self.JOBS))

        def is_empty():
            response = survivors[0].call("GET", "/3/projects/p/queues/celery")
            return response.status == 200 and response.body["queue"]["size"] == 0

        wait_until("every job is deleted", 120, is_empty)
        self.assertIn(self.leader(), survivors)

        # The worker may have had no poll at the leader. Now one fails for certain.
        before = self.failed_polls()
        for node in survivors:
            node.kill()
        wait_until("a poll fails", 60, lambda: self.failed_polls() > before)
        for node in self.nodes:
            node.start()
        self.wait_ready()
        submit(self.JOBS)
        self.wait_files("done", [self.JOBS])
