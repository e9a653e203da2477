"""Machines that are no nodes and serve one pool, of which a project has reserved half: another one that floods it never has more
than the rest. The machines are killed now and then, and begin anew."""

import subprocess
import time
import types

import remote
from clients import clusters
from workloads import Workload

MACHINES, SLOTS, RESERVED = 2, 2, 2
FLOOD = 40
SETTLE_S = 120
WORKER = """
exec 9>> {dir}/said
for place in $(seq {rest}); do exec 8> {dir}/place-$place; flock -n 8 && free=yes && break; done
[ -n "$free" ] || echo "too-many $TASK_ID" >&9
echo "flood $TASK_ID" >&9
sleep 0.$((RANDOM % 9))
"""


class Pools(Workload):
    name = "pools"

    def set_up(self):
        self.dir = self.lab.directory.with_name(f"{self.lab.directory.name}-pools")
        subprocess.run(["rm", "-rf", str(self.dir)], check=True)
        self.dir.mkdir()
        admin = self.lab.info["admin_token"]
        self.scene = types.SimpleNamespace(folder=self.dir, cluster=self.lab, token=self.dir / "token")
        self.scene.token.write_text(self.command("pool", "token", "own", "--token", admin))
        self.machines = [self.machine(number) for number in range(MACHINES)]
        own = self.lab.info["project_id"]
        full = lambda: f'"slots":{MACHINES * SLOTS}' in self.command("pool", "list", "--json").replace(" ", "")  # noqa: E731
        clusters.wait_until("the machines of the pool are there", 60, full, 0.5)
        self.command("pool", "set", "own", "--reserve", f"{own}={RESERVED}", "--token", admin)
        other = self.command("project", "create", "flood", "--token", admin)
        self.token = self.command("token", "create", "--project", other, "--role", "member", "--token", admin)
        self.other = f"/v1/projects/{other}"
        script = self.dir / "worker.sh"
        script.write_text(WORKER.format(dir=self.dir, rest=MACHINES * SLOTS - RESERVED))
        self.command("code", "upload", "flood", "--command", f"bash {script}", "--project", other, "--token", self.token)
        self.command("code", "upload", "own", "--command", f"bash -c 'echo own $TASK_ID >> {self.dir}/said'")
        self.ids = []

    def command(self, *words):
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(self.lab.directory)}
        done = subprocess.run([self.lab.binary, *words], env=env, capture_output=True, text=True, timeout=60)
        if done.returncode:
            raise clusters.Failed(f"{words[:3]}: {done.stderr}")
        return done.stdout.strip()

    def machine(self, number):
        return remote.Runner(self.scene, f"machine-{number}", words=["--pools", "own"], before=self.lab.without_disks())

    def clients(self):
        return [self.flood, self.submit, self.lose]

    def flood(self):
        if self.sure("GET", f"{self.other}/codes/flood", token=self.token).body["waiting"] < FLOOD:
            self.sure("POST", f"{self.other}/tasks", {"tasks": [{"code": "flood", "pool": "own"}] * FLOOD}, self.token)
        time.sleep(1)

    def submit(self):
        answer = self.sure("POST", f"{self.project}/tasks", {"tasks": [{"code": "own", "pool": "own"}]})
        self.ids += answer.body["ids"]
        time.sleep(self.chance.uniform(0.2, 1.5))

    def lose(self):
        """The next one speaks to the nodes that there are by then."""
        time.sleep(self.chance.uniform(4, 12))
        number = self.chance.randrange(MACHINES)
        self.machines[number].process.kill()
        self.machines[number].process.wait(10)
        self.machines[number] = self.machine(number)

    def settle(self):
        def over():
            code = self.sure("GET", f"{self.project}/codes/own").body
            return not code["waiting"] + code["running"]

        try:
            clusters.wait_until("the project's own tasks end", SETTLE_S, over, 0.5)
            left = ""
        except clusters.Failed as failure:
            left = str(failure)
        for machine in self.machines:
            machine.process.terminate()
        for machine in self.machines:
            machine.process.wait(30)
        self.note(left=left, asked=self.ids, said=(self.dir / "said").read_text().splitlines())

    @staticmethod
    def check(history):
        violations, runs = [], 0
        for line in history.of(Pools.name):
            said = [one.split() for one in line["said"]]
            runs += sum(what == "flood" for what, _ in said)
            violations += [line["left"]] if line["left"] else []
            violations += [f"task {task} had a slot that another project has reserved" for what, task in said if what == "too-many"]
            own = {task for what, task in said if what == "own"}
            violations += [f"task {task} has ended, and never ran" for task in line["asked"] if not line["left"] and task not in own]
        return violations, runs
