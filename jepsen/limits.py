"""The limit of a code, held by its own workers: never more at once, and soon as many again.

A worker takes one of as many locks as tasks may run; who finds none is one too many. There is always more to do,
so a lock that is free waits for the next task: for how long, its workers write down. Nodes are killed meanwhile: while
one is down, nobody may lead, and nobody knows which of its workers have ended.
"""

import argparse
import json
import pathlib
import random
import subprocess
import sys
import time

import testkit as clusters

BACKLOG = 200
# The file behind descriptor 9 is free when the worker is gone, and only then.
WORKER = """
for place in $(seq {limit}); do
  exec 9>>{dir}/place-$place
  flock -n 9 && break
  place=
done
[ -n "$place" ] || {{ echo $TASK_ID >> {dir}/too-many; exit 1; }}
echo "start $EPOCHREALTIME $TASK_ID" >&9
sleep {work_s}
echo "end $EPOCHREALTIME $TASK_ID" >&9
"""


class Run:
    def __init__(self, cluster, options):
        self.cluster = cluster
        self.options = options
        self.folder = options.dir.absolute() / "outside"
        self.folder.mkdir()
        self.samples = self.most = 0
        # From when to when a node was dead.
        self.deaths, self.dead = [], None

    def ask(self, method, rest, body=None):
        path = f"/v1/projects/{self.cluster.info['project_id']}{rest}"
        for url in random.sample(self.cluster.urls, 3):
            try:
                answer = clusters.request(url, method, path, self.cluster.info["token"], body, timeout_s=5.0)
            except (clusters.Unsent, clusters.Unknown):
                continue
            if answer.status < 300:
                return answer.body
        return None

    def run(self):
        limit, until = self.options.limit, time.monotonic() + self.options.seconds
        command = WORKER.format(limit=limit, dir=self.folder, work_s=self.options.work)
        (self.folder / "worker.sh").write_text(command)
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(self.cluster.directory)}
        upload = [self.cluster.binary, "code", "upload", "limited", "--command", f"bash {self.folder}/worker.sh",
                  "--max-concurrency", str(limit)]
        subprocess.run(upload, env=env, check=True, capture_output=True, timeout=30)
        next_kill = time.monotonic() + self.options.kill_every
        while time.monotonic() < until:
            code = self.ask("GET", "/codes/limited")
            if code is not None:
                self.samples += 1
                self.most = max(self.most, code["running"])
                if code["waiting"] < BACKLOG // 2:
                    self.ask("POST", "/tasks", {"tasks": [{"code": "limited"}] * BACKLOG})
            if self.options.kill_every and time.monotonic() > next_kill:
                self.kill()
                next_kill = time.monotonic() + self.options.kill_every
            self.look_after_dead()
            time.sleep(0.25)
        return self.judge()

    def kill(self):
        index = random.randrange(3)
        self.deaths.append((time.time(), None))
        self.cluster.kill(index + 1)
        self.dead = index

    def look_after_dead(self):
        if self.dead is not None and self.cluster.reads(self.dead):
            self.deaths[-1] = (self.deaths[-1][0], time.time())
            self.dead = None

    def judge(self):
        gaps, runs = [], 0
        for path in self.folder.glob("place-*"):
            rows = [line.split() for line in path.read_text().splitlines()]
            runs += sum(row[0] == "start" for row in rows)
            # One whose end is missing was killed.
            gaps += [(float(row[1]), float(then[1])) for row, then in zip(rows, rows[1:])
                     if (row[0], then[0]) == ("end", "start")]
        too_many = self.folder / "too-many"
        over = too_many.read_text().split() if too_many.exists() else []
        in_peace = [(begin, end) for begin, end in gaps
                    if not any(end > killed and (back is None or begin < back) for killed, back in self.deaths)]
        return {"limit": self.options.limit, "seconds": self.options.seconds, "kills": len(self.deaths),
                "runs": runs, "too_many": len(over), "samples": self.samples, "most_running": self.most,
                "idle_ms_p50": rank(gaps, 0.5), "idle_ms_p99": rank(gaps, 0.99),
                "idle_ms_p99_while_all_live": rank(in_peace, 0.99)}


def rank(gaps, share):
    """Of the lengths in ms, the one that this share does not exceed."""
    lengths = sorted(end - begin for begin, end in gaps)
    return round(1000 * lengths[int(share * (len(lengths) - 1))], 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--limit", type=int, default=5)
    parser.add_argument("--work", type=float, default=0.5, help="seconds that a task takes")
    parser.add_argument("--kill-every", type=float, default=0, help="seconds; 0 kills none")
    parser.add_argument("--result", type=pathlib.Path)
    options = parser.parse_args()
    try:
        with clusters.Cluster(options.binary, options.dir, fresh=True) as cluster:
            result = Run(cluster, options).run()
    except clusters.Failed as failure:
        sys.exit(str(failure))
    if options.result:
        options.result.write_text(json.dumps(result, indent=2) + "\n")
    print(json.dumps(result))
    sys.exit(1 if result["too_many"] or result["most_running"] > options.limit or not result["runs"] else 0)


if __name__ == "__main__":
    main()
