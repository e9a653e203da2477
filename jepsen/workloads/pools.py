"""Machines that are no nodes and serve one pool, of which a project has reserved half: another one that floods it never has more
than the rest. The machines are killed now and then, and begin anew."""

import time

from clients import clusters
from workloads.machines import Machines

MACHINES, SLOTS, RESERVED = 2, 2, 2
FLOOD = 40
WORKER = """
exec 9>> {dir}/said
for place in $(seq {rest}); do exec 8> {dir}/place-$place; flock -n 8 && free=yes && break; done
[ -n "$free" ] || echo "too-many $TASK_ID" >&9
echo "flood $TASK_ID" >&9
sleep 0.$((RANDOM % 9))
"""


class Pools(Machines):
    name, pool = "pools", "own"

    def set_up(self):
        self.start_machines(MACHINES)
        admin, own = self.lab.info["admin_token"], self.lab.info["project_id"]

        def full():
            pools = self.sure("GET", "/v1/pools", token=admin).body["pools"]
            return any(pool["name"] == self.pool and pool["slots"] == MACHINES * SLOTS for pool in pools)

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

    def settle(self):
        left = self.finish("own")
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
