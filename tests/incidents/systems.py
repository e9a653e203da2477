"""The two systems under test: their servers, their load balancers and their two worker machines."""

import contextlib
import importlib
import json
import os
import pathlib
import shutil
import signal
import socket
import sys
import tempfile
import threading
import time

import testkit
from testkit.processes import family, signal_all

APPS = pathlib.Path(__file__).with_name("apps")
# The manual's example, without the options that close the sessions of a failed node. Not every
# load balancer has those.
HAPROXY = """
defaults
    mode tcp
    timeout connect 2s
    timeout client 60s
    timeout server 60s
listen servers
    bind 127.0.0.1:{port}
    balance leastconn
"""
CHECKS = "    option httpchk GET /readyz\n    default-server check inter 1s fall 2 rise 2\n"


def is_listening(port):
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


class System:
    """Machine 0 is the victim of an incident, and has a load balancer of its own."""

    kinds = sdk_kinds = ()

    def __init__(self, directory, stack):
        self.directory, self.stack = directory, stack
        self.machines, self.logs = {}, 0
        self.work = shutil.copytree(APPS, directory / "app")
        sys.path.insert(0, str(self.work))
        os.environ["INCIDENT_LEDGER"] = str(directory / "ledger")
        # Each machine has its own /tmp, in which a worker finds its killed predecessor.
        self.temporary = [stack.enter_context(tempfile.TemporaryDirectory()) for _ in range(2)]

    def spawn(self, name, *command, env=None):
        self.logs += 1
        log = self.directory / f"{self.logs}-{name}.log"
        process = testkit.spawn("env", "-C", self.work, *command, log=log, env=env)
        self.stack.callback(self.kill, [process])
        process.log = log
        return process

    @staticmethod
    def kill(processes):
        living = [process for process in processes if process.poll() is None]
        signal_all(family(*living), signal.SIGKILL)
        for process in living:
            process.wait()

    def balance(self, addresses, checks=""):
        """Starts a load balancer for each machine."""
        self.ports, self.balancers = [], []
        for number in range(2):
            port, config = testkit.free_ports(1), self.directory / f"haproxy-{number}.cfg"
            servers = (f"    server s{index} {one}\n" for index, one in enumerate(addresses))
            config.write_text(HAPROXY.format(port=port) + checks + "".join(servers))
            self.balancers.append(self.spawn("haproxy", "haproxy", "-db", "-f", config))
            testkit.wait_until("HAProxy listens", 30, lambda port=port: is_listening(port))
            self.ports.append(port)

    def start_machine(self, number, prefix=""):
        env = {"INCIDENT_PREFIX": prefix, "TMPDIR": self.temporary[number]}
        workers = self.machines[number] = self.workers(number, env)

        def is_ready(worker):
            if worker.poll() is not None:
                raise testkit.Failed(f"A worker has exited: {worker.log.read_text()}")
            return b" ready" in worker.log.read_bytes()

        testkit.wait_until("the workers are ready", 120, lambda: all(map(is_ready, workers)), 0.2)

    def stop_machine(self, number):
        for worker in self.machines[number]:
            worker.terminate()
        for worker in self.machines[number]:
            worker.wait(testkit.under_load(120))

    def submit(self, kind, job, seconds, has_child):
        importlib.import_module("celery_jobs").app.send_task(kind, [job, seconds])


