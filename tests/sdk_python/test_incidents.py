"""A short case of each incident that must not cost a job. tests/incidents has the long forms."""

import json
import os
import signal
import subprocess
import sys
import time

import pytest

from testkit import ROOT, until_applied, wait_until
from testkit.balancer import Balancer
from testkit.processes import family, signal_all
from worker_command_support import WorkerTest

# The lease of 10 s, its margin of 2 s, and the period of the leader's check.
EXPIRY_S = 13
HOLD = """
import os, time

def hold(name):
    with open("ledger", "a") as file:
        print("start", name, file=file, flush=True)
        while not os.path.exists("go"):
            time.sleep(0.05)
        print("end", name, file=file)
"""
CELERY = f"""{HOLD}
import bessemer.celery, celery

app = celery.Celery("shop")
bessemer.celery.install(app)
job = app.task(name="job")(hold)
"""
PYTHON = f"""{HOLD}
import signal, bessemer

@bessemer.task
def plain(name):
    hold(name)

@bessemer.task(disconnect_grace=0)
def hasty(name):
    hold(name)

@bessemer.task(at_most_once=True)
def once(name):
    hold(name)

@bessemer.task
def patient(name):
    bessemer.step("hold", hold, name)
    return "saved"

@bessemer.task(timeout=1)
def slow():
    signal.signal(signal.SIGTERM, lambda *_: print("cleaning up") or os._exit(0))
    time.sleep(600)

@bessemer.task
def ship():
    assert os.path.exists("fixed")
    hold("ship")

@bessemer.task
def fulfil():
    bessemer.step("charge", hold, "charge")
    bessemer.wait_tasks("ship", [ship.call()])
"""
NODE = """
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { task } from "bessemer";

const record = (line) => appendFileSync("ledger", `${line}\\n`);
if (!process.env.BESSEMER_DESCRIBING) {
  setInterval(() => {}, 1000);
  process.once("SIGTERM", async () => {
    await setTimeout(10);
    record("flushed");
    process.exit(0);
  });
}
export const plain = task("plain", async (name) => {
  record(`start ${name}`);
  while (!existsSync("go")) await setTimeout(50);
  record(`end ${name}`);
});
export const slow = task("slow", { timeoutMs: 1000 }, () => setTimeout(600_000));
"""


class IncidentTest(WorkerTest):
    def setUp(self):
        super().setUp()
        path = f"{os.path.dirname(sys.executable)}:{self.environment['PATH']}"
        self.environment["PATH"] = path
        (self.work / "tasks.py").write_text(PYTHON)
        (self.work / "shop.py").write_text(CELERY)
        (self.work / "ledger").touch()

    def call(self, method, path, body=None):
        return until_applied(lambda: self.node.call(method, path, body, self.token, timeout_s=60))

    def python(self, program, **options):
        return self.execute(sys.executable, "-c", program, **options)

    def use_node(self):
        super().use_node()
        (self.work / "tasks.mjs").write_text(NODE)

    def ledger(self):
        return (self.work / "ledger").read_text().splitlines()

    def records(self, *lines):
        wait_until(f"the ledger has {lines}", 60, lambda: set(lines) <= set(self.ledger()))

    def release(self):
        (self.work / "go").touch()

    def assert_ran_once(self, *names):
        expected = [f"{event} {name}" for name in names for event in ("start", "end")]
        self.records(*expected)
        self.assertCountEqual(self.ledger(), expected)


