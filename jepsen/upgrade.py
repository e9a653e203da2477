"""Rolls three nodes from the last release to this checkout, back, and forward again under load.

The operator follows docs/operate/upgrades.md, except that some nodes are killed instead of drained
and stopped. With root, both programs run tasks as `nobody`.

Clients use queues, transactions, tasks, gRPC streams, SQS FIFO queues, priorities, push queues,
chains, warm handlers, task limits, groups, durable steps, concurrent instances and graces all the
time, and `check.py` checks their history. Their CLI and runners stay on the release. One further
runner follows the nodes. A `bessemer worker` of the release, whose jobs use streams, batches, costs
and `supersede`, is replaced after `cluster upgrade`. An application that the release deployed runs
on the nodes.

At every stage, all nodes must have the same hash chain. `cluster upgrade` must be refused while a
member runs the release, and succeed at the end. After that the release must refuse a data directory
and leave it usable. Finally, the release restores the backups that this checkout took before
`cluster upgrade`, and this checkout restores one that the release took. Every cluster must still
run the application. This checkout must also accept its next version, and roll that version back.

Exit status: 0 valid, 1 violation, 2 the harness itself failed, 4 a check proved nothing.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Collection, Iterator
from typing import Any

import check
import clients
import harness
import history as histories
import testkit as clusters
import workloads
from upgrade_steps import MixedCluster, Operator, Violation, operate, runner_name, shared_directory
from workloads.application import ReleasedApplication
from workloads.released import Probe, ReleasedRunner, Runner, UpgradedRunner
from workloads.released_worker import ReleasedWorker

WORKLOADS = ("ordering-keys", "transfers", "tasks", "streams", "fifo", "priorities", "push")
WORKLOADS += ("flow", "handlers", "steps", "concurrent", "graces")
# The tasks of these workloads run on the nodes, and write to the workload's directory.
SHARING_FILES = ("tasks", "flow", "handlers")


class Rollout:
    """The order of the operator's steps, and what must hold between them."""

    def __init__(
        self,
        run: clients.Run,
        options: argparse.Namespace,
        application: ReleasedApplication,
        worker: ReleasedWorker,
        runner: Runner,
        probe: Probe,
    ) -> None:
        self.application, self.worker, self.runner, self.probe = application, worker, runner, probe
        self.run, self.cluster, self.options = run, run.cluster, options
        self.released, self.current = options.released, options.binary
        self.operator = Operator(self.cluster, self.current, probe)
        self.keyed = []  # idempotency key and response of one post per stage
        self.keyed_by_backup = {}
        self.released_version = self.supported_version()
        self.began = time.monotonic()

    def perform(self) -> None:
        self.stage("all nodes on the release")
        self.back_up(self.released, "released.backup")
        for service in *self.cluster.nodes, self.runner:
            self.operator.check_config(service)
        self.back_up(self.current, "before-upgrade.backup")
        self.roll("forward", self.current, killed=())
        # After a kill, each binary replays the log that the other one wrote.
        self.roll("back", self.released, killed=(1, 3))
        self.roll("forward again", self.current, killed=(1, 2, 3))
        self.back_up(self.released, "released-cli.backup")
        self.back_up(self.current, "new-nodes.backup")
        self.upgrade()
        self.back_up(self.released, "refused.backup", status=1)
        self.back_up(self.current, "upgraded.backup")
        self.stage("after cluster upgrade")
        self.worker.wait_for_job()
        for node, how in zip(self.cluster.nodes, (signal.SIGTERM, signal.SIGKILL), strict=False):
            self.expect_release_refuses(node, how)
        self.stage("after the release refused two data directories")
        self.worker.finish_old_work()
        self.worker.upgrade(self.current)
        self.stage("after the upgrade of the worker")

    def roll(self, name: str, binary: str, killed: Collection[int]) -> None:
        """Replaces the program of each node and then of the runner. `killed` has node ids."""
        for node in self.cluster.nodes:
            if node.id in killed:
                self.stop(node, signal.SIGKILL)
            else:
                self.operator.drain(node)
                self.cluster.make_leader(node)
                self.stop(node, signal.SIGTERM)
            if node is self.cluster.nodes[-1] and binary == self.current:
                self.expect_upgrade_refused()
            self.operator.start(node, binary)
            if node.id not in killed:
                self.operator.undrain(node)
            self.operator.expect_task_user(node)
            self.stage(f"{name}: node {node.id} follows")
            self.cluster.make_leader(node)
            self.stage(f"{name}: node {node.id} leads")
            self.application.wait_for_order()
            self.worker.wait_for_job()
            if any(one.program != node.program for one in self.cluster.nodes):
                self.expect_upgrade_refused()
            self.expect_version(self.released_version)
        self.operator.drain(self.runner)
        self.stop(self.runner, signal.SIGTERM)
        self.operator.start(self.runner, binary)
        self.operator.undrain(self.runner)
        self.operator.expect_task_user(self.runner)

    def stop(self, service: clusters.Node, how: signal.Signals) -> None:
        began = time.monotonic()
        status = service.stop(how)
        if status != (0 if how == signal.SIGTERM else -how):
            raise Violation(f"{runner_name(service)} exited with {status}: {service.log()[-2000:]}")
        if service is not self.runner:
            self.run.recorder.add(
                op="kill", kind=how.name, nodes=[service.id], t_inv=began, t_ok=time.monotonic()
            )

    def stage(self, name):
        """Lets the clients work, and retries a keyed post of each earlier stage."""
        print(f"    {time.monotonic() - self.began:3.0f} s: {name}", flush=True)
        time.sleep(self.options.stage_secs)
        for node in self.cluster.nodes:
            if node.process.poll() is not None:
                raise Violation(f"node {node.id} exited by itself: {node.log()[-2000:]}")
        key = f"stage-{len(self.keyed)}"
        self.keyed.append((key, self.keyed_post(key)))
        for key, first in self.keyed:
            if (again := self.keyed_post(key)) != first:
                raise Violation(f"the retry of {key!r} returned {again}, not {first}")
        self.compare_chains()
        self.run.raise_harness_errors()
        if self.cluster.wrongs:
            raise Violation(self.cluster.wrongs)

    def compare_chains(self):
        """Samples the nodes until each was seen at an index at which the first one was too.

        A chain covers all earlier entries, so one common index compares everything up to it.
        """
        chains = first, *others = [{} for _ in self.cluster.nodes]

        def overlap():
            for index, status in enumerate(threads.map(self.cluster.status, range(len(chains)))):
                if status:
                    chains[index][status["applied"]] = status["chain"]
            return all(first.keys() & other.keys() for other in others)

        with concurrent.futures.ThreadPoolExecutor(len(chains)) as threads:
            clusters.wait_recovered("the nodes are seen at a common index", 60, overlap, 0.005)
        for node, other in zip(self.cluster.nodes[1:], others, strict=True):
            index = max(first.keys() & other.keys())
            if first[index] != other[index]:
                raise Violation(f"the hash chains of nodes 1 and {node.id} differ at entry {index}")

    def supported_version(self):
        return int(self.cluster.nodes[0].metric("bessemer_cluster_version_supported"))

    def keyed_post(self, key):
        def post():
            body = {"messages": [{"body": key}]}
            with contextlib.suppress(clusters.Unsent, clusters.Unknown):
                answer = self.cluster.ask(random.randrange(3), "POST", "/keyed/messages", body, key)
                if answer.status < 300:
                    return answer.body
                if answer.status not in (500, 503):
                    raise Violation(f"the keyed post {key!r} was refused: {answer}")
            return None

        return clusters.wait_recovered("a keyed post succeeds", 60, post)

    def upgrade_command(self) -> subprocess.CompletedProcess[str]:
        self.cluster.wait_leader()
        return self.operator.cli("cluster", "upgrade", status=None)

    def back_up(self, cli: str, name: str, status: int = 0) -> None:
        """A CLI that does not know the cluster version must fail, and leave no file."""
        path = self.cluster.directory / name
        done = operate(cli, self.cluster.urls, "backup", "create", path, status=None)
        if (done.returncode, path.exists()) != (status, status == 0):
            raise Violation(f"unexpected result of a backup: {done}")
        self.keyed_by_backup[name] = list(self.keyed)

    def expect_upgrade_refused(self):
        done = self.upgrade_command()
        if done.returncode == 0:
            raise Violation(f"cluster upgrade passed with a member on the release: {done.stdout}")
        old = [node for node in self.cluster.nodes if node.program == [self.released]]
        if not all(f"node {node.id}" in done.stderr for node in old):
            raise Violation(f"the refusal does not name every old node: {done.stderr}")
        print(f"    refused: {done.stderr.strip()}", flush=True)
        self.expect_version(self.released_version)

    def versions(self):
        statuses = (self.cluster.status(node.id - 1) or {} for node in self.cluster.running())
        return {status.get("cluster_version") for status in statuses}

    def expect_version(self, version):
        what = f"every node reports cluster version {version}"
        clusters.wait_recovered(what, 30, lambda: self.versions() <= {version}, 0.2)

    def upgrade(self):
        done = self.upgrade_command()
        if done.returncode != 0:
            raise Violation(f"cluster upgrade failed with all members upgraded: {done.stderr}")
        self.expect_version(self.supported_version())

    def expect_release_refuses(self, node, how):
        self.stop(node, how)
        logged = len(node.log())
        node.program = [self.released]
        node.start()
        try:
            status = node.process.wait(60)
        except subprocess.TimeoutExpired:
            status = 0
        if status == 0:
            raise Violation(f"the release accepted the upgraded data directory of node {node.id}")
        last_words = node.log()[logged:].strip().splitlines()[-1:]
        print(f"    the release exited with {status}: {last_words}", flush=True)
        self.operator.start(node, self.current)
        self.expect_version(self.supported_version())

    @contextlib.contextmanager
    def restored(self, binary: str, name: str) -> Iterator[clusters.Cluster]:
        """A new cluster from a backup. It must start paused, and its tasks are then resumed."""
        keys = self.cluster.nodes[0].config["encryption_key_file"]
        with clusters.temporary_directory() as directory, contextlib.ExitStack() as at_end:
            copy = clusters.ConfiguredCluster(binary, directory, encryption_key_file=keys)
            copy.info |= {key: self.cluster.info[key] for key in ("project_id", "token")}
            at_end.callback(copy.stop)
            for node in copy.nodes:
                node.config |= clusters.STABLE_LEADER
                source = self.cluster.directory / name, "--config", node.write_config()
                clusters.execute(binary, "backup", "restore", *source)
            copy.start()
            self.expect_keyed_posts(copy, self.keyed_by_backup[name])
            self.application.lab = self.probe.lab = copy
            task = self.probe.send("default")
            state, status = self.probe.read(task, "?wait_ms=2000")["state"], copy.status(0)
            is_paused = state == "waiting" and status["tasks_paused"] and status["pushes_paused"]
            if not is_paused or status["cluster_version"] != self.released_version:
                raise Violation(f"after the restore of {name}, a task is {state} in {status}")
            # Pushes stay paused, because their receivers record the first cluster's history.
            operate(binary, copy.urls, "cluster", "resume", "--tasks")
            yield copy
            self.probe.expect_result(task, f"uid {os.geteuid()}")
        print(f"    {time.monotonic() - self.began:3.0f} s: {binary} restored {name}", flush=True)

    def expect_keyed_posts(self, copy: clusters.Cluster, keyed: list[tuple[str, Any]]) -> None:
        """Each node has the messages and idempotency keys from before the backup, and no others."""
        expected = [(posted["ids"][0], key) for key, posted in keyed]
        key, posted = keyed[-1]
        for index in range(len(copy.urls)):
            messages = copy.ask(index, "GET", "/keyed/messages?n=100").body["messages"]
            if [(one["id"], one["body"]) for one in messages] != expected:
                raise Violation(f"restored node {index + 1} has the messages {messages}")
            again = copy.ask(index, "POST", "/keyed/messages", {"messages": [{"body": key}]}, key)
            if again.body != posted:
                raise Violation(f"after the restore, the retry of {key!r} returned {again}")

    def check_restores(self) -> None:
        upgraded = self.cluster.directory / "upgraded.backup"
        clusters.execute(self.current, "backup", "verify", upgraded)
        clusters.execute(self.released, "backup", "verify", upgraded, status=1)
        for name in "before-upgrade.backup", "new-nodes.backup":
            with self.restored(self.released, name):
                self.application.order()
        with self.restored(self.current, "released.backup") as copy:
            self.application.check_unchanged()
            operate(self.current, copy.urls, "cluster", "upgrade")
            self.application.check_update(self.current)


