"""How soon tasks begin in containers, beside what a bare Docker client needs to create and start one.

An engine and a cluster of this program's own. All in one run, since the machine may be another one tomorrow: ratios
are what counts.
"""

import concurrent.futures
import http.client
import json
import os
import pathlib
import re
import socket
import statistics
import subprocess
import time

import testkit as clusters
import driver
from testkit import engine as containers
from testkit import skips

IMAGE = "bessemer/starts:1"
ROUNDS = 12
HITS = 100
# Tasks that do nothing, as fast as they go.
CHURNED = 64
CHURN_ROUNDS = 5
# The same where containers are used again.
REUSED = 1000
# Tasks at once, for which as many containers wait.
BURST = 16
# What eight in ten of many tasks may leave behind.
MORE_MAX = {"files_open": 5, "memory_mib": 20, "files": 10, "containers": 5, "engine_mib": 20}
# Tasks that run when their node is killed, and what each counts up to.
FOUND, COUNTS = 20, 200


class Docker(http.client.HTTPConnection):
    """A client that does nothing but ask."""

    def __init__(self, path):
        super().__init__("engine")
        self.path = str(path)

    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(self.path)

    def ask(self, method, path, body=None):
        self.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
        answer = self.getresponse()
        said = answer.read()
        if answer.status >= 300:
            raise clusters.Failed(f"{method} {path}: {said.decode()}")
        return json.loads(said) if said else None

    def start(self, network):
        """Creates and starts a container that shares a network; gives its id, and how many ms both took."""
        began = time.monotonic()
        made = self.ask("POST", "/containers/create", {
            "Image": IMAGE, "Cmd": ["true"], "HostConfig": {"NetworkMode": network, "LogConfig": {"Type": "none"}}})
        self.ask("POST", f"/containers/{made['Id']}/start")
        return made["Id"], (time.monotonic() - began) * 1000

    def remove(self, container):
        path = f"/containers/{container}?force=true"
        try:
            self.ask("DELETE", path)
        except clusters.Failed as error:
            # Docker refuses if the container exits just before it is killed.
            if "is not running" not in str(error):
                raise
            self.ask("DELETE", path)


