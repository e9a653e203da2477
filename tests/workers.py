"""Workers that misbehave: each ends as it should, says why, and leaves nothing behind.

Run by the shell on one node. What they leave is looked for among all processes of this machine, under a
number that only this run knows.
"""

import argparse
import json
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import sys
import tempfile

import testkit as clusters
from testkit import skips

MARK = str(random.randrange(10**8, 10**9))
LOG_BYTES_MAX = 1 << 20

# Name, program, state, and what its message and its log hold.
# Goes on when it may begin no more.
FORKS = r"""export AGAIN='trap "exec sh -c \"\$AGAIN\"" EXIT; while :; do sleep 99 & done'
exec sh -c "$AGAIN" 2> /dev/null"""
WORKERS = [
    ("ends at once", "true", "complete", "", ""),
    ("writes 100 MB", "head -c 100000000 /dev/zero | tr '\\0' x; echo; echo the end", "complete", "",
     "the end"),
    ("closes its descriptors", "exec 0<&- 1>&- 2>&-; sleep 0.1", "complete", "", ""),
    ("opens its outputs again", "echo one; echo two >/dev/stderr; echo three | tee /dev/stderr >/dev/null; echo four",
     "complete", "", "one\ntwo\nthree\nfour"),
    ("takes no arguments", "test $# = 0 && mktemp | grep -c /mnt/tmp/", "complete", "", "1"),
    ("is killed by hand", "echo here; kill -9 $$", "error", "killed", "here"),
    ("leaves others behind", f"setsid sleep {MARK} & sleep {MARK} & echo gone", "complete", "", "gone"),
    ("needs too much memory", "python3 -c 'x = bytearray(300 << 20); print(len(x))'", "error", "emory", ""),
    ("begins too many", "i=0; while [ $i -lt 200 ]; do sleep 9 & i=$((i+1)); done; wait", "error", "fork", ""),
    ("begins others without end", FORKS, "timeout", "task_processes_max", ""),
    ("fills its disk", "head -c 80000000 /dev/zero >big; sleep 30", "error", "disk limit", ""),
    ("has no such program", "exec no-such-program", "error", "no-such-program", "no-such-program"),
]


# What a task of this run may have.
LIMITS = {
    "BESSEMER_TASK_MEMORY_BYTES_MAX": str(100 << 20),
    "BESSEMER_TASK_PROCESSES_MAX": "40",
    "BESSEMER_TASK_DISK_BYTES_MAX": str(40 << 20),
}


def groups(directory):
    """Control groups of the runners in `directory`; none where they may not make any."""
    name = re.sub("[^0-9a-zA-Z]", "-", str(directory))
    # Those of others come and go meanwhile.
    every = (pathlib.Path(folder) for folder, _, _ in os.walk("/sys/fs/cgroup"))
    return [path for path in every if path.name.startswith("bessemer") and name in path.name]


def groups_left(directory):
    """Those of attempts: more than the two that are ready for the next ones."""
    # A group may be removed meanwhile, which `os.walk` tolerates.
    inner = [[parent / name for name in next(os.walk(parent), (None, []))[1]] for parent in groups(directory)]
    return [children for children in inner if len(children) > 2]


def leftovers():
    """Processes of this run's workers."""
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            words = path.read_bytes().split(b"\0")
        except OSError:
            continue
        if words[:2] == [b"sleep", MARK.encode()]:
            found.append(path.parent.name)
    return found


