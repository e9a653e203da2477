"""Tasks, from requests, from schedules and from messages. Workers write down outside of the cluster what they do: an attempt
begins once, a task ends once, never two of its attempts at a time, and never more tasks of a code than it allows."""

import collections
import time

from clients import clusters
from workloads import Workload

LIMIT, BATCH, OPEN_MAX = 3, 4, 40
SETTLE_S = 120
WORKER = """
say() {{ echo "$1 $TASK_ID $TASK_ATTEMPT $(cat "$PAYLOAD_FILE")" >> {dir}/said; }}
exec 9> {dir}/task-$TASK_ID
flock -n 9 || say overlap
free=
for place in $(seq {limit}); do exec 8> {dir}/place-$place; flock -n 8 && free=yes && break; done
[ -n "$free" ] || say too-many
say start
sleep 0.$((RANDOM % 9))
say end
"""


class Tasks(Workload):
    name = "tasks"

    def set_up(self):
        (self.dir / "said").touch()
        script = self.dir / "worker.sh"
        script.write_text(WORKER.format(dir=self.dir, limit=LIMIT))
        self.command("code", "upload", "job", "--command", f"bash {script}", "--max-concurrency", str(LIMIT))
        self.sure("PUT", f"{self.project}/queues/work", {"worker": {"code": "job"}})
        # Ids of tasks, the payloads of schedules, and the number of messages.
        self.ids, self.due, self.sent = [], set(), 0

    def clients(self):
        return [self.submit, self.schedule, self.post]

    def submit(self):
        if self.open("job") > OPEN_MAX:
            time.sleep(0.5)
            return
        tasks = [{"code": "job", "payload": "asked"}] * BATCH
        self.ids += self.sure("POST", f"{self.project}/tasks", {"tasks": tasks}).body["ids"]
        time.sleep(self.chance.uniform(0.2, 1.0))

    def schedule(self):
        """One slot each."""
        payload, at_ms = f"slot-{len(self.due)}", int(time.time() * 1000) + self.chance.randrange(1000, 8000)
        task = {"task": {"code": "job", "payload": payload}, "start_at_ms": at_ms, "runs_max": 1}
        self.sure("POST", f"{self.project}/schedules", {"schedules": [task]})
        self.due.add(payload)
        time.sleep(self.chance.uniform(1.0, 3.0))

    def post(self):
        self.sure("POST", f"{self.project}/queues/work/messages", {"messages": [{"body": f"message-{self.sent}"}]})
        self.sent += 1
        time.sleep(self.chance.uniform(0.5, 2.0))

    def settle(self):
        def over():
            # A schedule may fire later than the wall clock says, so its task must have been seen.
            have_fired = self.due <= set((self.dir / "said").read_text().split())
            left = self.sure("GET", f"{self.project}/queues/work").body["size"]
            return have_fired and not left and not self.open("job")

        try:
            clusters.wait_until("all tasks end", SETTLE_S, over, 0.5)
            left = ""
        except clusters.Failed as failure:
            left = str(failure)
        states = collections.Counter()
        for task in self.ids:
            states[self.sure("GET", f"{self.project}/tasks/{task}").body["state"]] += 1
        said = (self.dir / "said").read_text().splitlines()
        self.note(left=left, states=states, due=len(self.due), messages=self.sent, asked=self.ids, said=said)

    @staticmethod
    def check(history):
        violations, runs = [], 0
        for line in history.of(Tasks.name):
            # A worker whose machine has lost its power has no payload any more.
            said = [(one.split() + [""])[:4] for one in line["said"]]
            starts = collections.Counter((task, attempt) for what, task, attempt, _ in said if what == "start")
            runs += len(starts)
            violations += [line["left"]] if line["left"] else []
            violations += [f"attempt {attempt} of task {task} began {count} times" for (task, attempt), count in starts.items() if count > 1]
            violations += [f"{what}: task {task}, attempt {attempt}" for what, task, attempt, _ in said if what in ("overlap", "too-many")]
            violations += [f"a task is {state}" for state in line["states"] if state != "complete"]
            ended = {task for what, task, _, _ in said if what == "end"}
            violations += [f"task {task} is complete, and never ended" for task in line["asked"] if task not in ended]
            # What made a task makes no other.
            by_payload = collections.defaultdict(set)
            for what, task, _, payload in said:
                by_payload[payload].add(task)
            wanted = [f"slot-{number}" for number in range(line["due"])] + [f"message-{number}" for number in range(line["messages"])]
            violations += [f"{payload} had {len(by_payload[payload])} tasks" for payload in wanted if len(by_payload[payload]) != 1]
        return violations, runs