class Stops(IncidentTest):
    def test_a_python_task_finishes_after_sigterm_to_every_process(self):
        worker = self.start("tasks").ready()
        late = self.ended(self.submit("slow"))
        self.assertEqual(late["state"], "timed_out")
        self.assertIn("cleaning up", self.output("task", "logs", late["id"]))
        task = self.submit("plain", "a")
        self.records("start a")
        # A wrapper forwards a second copy to the worker, when its input is closed.
        wrapper = ["sh", "-c", f"echo; read -r line; kill {worker.process.pid}"]
        with subprocess.Popen(wrapper, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as forwarder:
            forwarder.stdout.readline()
            signal_all(family(worker.process), signal.SIGTERM)
        worker.prints("waiting for running tasks")
        self.release()
        self.assertEqual((self.ended(task)["state"], worker.process.wait(60)), ("complete", 0))
        self.assert_ran_once("a")

    @pytest.mark.nightly("long-sdks")
    def test_the_sigterm_listeners_of_node_run_after_the_task_and_at_a_timeout(self):
        self.use_node()
        worker = self.start("tasks.mjs").ready()
        self.assertEqual(self.ended(self.submit("slow"))["state"], "timed_out")
        task = self.submit("plain", "a")
        self.records("start a")
        signal_all(family(worker.process), signal.SIGTERM)
        worker.prints("waiting for running tasks")
        self.release()
        self.assertEqual((self.ended(task)["state"], worker.process.wait(60)), ("complete", 0))
        self.assertEqual(self.ledger(), ["flushed", "start a", "end a", "flushed"])

    @pytest.mark.nightly("long-sdks")
    def test_a_command_that_dies_of_its_runners_sigterm_runs_again(self):
        token = self.work / "token"
        token.touch(0o600)
        token.write_text(self.cli("pool", "token", "far", status=0).stdout)
        flags = {"nodes": self.node.url, "token_file": token, "pools": "far"}
        runner = self.spawn_runner(**flags, dir=self.work / "runner", drain_on_stop_ms=60_000)
        self.put_code("nap", "echo started; exec sleep 600", pool="far")
        task = self.submit("nap")
        wait_until("it runs", 60, lambda: "started" in self.run_cli("task", "logs", task).stdout)
        signal_all(family(runner), signal.SIGTERM)
        self.assertEqual(runner.wait(60), 0)
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/tasks/{task}"))["state"], "waiting")


class Deploys(IncidentTest):
    def test_a_retry_of_the_parent_uses_the_fixed_child_and_charges_once(self):
        self.start("tasks").ready()
        self.release()
        parent = self.submit("fulfil")
        self.assertEqual(self.ended(parent)["state"], "error")
        (self.work / "fixed").touch()
        retry = self.ok(self.call("POST", f"{self.v1}/tasks/{parent}/retry", {}))
        self.assertEqual(self.ended(retry["id"])["state"], "complete")
        self.assert_ran_once("charge", "ship")

    @pytest.mark.nightly("long-sdks")
    def test_a_celery_task_waits_for_the_worker_that_registers_it(self):
        self.python("import shop; shop.job.delay('a')")
        (item,) = self.ok(self.call("GET", f"{self.v1}/attention"))["items"]
        self.assertEqual((item["kind"], item["subject"], item["count"]), ("no_worker", "job", 1))
        self.release()
        self.start("--celery", "shop:app")
        self.assert_ran_once("a")

    @pytest.mark.nightly("long-sdks")
    def test_a_submit_by_name_accepts_an_unknown_function_only_if_it_is_told_to(self):
        plain = "bessemer.function('plain').options(idempotency_key='k')"
        submit = f"import bessemer; {plain}.submit('python')"
        self.assertIn("accept_unknown", self.python(submit, status=1).stderr)
        self.python(submit, env={"BESSEMER_ACCEPT_UNKNOWN": "1"})
        program = f"""const {{ configure, remote }} = require({json.dumps(f"{ROOT}/sdk/node")});
            remote("plain").options({{ acceptUnknown: true }}).submit("option");
            configure({{ acceptUnknown: true }});
            remote("plain").submit("client");"""
        self.execute("node", "-e", program)
        task = self.output("task", "submit", "plain", '{"args": ["cli"]}', "--accept-unknown")
        self.assertIn("No worker has the function", self.output("task", "explain", task.strip()))
        scoped = self.create_token("--allow", "invoke:other")["token"]
        denied = self.run_cli("task", "submit", "plain", "--accept-unknown", token=scoped)
        self.assertIn("invoke:plain", denied.stderr)
        self.release()
        self.start("tasks")
        self.assert_ran_once("python", "option", "client", "cli")


@pytest.mark.slow
class FrozenWorker(IncidentTest):
    def test_celery_tasks_that_it_never_started_run_elsewhere(self):
        self.release()
        frozen = self.start("--celery", "shop:app", "--processes", "2").ready()
        # On a busy machine, importing Celery can outlast the frozen worker's lease.
        self.bessemer("code", "pause", "job")
        self.python("import shop; [shop.job.delay(name) for name in 'abc']")
        signal_all(family(frozen.process), signal.SIGSTOP)
        self.addCleanup(signal_all, family(frozen.process), signal.SIGKILL)
        self.ok(self.call("POST", f"{self.v1}/codes/job/resume", {}))
        self.start("--celery", "shop:app")
        self.assert_ran_once("a", "b", "c")
        tasks = self.ok(self.call("GET", f"{self.v1}/tasks?code=job"))["tasks"]
        found = [self.ended(task["id"]) for task in tasks]
        self.assertIn(2, [len(task["attempts"]) for task in found])


@pytest.mark.slow
class Outage(IncidentTest):
    def test_jobs_finish_once_unless_their_grace_is_turned_off(self):
        program = NODE.replace('"plain"', '"node"').replace('"slow"', '"unused"')
        (self.work / "jobs.mjs").write_text(program)
        (self.work / "node_modules").mkdir()
        (self.work / "node_modules/bessemer").symlink_to(ROOT / "sdk/node")
        workers = [
            self.start("tasks", "--processes", "3"),
            self.start("--celery", "shop:app", "--app", "celery"),
            self.start("jobs.mjs", "--threads", "2", "--app", "node"),
        ]
        for worker in workers:
            worker.ready()
        self.put_code("command", f"until [ -e {self.work}/done ]; do sleep 0.1; done")
        celery_id = self.python("import shop; print(shop.job.delay('celery').id)").stdout.strip()
        names = "patient", "once", "hasty", "node", "command"
        tasks = {name: self.submit(name, name) for name in names}
        path = f"{self.v1}/tasks?state=running"
        wait_until("all run", 60, lambda: len(self.ok(self.call("GET", path))["tasks"]) == 6)
        # A renewal follows the recorded starts.
        renewed = self.node.metric("bessemer_applied_index") + 8
        wait_until("renewals", 60, lambda: self.node.metric("bessemer_applied_index") >= renewed)
        self.node.kill()
        workers[0].prints("task stopped because the runner's lease expired")
        time.sleep(EXPIRY_S - 10)
        self.release()
        self.records("end celery", "end patient", "end once", "end node")
        self.node.start()
        self.wait_ready()
        (self.work / "done").touch()
        self.python(f"import shop; shop.app.AsyncResult({celery_id!r}).get(timeout=120)")
        ends = {name: self.ended(task) for name, task in tasks.items()}
        self.assertEqual({one["state"] for one in ends.values()}, {"complete"})
        self.assertEqual([name for name in names if len(ends[name]["attempts"]) > 1], ["hasty"])
        self.assertEqual(self.result(tasks["patient"]), "saved")


@pytest.mark.slow
class SilentNode(IncidentTest):
    def balancer(self):
        balancer = Balancer(self.node.http)
        self.addCleanup(balancer.close)
        return balancer

    def test_a_worker_and_both_sdks_reconnect_through_one_url(self):
        balancer = self.balancer()
        worker = self.start("tasks", BESSEMER_URL=balancer.url).ready()
        task = self.submit("plain", "a")
        self.records("start a")
        balancer.silence(new_connections=1)
        silent_at = time.monotonic()
        programs = [
            [sys.executable, "-c", "import tasks; tasks.plain.submit('python')"],
            ["node", "-e", f"require('{ROOT}/sdk/node').remote('plain').submit('node')"],
        ]
        for program in programs:
            other = self.balancer()
            other.silence(new_connections=1)
            self.execute(*program, env={"BESSEMER_URL": other.url})
        time.sleep(max(0, silent_at + EXPIRY_S - time.monotonic()))
        self.release()
        self.assertEqual(len(self.ended(task)["attempts"]), 1, worker.output())
        self.assert_ran_once("a", "python", "node")


@pytest.mark.nightly("long-sdks")
class StopDuringAnOutage(IncidentTest):
    def test_the_worker_names_a_result_that_it_could_not_deliver_and_stays_listed(self):
        worker = self.start("--celery", "shop:app", "--drain-secs", "1").ready()
        self.python("import shop; shop.job.delay('a')")
        self.records("start a")
        self.node.kill()
        self.release()
        worker.prints(" complete in ")
        self.assertEqual(worker.stop(), 0)
        self.assertIn("the cluster has not confirmed its result", worker.output())
        self.node.start()
        self.wait_ready()
        wait_until("it is lost", 60, lambda: "lost" in self.output("runner", "list", "--workers"))
        (task,) = self.ok(self.call("GET", f"{self.v1}/tasks?code=job"))["tasks"]
        self.assertIn("waits up to 10 minutes", self.output("task", "explain", task["id"]))
