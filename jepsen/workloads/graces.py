"""P15: a disconnected runner costs no task that has a grace, and none that it has not started.

The runners are paused for longer than their lease, but never killed. Their tasks have
`at_most_once` and a grace that outlasts every fault, so each must run exactly once, to its end. The
tasks record that in a file outside the cluster.
"""

import collections
import functools
import signal
import urllib.parse

from testkit.balancer import Balancer
from workloads.machines import FAIR_CPU, Machines

CODE = "graces"
OPEN_MAX = 4
# Longer than the lease and its margin.
PAUSE_S = 14
GRACE_MS = 3_600_000
COMMAND = "echo start $TASK_ID >>{ledger}; sleep $(cat $PAYLOAD_FILE); echo end $TASK_ID >>{ledger}"


class Graces(Machines):
    name, pool = "graces", "graces"

    def set_up(self):
        scheme = "https" if self.lab.tls else "http"
        places = range(len(self.lab.urls))
        self.balancers = [Balancer(functools.partial(self.node, place), scheme) for place in places]
        for balancer in self.balancers:
            self.at_end.callback(balancer.close)
        self.start_machines(2, FAIR_CPU)
        self.ledger, self.ids = self.dir / "ledger", []
        self.ledger.touch()
        settings = {"at_most_once": True, "disconnect_grace_ms": GRACE_MS, "pool": self.pool}
        command = COMMAND.format(ledger=self.ledger)
        self.request("PUT", f"codes/{CODE}", {"command": command, **settings})

    def urls(self):
        """These runners never restart, so their addresses must outlast the replacement of nodes."""
        return [balancer.url for balancer in self.balancers]

    def node(self, place):
        urls = self.lab.urls
        return urllib.parse.urlsplit(urls[place % len(urls)]).netloc

    def clients(self):
        return [self.submit, self.pause]

    def submit(self):
        if self.open(CODE) < OPEN_MAX:
            # Most are short, so that a paused runner also has free slots.
            seconds = PAUSE_S + 6 if len(self.ids) % 10 == 0 else 0
            task = {"code": CODE, "payload": str(seconds)}
            self.ids += self.request("POST", "tasks", {"tasks": [task]})["ids"]
        self.stopping.wait(self.chance.uniform(0.3, 1))

    def pause(self):
        """Only the runner's own process stops, so its tasks continue."""
        if self.stopping.wait(self.chance.uniform(2, 6)):
            return
        machine = self.chance.choice(self.machines)
        machine.send_signal(signal.SIGSTOP)
        self.stopping.wait(PAUSE_S)
        machine.send_signal(signal.SIGCONT)

    def restart(self, number):
        """`finish` calls it, but killing a runner may rightly lose its tasks."""

    def settle(self):
        self.finish(CODE)
        found = [self.request("GET", f"tasks/{task}") for task in self.ids]
        tasks = [{key: one[key] for key in ("id", "state", "message")} for one in found]
        self.note(tasks=tasks, ledger=self.ledger.read_text().splitlines())

    @staticmethod
    def check(history):
        violations, cases = [], 0
        for end in history.of(Graces.name):
            lines = collections.Counter(end["ledger"])
            for task in end["tasks"]:
                starts, ends = (lines[f"{event} {task['id']}"] for event in ("start", "end"))
                if (task["state"], starts, ends) != ("complete", 1, 1):
                    violations.append(f"a task had {starts} starts and {ends} ends: {task}")
            cases += len(end["tasks"])
        return violations, cases