class Bessemer(System):
    """Three nodes. Each machine has a Celery worker, a Python worker and a Node worker."""

    sdk_kinds = ("python", "node")
    kinds = ("celery", "acks_late", *sdk_kinds)

    def start(self):
        self.cluster = testkit.ConfiguredCluster(testkit.binary(), self.directory / "cluster")
        self.stack.enter_context(self.cluster)
        self.nodes = self.cluster.nodes
        self.balance([node.http for node in self.nodes], CHECKS)
        self.cluster.api("POST", "/v1/projects", {"id": "shop", "name": "shop"})
        token = self.cluster.api("POST", "/v1/projects/shop/tokens", {"role": "owner"})["token"]
        url = f"http://127.0.0.1:{self.ports[1]}"
        self.variables = {"BESSEMER_URL": url, "BESSEMER_PROJECT": "shop", "BESSEMER_TOKEN": token}
        os.environ.update(self.variables)
        self.worker_token = json.loads(self.cli("token", "create", "--worker", "--json"))["token"]
        (self.work / "node_modules").mkdir()
        (self.work / "node_modules/bessemer").symlink_to(testkit.ROOT / "sdk/node")

    def cli(self, *arguments):
        return testkit.bessemer(*arguments, env=self.variables).stdout

    def workers(self, number, env):
        url = f"http://127.0.0.1:{self.ports[number]}"
        env = self.variables | env | {"BESSEMER_URL": url, "BESSEMER_TOKEN": self.worker_token}
        applications = {
            "celery": ["--celery", "celery_jobs:app", "-c", 5],
            "python": ["python_jobs", "-c", 3],
            "node": ["node_jobs.mjs", "-c", 3],
        }
        command = [testkit.binary(), "worker", "--app"]
        return [
            self.spawn(f"{name}-{number}", *command, name, *words, env=env)
            for name, words in applications.items()
        ]

    def submit(self, kind, job, seconds, has_child):
        if kind not in self.sdk_kinds:
            return super().submit(kind, job, seconds, has_child)
        function = importlib.import_module("bessemer").function(kind)
        return function.options(accept_unknown=True).submit(job, seconds, has_child)

    def followers(self):
        leader = self.cluster.wait_leader()
        return [node for node in self.nodes if node.id != leader]

    def stop_service(self):
        for node in self.followers():
            self.cluster.kill(node.id)

    def kill_leader(self):
        self.cluster.kill(self.cluster.wait_leader())

    def restore_service(self):
        self.cluster.start_nodes(1, 2, 3)

    def restart_servers(self):
        for node in self.nodes:
            node.stop()
            node.start()
            testkit.wait_until("the node serves", 60, node.serves)

    def retry_failed(self):
        for kind in self.sdk_kinds:
            self.cli("task", "retry", "--all", "--code", kind, "--yes")

    def count(self, kind, *states):
        """Only for pacing an incident, and for what a ledger cannot show: the end of a parent."""
        stats = self.cluster.api("GET", f"/v1/projects/shop/codes/{kind}/stats")
        return sum(stats[state] for state in states)


class Redis(System):
    """One Redis that syncs each write. Each machine has a Celery worker."""

    kinds = ("celery", "acks_late")

    def start(self):
        self.port = testkit.free_ports(1)
        self.restore_service()
        self.balance([f"127.0.0.1:{self.port}"])
        os.environ.update(self.variables(1))
        threading.Thread(target=self.supervise, daemon=True).start()

    def supervise(self):
        """Restarts a worker that has crashed, as systemd would. Celery's can after an outage."""
        while True:
            time.sleep(1)
            for number, (worker,) in list(self.machines.items()):
                if (worker.poll() or 0) > 0:
                    self.machines[number] = self.workers(number, {})

    def variables(self, number):
        url = f"redis://127.0.0.1:{self.ports[number]}"
        return {"BESSEMER_CELERY_DISABLED": "1", "INCIDENT_REDIS": url}

    def workers(self, number, env):
        command = [sys.executable, "-m", "celery", "-A", "celery_jobs:app", "worker", "-l", "info"]
        options = ["-c", 5, "-n", f"w{self.logs}@%h"]
        env = env | self.variables(number)
        return [self.spawn(f"celery-{number}", *command, *options, env=env)]

    def followers(self):
        return []

    def stop_service(self):
        self.kill([self.server])

    def kill_leader(self):
        """Its supervisor restarts it at once."""
        self.stop_service()
        self.restore_service()

    def restore_service(self):
        if not is_listening(self.port):
            where = ["--bind", "127.0.0.1", "--port", self.port, "--dir", self.directory]
            durable = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
            self.server = self.spawn("redis", "redis-server", *where, *durable)
            testkit.wait_until("Redis listens", 30, lambda: is_listening(self.port))

    def restart_servers(self):
        self.server.terminate()
        self.server.wait()
        self.restore_service()
