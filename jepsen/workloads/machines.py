"""What workloads share whose tasks run on machines that are no nodes: those are killed now and then, and begin anew."""

import concurrent.futures
import types

import remote
from clients import clusters
from workloads import Workload

SETTLE_S = 120


class Machines(Workload):
    """They serve `pool`; one of them is killed after `lives_s`, from and to."""

    pool, lives_s = "", (4, 12)

    def start_machines(self, count, *words):
        self.scene = types.SimpleNamespace(folder=self.dir, cluster=self.lab, token=self.dir / "token")
        self.scene.token.write_text(self.command("pool", "token", self.pool, "--token", self.lab.info["admin_token"]))
        self.words = ["--pools", self.pool, *words]
        # A runner ends with the thread that has started it.
        self.parent = self.at_end.enter_context(concurrent.futures.ThreadPoolExecutor(1))
        self.machines = [self.machine(number) for number in range(count)]
        self.at_end.callback(self.stop_machines)

    def machine(self, number):
        name = f"{self.pool}-{number}"
        return self.parent.submit(remote.Runner, self.scene, name, words=self.words, before=self.lab.without_disks()).result()

    def restart(self, number):
        """The next one speaks to the nodes that there are by then."""
        self.machines[number].process.kill()
        self.machines[number].process.wait(10)
        self.machines[number] = self.machine(number)

    def lose(self):
        if not self.stopping.wait(self.chance.uniform(*self.lives_s)):
            self.restart(self.chance.randrange(len(self.machines)))

    def stop_machines(self):
        for machine in self.machines:
            machine.process.terminate()
        for machine in self.machines:
            machine.process.wait(90)

    def finish(self, *codes):
        """Lets the tasks of these codes end, and one more, then the machines. Gives what has not ended, or an empty text."""
        self.restart(0)
        self.sure("POST", f"{self.project}/tasks", {"tasks": [{"code": codes[0], "pool": self.pool}]})
        try:
            clusters.wait_until(f"tasks of {', '.join(codes)} end", SETTLE_S, lambda: not any(map(self.open, codes)), 0.5)
            return ""
        except clusters.Failed as failure:
            return str(failure)
        finally:
            self.stop_machines()