class Workers:
    def __init__(self, cluster):
        self.cluster = cluster
        self.path = f"/2/projects/{cluster.info['project_id']}"

    def ask(self, method, rest, body=None):
        answer = clusters.request(
            self.cluster.urls[0], method, self.path + rest, self.cluster.info["token"], body)
        if answer.status != 200:
            raise clusters.Failed(f"{method} {rest}: {answer}")
        return answer.body

    def upload(self, name, program):
        with tempfile.TemporaryDirectory() as folder:
            path = pathlib.Path(folder) / "worker.sh"
            path.write_text(program + "\n")
            self.cluster.cli("code", "upload", name, path)

    def start(self, name, timeout_s=60):
        return self.ask("POST", "/tasks", {"tasks": [{"code_name": name, "timeout": timeout_s}]})["tasks"][0]["id"]

    def of_its_pool(self):
        """Its cluster gives it more memory than its runner would, and less disk."""
        admin, limits = self.cluster.info["admin_token"], {"memory": 400 << 20, "disk": 2 << 20}
        clusters.request(self.cluster.urls[0], "PUT", "/2/clusters/default", admin, limits)
        program = "python3 -c 'x = bytearray(300 << 20); print(len(x))' && head -c 9000000 /dev/zero >big && sleep 30"
        wrong = self.check("large", program, "error", "disk limit of 2 MiB", str(300 << 20))
        clusters.request(self.cluster.urls[0], "DELETE", "/2/clusters/default", admin)
        return wrong

    def ended(self, task, seconds=60):
        def look():
            found = self.ask("GET", f"/tasks/{task}")
            return found if found["status"] not in ("queued", "preparing", "running") else None
        return clusters.wait_until(f"task {task} ends", seconds, look)

    def check(self, name, program, state, message, log):
        """What is wrong, or an empty text."""
        self.upload(name, program)
        task = self.start(name, timeout_s=3 if state == "timeout" else 60)
        found = self.ended(task)
        said = self.ask("GET", f"/tasks/{task}/log") or {"text": ""}
        text = said["text"] if isinstance(said, dict) else json.dumps(said)
        if found["status"] != state or message not in found.get("msg", ""):
            return f"{found['status']} {found.get('msg')}"
        if log not in text[-200:] or len(text) > LOG_BYTES_MAX:
            return f"its log has {len(text)} bytes and ends in {text[-80:]!r}"
        if name == "writes 100 MB" and found["log_size"] < 100_000_000:
            return f"its log_size is {found['log_size']}"
        return ""

    def guard(self, name, program, until_ms=1 << 50, stop=False):
        """What a guard says of a worker, and whether that has made the file `ran`."""
        home = self.cluster.directory / name
        (home / "task").mkdir(parents=True)
        for file in ("payload", "log", "lock"):
            (home / file).touch()
        spec = {"home": str(home), "log": str(home / "log"), "program": ["sh", "-c", f"{'trap : TERM; ' * stop}touch {home}/ran; {program}"],
                "old_flags": False, "env": [["PATH", "/usr/bin:/bin"]], "task": "x", "attempt": 1,
                "timeout_ms": 1000, "grace_ms": 500, "lasts": False, "groups": [],
                "memory_bytes": 1 << 30, "processes": 10, "files": 99, "disk_bytes": 1 << 30,
                "reuses": False, "in_package": True, "disconnect_grace_ms": 0, "env_files": [],
                "private_tmp": False, "layers": {"dirs": [], "package_bytes": 0, "bytecode_bytes": 0}}
        (home / "spec").write_text(json.dumps(spec))
        ours, its = socket.socketpair()
        guard = [self.cluster.binary, "shim", "guard", str(home / "lock")]
        with ours, subprocess.Popen(guard, stdin=its) as process:
            its.close()
            ours.settimeout(20)
            order = {"Start": {"dir": str(home), "until_ms": until_ms, "private": {"env": [], "masked": []}}}
            ours.sendall(json.dumps(order).encode() + b"\n")
            if stop:
                clusters.wait_until("it runs", 10, (home / "ran").exists)
                ours.sendall(b'"Stop"\n')
            said = b"".join(iter(lambda: ours.recv(4096), b"")).decode()
            process.wait(20)
        return said, (home / "ran").exists()

    def late(self):
        """A guard that hears of its worker when the runner's lease is over never starts it."""
        late, in_time = self.guard("late", "true", until_ms=1), self.guard("in-time", "true")
        right = "Abandoned" in late[0] and not late[1] and '"Exited":0' in in_time[0] and in_time[1]
        return "" if right else f"late: {late}, in time: {in_time}"

    def deaf(self):
        """Whoever hears no request to end is ended."""
        said, ran = self.guard("deaf", f"trap 'touch ../asked' TERM; while :; do sleep {MARK}; done")
        asked = (self.cluster.directory / "deaf/asked").exists()
        stopped, _ = self.guard("stubborn", f"while :; do sleep {MARK}; done", stop=True)
        right = "TimedOut" in said and ran and asked and "Deaf" in stopped
        return "" if right else f"{said}, ran {ran}, was asked {asked}, and {stopped}"

    def unserved(self):
        """Who waits for a pool without runners is told what to do."""
        self.upload("unserved", "true")
        task = self.ask("POST", "/tasks", {"tasks": [{"code_name": "unserved", "cluster": "nobody"}]})["tasks"][0]["id"]
        path = f"/v1/projects/{self.cluster.info['project_id']}/tasks/{task}/explain"
        answer = clusters.request(self.cluster.urls[0], "GET", path, self.cluster.info["token"])
        self.ask("POST", f"/tasks/{task}/cancel")
        said = (answer.body or {}).get("hint", "")
        return "" if "pool nobody" in said and "runner_pools" in said else str(answer)

    def begins_late(self):
        """Each node counts it, and the leader names it in its log."""
        admin = self.cluster.info["admin_token"]
        made = clusters.request(self.cluster.urls[0], "PUT", "/v1/pools/soon", admin, {"start_within_ms": 100})
        if made.status >= 300:
            return str(made)
        self.upload("tardy", "true")
        task = self.ask("POST", "/tasks", {"tasks": [{"code_name": "tardy", "cluster": "soon"}]})["tasks"][0]["id"]
        for node in self.cluster.info["nodes"]:
            metrics = lambda: clusters.request(node["metrics"].removesuffix("/metrics"), "GET", "/metrics", "").body["text"]  # noqa: E731
            clusters.wait_until("it is counted", 20, lambda: 'bessemer_pool_late_tasks_total{pool="soon"} 1\n' in metrics())
        lines = lambda: (line for log in self.cluster.directory.glob("node-*/log") for line in log.read_text().splitlines())  # noqa: E731
        clusters.wait_until("it is named", 20, lambda: any("did not start within" in line and task in line for line in lines()))
        self.ask("POST", f"/tasks/{task}/cancel")
        return ""

    def leaving(self):
        """A node that is stopped gives its tasks away at once."""
        self.upload("long", f"sleep {MARK}")
        tasks = [self.start("long") for _ in range(3 * 4)]
        running = lambda: len(leftovers()) == len(tasks)  # noqa: E731
        clusters.wait_until("all slots are taken", 20, running)
        os.kill(self.cluster.node(3)["pid"], signal.SIGTERM)
        waiting = lambda: [task["id"] for task in self.ask("GET", "/tasks?queued=1")["tasks"]]  # noqa: E731
        given = clusters.wait_within("its tasks wait for others", 8, waiting)
        for task in tasks:
            self.ask("POST", f"/tasks/{task}/cancel")
        ends = {self.ended(task)["status"] for task in tasks}
        return "" if ends == {"cancelled"} and len(given) <= 4 else f"{ends}, {len(given)} were given away"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True)
    options = parser.parse_args()
    failures = 0
    cluster = clusters.Cluster(options.binary, options.dir, fresh=True, stable=True, restart=False)
    cluster.extra_environment = LIMITS
    with cluster:
        workers = Workers(cluster)
        checks = [(row[0], lambda row=row: workers.check(*row)) for row in WORKERS]
        checks += [("comes too late", workers.late), ("goes on when it is asked to end", workers.deaf)]
        checks += [("waits for a pool that nobody serves", workers.unserved), ("is late for its pool", workers.begins_late)]
        checks += [("has the limits of its pool", workers.of_its_pool)]
        checks += [("runs on a node that is stopped", workers.leaving)]
        for name, check in checks:
            if name.startswith("begins ") and not groups(cluster.directory):
                skips.report(f"a worker that {name}", "there are no control groups")
                continue
            wrong = check()
            failures += bool(wrong)
            print(f"    {'FAILED' if wrong else 'ok    '} a worker that {name} {wrong}", flush=True)
        clusters.wait_until("no process is left", 10, lambda: not leftovers())
        clusters.wait_until("no control group is left", 10, lambda: not groups_left(cluster.directory))
    print(f"workers: {failures} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