def per_minute(socket_path, network, at_once, count):
    """Containers that an engine creates, starts and removes in a minute."""
    def some(_):
        docker = Docker(socket_path)
        for _ in range(count // at_once):
            docker.remove(docker.start(network)[0])

    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        list(pool.map(some, range(at_once)))
    return round(count / (time.monotonic() - began) * 60)


class Tasks:
    def __init__(self, binary, cluster):
        self.binary, self.env = binary, {**clusters.own_environment(), "BESSEMER_DIR": str(cluster.directory)}
        self.cluster, self.path = cluster, f"/v1/projects/{cluster.info['project_id']}"

    def run(self, *words):
        done = subprocess.run([self.binary, *map(str, words)], env=self.env, capture_output=True, text=True, timeout=300)
        done.check_returncode()
        return done.stdout

    def ask(self, method, path, body=None):
        answer = clusters.request(self.cluster.urls[0], method, self.path + path, self.cluster.info["token"], body)
        if answer.status >= 300:
            raise clusters.Failed(f"{method} {path}: {answer}")
        return answer.body

    def begun(self, code, count=1):
        """Submits so many at once; gives how many ms after that each began."""
        sent = time.time_ns()
        ids = self.ask("POST", "/tasks", {"tasks": [{"code": code}] * count})["ids"]
        for task in ids:
            clusters.wait_until(f"{task} has ended", 60, lambda: self.state(task) == "complete", pause_s=0.01)
        logs = [self.run("task", "logs", task) for task in ids]
        return sorted((int(log.splitlines()[0]) - sent) / 1e6 for log in logs)

    def per_minute(self, code, count):
        """Tasks that run in a minute when all wait from the start; without the first, whose containers were made before."""
        ends = []
        for task in self.ask("POST", "/tasks", {"tasks": [{"code": code}] * count})["ids"]:
            clusters.wait_until(f"{task} has ended", 120, lambda: self.state(task) == "complete", pause_s=0.02)
            ends.append(time.monotonic())
        return round((count - 1 - count // 4) / (ends[-1] - ends[count // 4]) * 60)

    def found_again(self, code):
        """Kills the node under as many tasks as it may have; gives how many ms after its next process began each of them is
        heard. All have gone on, and their logs are whole, also for who follows one."""
        ids = self.ask("POST", "/tasks", {"tasks": [{"code": code}] * FOUND})["ids"]
        logs = lambda: [self.ask("GET", f"/tasks/{task}/log") or {} for task in ids]  # noqa: E731
        follower = subprocess.Popen([self.binary, "task", "logs", "--follow", ids[0]], env=self.env, stdout=subprocess.PIPE, text=True)
        written = lambda: [len(log.get("text", "")) for log in logs()]  # noqa: E731
        clusters.wait_until("all write", 60, lambda: all(written()))
        killed = self.cluster.kill(1)
        clusters.wait_until("it begins again", 10, lambda: self.cluster.node(1)["pid"] not in (None, killed), 0.002)
        began = time.monotonic()
        clusters.wait_until("it answers", 30, lambda: self.cluster.reads(0), 0.01)
        before = written()
        clusters.wait_until("all write again", 30, lambda: all(now > then for now, then in zip(written(), before)), 0.01)
        heard = round((time.monotonic() - began) * 1000)
        whole = "".join(f"at {number}\n" for number in range(COUNTS))
        for task in ids:
            clusters.wait_until(f"{task} has ended", 60, lambda: self.state(task) == "complete")
            said, attempts = self.run("task", "logs", task), len(self.ask("GET", f"/tasks/{task}")["attempts"])
            if said != whole or attempts != 1:
                raise clusters.Failed(f"{task} had {attempts} attempts, and wrote {said!r}")
        followed = follower.communicate(timeout=30)[0]
        if followed != whole:
            raise clusters.Failed(f"who followed {ids[0]} has read {followed!r}")
        return heard

    def state(self, task):
        found = self.ask("GET", f"/tasks/{task}")
        if found["state"] in ("error", "timed_out", "cancelled"):
            raise clusters.Failed(f"{found}")
        return found["state"]


def taken(cluster, engine):
    """What the node has of its machine, and what there is of its runner."""
    node = cluster.node(1)["pid"]
    descriptors = pathlib.Path(f"/proc/{node}/fd")
    memory = re.search(r"VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{node}/status").read_text())
    runner = cluster.directory / "node-1/data/runner"
    # Those of its state come and go with what is written there.
    files = [os.readlink(file) for file in descriptors.iterdir() if file.is_symlink()]
    disk = subprocess.run(["du", "--summarize", "--block-size=1M", engine.data], check=True, capture_output=True, text=True)
    return {"files_open": sum(not file.endswith(".sst") for file in files), "memory_mib": int(memory[1]) // 1024,
            "engine_mib": int(disk.stdout.split()[0]),
            "files": sum(len(files) for _, _, files in os.walk(runner)), "containers": len(engine.docker("ps", "--all", "--quiet"))}


def many(options, engine, tasks, cluster):
    """What is taken after the first tenth of so many tasks, and after all. Each has a new container; a fifth as many
    come between them that use theirs again."""
    tasks.run("code", "upload", "new", "--command", "true", "--max-concurrency", 4)
    tasks.run("code", "upload", "again", "--command", "true", "--max-concurrency", 4, "--reuse")
    looks = []
    for tenth in range(10):
        tasks.per_minute("new", options.many // 10)
        tasks.per_minute("again", options.many // 50)
        # What the last ones had is gone by then.
        time.sleep(25)
        looks.append(taken(cluster, engine))
        print(f"    {looks[-1]}", flush=True)
    grown = {what: looks[-1][what] - looks[1][what] for what in MORE_MAX}
    if any(more > MORE_MAX[what] for what, more in grown.items()):
        raise clusters.Failed(f"after all tasks there is more than after a fifth of them: {grown}")
    return {"many": options.many, "first": looks[0], "last": looks[-1]}


def measure(options, engine):
    engine.docker("import", "--change", "ENV PATH=/bin", "-", IMAGE, input=containers.image(date="date", sh="dash"))
    network = engine.docker("run", "--detach", "--network=none", IMAGE, "sleep", "3600")[0]
    cluster = clusters.Cluster(options.binary, options.dir / "cluster", nodes=options.nodes, fresh=True)
    cluster.extra_environment = {"BESSEMER_CONTAINER_ENGINE": str(engine.socket), "BESSEMER_RUNNER_SLOTS": str(FOUND),
                                 "BESSEMER_CONTAINER_IMAGES": f"={IMAGE}"}
    shared, docker, result = f"container:{network}", Docker(engine.socket), {"nodes": options.nodes}

    def bare():
        container, ms = docker.start(shared)
        docker.remove(container)
        return ms

    with cluster:
        tasks = Tasks(options.binary, cluster)
        if options.many:
            return many(options, engine, tasks, cluster)
        tasks.run("code", "upload", "date", "--command", "date +%s%N")
        # In turns, so that both have the same machine. Each new image is one that no container waits with.
        alone, missed = [], []
        for number in range(ROUNDS):
            name = f"bessemer/starts-{number}:1"
            engine.docker("tag", IMAGE, name)
            tasks.run("code", "upload", f"date-{number}", "--image", name, "--command", "date +%s%N")
            # What waits for the one before is ready by then.
            time.sleep(0.5)
            alone.append(bare())
            missed += tasks.begun(f"date-{number}")
        result["bare_p50_ms"] = statistics.median(alone)
        result["miss_p50_ms"], result["miss_max_ms"] = statistics.median(missed), max(missed)
        # At the pace of an engine, each finds one that waits.
        tasks.begun("date")
        found = []
        for _ in range(HITS):
            time.sleep(0.4)
            found += tasks.begun("date")
        result["hit_p50_ms"], result["hit_max_ms"] = statistics.median(found), max(found)
        # As many wait as ran at once.
        tasks.run("code", "upload", "naps", "--command", "date +%s%N; sleep 1")
        tasks.begun("naps", BURST)
        time.sleep(8)
        result["burst"], result["burst_ms"] = BURST, [round(ms) for ms in tasks.begun("naps", BURST)]
        time.sleep(8)
        counts = f"i=0; while [ $i -lt {COUNTS} ]; do echo at $i; i=$((i + 1)); sleep 0.05; done"
        tasks.run("code", "upload", "counts", "--command", counts)
        result["found"], result["found_ms"] = FOUND, tasks.found_again("counts")
        for at_once in (2, 4):
            tasks.run("code", "upload", "empty", "--command", "true", "--max-concurrency", at_once)
            own, bare_ones = [], []
            for _ in range(CHURN_ROUNDS):
                own.append(tasks.per_minute("empty", CHURNED))
                # Nothing else asks the engine by then.
                time.sleep(5)
                bare_ones.append(per_minute(engine.socket, shared, at_once, CHURNED))
            result[f"tasks_per_min_{at_once}"] = statistics.median(own)
            result[f"bare_per_min_{at_once}"] = statistics.median(bare_ones)
        # One after the other in the same containers.
        tasks.run("code", "upload", "again", "--command", "true", "--max-concurrency", 4, "--reuse")
        tasks.per_minute("again", CHURNED)
        result["reused_per_min_4"] = tasks.per_minute("again", REUSED)
    engine.docker("rm", "--force", network)
    return result


def main():
    parser = driver.arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=1, help="they share one engine")
    parser.add_argument("--many", type=int, default=0, help="only look at what so many tasks leave behind")
    options = parser.parse_args()
    lacking = containers.missing()
    if lacking:
        skips.stop("container start times", lacking)
    containers.emptied(options.dir)
    with containers.Engine(options.dir) as engine:
        result = measure(options, engine)
    print(json.dumps(result, indent=1))
    driver.report(options, result)


if __name__ == "__main__":
    driver.run(main)
