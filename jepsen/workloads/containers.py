"""Tasks in containers, on a machine whose engine meets the faults of `faults/engine.py`, and whose runner is killed now and then.

Workers tell an oracle outside of the cluster that they begin, go on and end. An attempt begins once, and is not heard any more
once the next one is; a task ends, with its whole log; nothing stays on the engine.
"""

import collections
import functools
import time

from testkit import engine as containers
import losing
import oracle
from clients import clusters
from workloads.machines import Machines

WORK = "for beat in $(seq $((RANDOM % 9))); do say beat; sleep 0.2; done"
CODES = {"fresh": [], "reused": ["--reuse"]}
OPEN_MAX = 4
# A task that was lost so many times has failed.
ATTEMPTS_MAX = 5


class Containers(Machines):
    name, pool, lives_s = "containers", "boxes", (15, 40)

    @classmethod
    @functools.cache
    def lacking(cls):
        if containers.missing():
            return [f"engine of containers ({containers.missing()})"]
        try:
            with containers.Engine("/var/tmp"):
                return []
        except containers.NoEngine:
            return ["engine of containers that starts"]

    def set_up(self):
        try:
            self.engine = self.at_end.enter_context(containers.Engine(self.dir))
        except containers.NoEngine as failure:
            raise clusters.Failed("no engine of containers can be started") from failure
        self.door = losing.Door(self.engine.socket.parent / "door", self.engine.socket, 0)
        self.engine.docker("save", "--output", self.dir / "bessemer_busybox_1.tar", containers.IMAGE)
        self.start_machines(1, "--container-engine", self.door.path, "--container-images-dir", self.dir)
        command = oracle.TELLING.format(port=oracle.Oracle([self.engine.network], self.dir / "said").port, work=WORK)
        for code, words in CODES.items():
            self.command("code", "upload", code, "--image", containers.IMAGE, "--command", command, *words)
        self.ids, self.lab.containers = [], self

    def clients(self):
        return [self.submit, self.lose]

    def submit(self):
        code = self.chance.choice(list(CODES))
        if self.open(code) < OPEN_MAX:
            self.ids += self.sure("POST", f"{self.project}/tasks", {"tasks": [{"code": code, "pool": self.pool}]}).body["ids"]
        time.sleep(self.chance.uniform(0.3, 2.0))

    def settle(self):
        left = self.finish(*CODES)
        tasks = {}
        for task in self.ids:
            found, log = (self.sure("GET", f"{self.project}/tasks/{task}{part}").body or {} for part in ("", "/log"))
            words = [line.split(" ")[0] for line in log.get("text", "").splitlines()]
            tasks[task] = {"state": found["state"], "attempts": len(found.get("attempts", [])), "log": words, "why": found.get("message")}
        self.note(left=left, stays=self.engine.left(), tasks=tasks, said=(self.dir / "said").read_text().splitlines())

    @staticmethod
    def check(history):
        violations, runs = [], 0
        for line in history.of(Containers.name):
            violations += [line["left"]] if line["left"] else []
            violations += [f"{name} stays on the engine" for name in line["stays"]]
            starts, newest = collections.Counter(), collections.Counter()
            # Not by the oracle's own word: it hears no end of a connection whose network has gone with the engine.
            for what, task, attempt in map(str.split, line["said"]):
                starts[task, attempt] += what == "start"
                newest[task] = max(newest[task], int(attempt))
                violations += [f"attempt {attempt} of task {task} runs beside the next"] if int(attempt) < newest[task] else []
            violations += [f"attempt {attempt} of task {task} began {count} times" for (task, attempt), count in starts.items() if count > 1]
            for task, end in line["tasks"].items():
                is_whole = end["state"] == "complete" and {"start", "end"} <= set(end["log"])
                is_given_up = end["state"] == "error" and end["attempts"] >= ATTEMPTS_MAX
                violations += [] if is_whole or is_given_up else [f"task {task} has ended so: {end}"]
            runs += len(starts)
        return violations, runs