def check_new_mixed_cluster(options):
    """It starts at the release's version, also if a node of this checkout is its first leader."""
    with clusters.temporary_directory() as directory:
        cluster = clusters.ConfiguredCluster(options.binary, directory)
        old = cluster.nodes[-1]
        old.program = [options.released]
        try:
            # Only members that are reachable at the first election count.
            old.start()
            clusters.wait_until("the old node listens", 60, lambda: old.ops_get("/livez")[0])
            for node in cluster.nodes[:-1]:
                node.start()
            clusters.wait_recovered("all serve", 60, lambda: all(n.serves() for n in cluster.nodes))
            versions = {node.metric("bessemer_cluster_version ") for node in cluster.nodes}
            if versions != {old.metric("bessemer_cluster_version_supported")}:
                raise Violation(f"a new cluster of both binaries has the versions {versions}")
        finally:
            cluster.stop()


def keep_logs(source: pathlib.Path, target: pathlib.Path) -> None:
    for log in source.glob("*.log"):
        shutil.copy(log, target)


def run_under_load(run, options, at_end):
    dead = {"source": clients.DYING, "target": clients.DEAD, "max": clients.DEAD_MAX}
    run.recorder.add(op="config", dead=dead, seed=options.seed, workloads=WORKLOADS)
    harness.healthy(run.cluster)
    harness.set_up_queues(run.cluster)
    application, released_worker = ReleasedApplication(run), ReleasedWorker(run)
    others = [workloads.kinds()[name](run) for name in WORKLOADS]
    upgraded_runner, probe = UpgradedRunner(run), Probe(run)
    others += [ReleasedRunner(run), upgraded_runner, probe, application, released_worker]
    for workload in others:
        if workload.name in SHARING_FILES:
            kept, workload.dir = workload.dir, at_end.enter_context(shared_directory())
            at_end.callback(keep_logs, workload.dir, kept)
        at_end.enter_context(workload.at_end)
        at_end.callback(workload.stopping.set)
        workload.set_up()
    writers = [clients.Writer(run, number) for number in range(3)]
    readers = [clients.Reader(run, number) for number in range(4)]
    at_end.callback(run.stop_writers.set)
    at_end.callback(run.stop_readers.set)
    for worker in [*writers, *readers, *others]:
        worker.start()
    rollout = Rollout(run, options, application, released_worker, upgraded_runner.runner, probe)
    rollout.perform()
    run.stop_writers.set()
    for workload in others:
        workload.stopping.set()
    harness.join(writers)
    harness.drain(run)
    for workload in others:
        workload.stop()
        workload.settle()
    application.check_update(options.binary)
    run.stop_readers.set()
    harness.join(readers)
    harness.same_index(run)
    run.raise_harness_errors()
    rollout.check_restores()


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--released", required=True, help="the binary of the last release")
    parser.add_argument("--binary", required=True, help="the binary of this checkout")
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--stage-secs", type=float, default=3, help="load between two steps")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().getrandbits(32))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    cluster = MixedCluster(options)
    path = cluster.directory.with_suffix(".history.jsonl")
    print(f"    seed {options.seed}; history: {path}; logs: {cluster.directory}", flush=True)
    try:
        check_new_mixed_cluster(options)
        with contextlib.ExitStack() as at_end:
            recorder = at_end.enter_context(contextlib.closing(histories.Recorder(path)))
            at_end.callback(cluster.stop)
            run_under_load(clients.Run(cluster.start(), recorder, options.seed), options, at_end)
    except Violation as violation:
        sys.exit(f"    VIOLATED: {violation}")
    except clusters.Failed as failure:
        clusters.exit_failed(failure)
    result = check.judge(histories.load(path))
    check.show(result)
    if cluster.wrongs:
        sys.exit(f"    VIOLATED: {cluster.wrongs}")
    sys.exit({"valid": 0, "violation": 1, "unknown": 4}[result["verdict"]])


if __name__ == "__main__":
    main()
