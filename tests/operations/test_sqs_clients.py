"""The AWS CLI and Celery, unmodified, against real nodes."""

import contextlib
import http.client
import http.server
import importlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
from unittest import mock

import pytest

import botocore.exceptions
import sqs_support
from testkit import ClusterTest, Failed, dev_cluster, die_with_parent, own_environment, wait_until

TEXT = 'héllo <a href="x">&amp;</a>\r\n\t😀'


@pytest.mark.seconds(20)
class AwsCliTest(ClusterTest):
    def aws(self, *arguments, status=0, **variables):
        # For SQS, version 1 of the CLI ignores AWS_ENDPOINT_URL and would contact AWS.
        options = ("--endpoint-url", self.variables["AWS_ENDPOINT_URL"], "--output", "json")
        done = subprocess.run(
            [sys.executable, "-m", "awscli", *options, "sqs", *arguments],
            env={**own_environment(), "PYTHONUTF8": "1", **self.variables, **variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=120,
        )
        self.assertEqual(done.returncode, status, done.stderr)
        return json.loads(done.stdout or "{}") if status == 0 else done.stderr

    def test_the_key_of_a_development_cluster_works_over_tls_and_after_a_restart(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        dev = dev_cluster(directory, nodes=1, tls=True)
        self.addCleanup(dev.stop)
        sqs = dev.start().info["sqs"]
        self.assertEqual(list(sqs), ["endpoint", "access_key_id", "secret_access_key"])
        self.assertEqual(sqs["endpoint"], dev.urls[0])
        key = sqs_support.Key(sqs["access_key_id"], sqs["secret_access_key"])
        self.variables = sqs_support.environment(sqs["endpoint"], key)
        self.variables["AWS_CA_BUNDLE"] = dev.info["ca_file"]

        url = self.aws("create-queue", "--queue-name", "cli")["QueueUrl"]
        self.assertRegex(url, rf"^{sqs['endpoint']}/\d{{12}}/cli$")
        queue = ("--queue-url", url)
        attributes = {"size": {"DataType": "Number", "StringValue": "7"}}
        message = ("--message-body", TEXT, "--message-attributes", json.dumps(attributes))
        sent = self.aws("send-message", *queue, *message)

        dev.stop()
        self.assertEqual(dev.start().info["sqs"], sqs)
        (got,) = self.aws("receive-message", *queue, "--message-attribute-names", "All")["Messages"]
        self.assertEqual((got["MessageId"], got["Body"]), (sent["MessageId"], TEXT))
        self.assertEqual(got["MessageAttributes"], attributes)
        self.aws("delete-message", *queue, "--receipt-handle", got["ReceiptHandle"])
        self.assertEqual(dev.ask(0, "GET", "/cli").body["queue"]["size"], 0)
        refused = self.aws("list-queues", status=255, AWS_SECRET_ACCESS_KEY="wrong")
        self.assertIn("(SignatureDoesNotMatch)", refused)


class Balancer(http.server.BaseHTTPRequestHandler):
    """An HTTP load balancer that sends a request to the first of `server.nodes` that responds.

    It repeats a request whose connection broke, because kombu 5.7.0 never polls again after one.
    Error responses are passed on.
    """

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        for node in self.server.nodes:
            try:
                reply = sqs_support.send("POST", node.url + self.path, body, dict(self.headers))
            except (OSError, http.client.HTTPException):
                continue
            with contextlib.suppress(OSError):
                self.send_response_only(reply.status)
                for name, value in reply.headers.items():
                    self.send_header(name, value)
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(reply.body)
            return


@pytest.mark.slow
class CeleryTest(ClusterTest):
    JOBS = 60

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

    def test_no_job_is_lost_when_the_leader_is_killed(self):
        sqs_support.start_nodes(self, 3)
        self.create_project("p")
        allow = [f"{action}:celery" for action in ("post", "consume", "read", "manage")]
        key, leader = sqs_support.create_key(self.nodes[0], "p", allow=allow), self.leader()
        survivors = [node for node in self.nodes if node is not leader]
        # The clients are connected to the node that dies.
        balancer = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Balancer))
        balancer.nodes, address = [leader, *survivors], f"127.0.0.1:{balancer.server_port}"
        threading.Thread(target=balancer.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(balancer.shutdown)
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
