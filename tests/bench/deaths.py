"""How soon the tasks of a node that dies run on another one.

Round after round, each node in turn: tasks run on all of them, one gets `kill -9` and stays away, and its tasks write down
when they begin again. Nobody else may know that their first workers have ended: so their lease and their grace have to run out.
"""

import json
import subprocess
import time

import testkit as clusters
import driver

# As many as the others have slots for.
TASKS = 6
AGAIN_S_MAX = 120


def lines(path):
    """When which attempt of a task began, as its workers have written it down."""
    rows = [line.split() for line in path.read_text().splitlines()] if path.exists() else []
    return {(task, int(attempt)): float(began) for began, task, attempt in rows}


def all_runners_active(cluster: clusters.Cluster) -> bool:
    response = clusters.request(cluster.urls[0], "GET", "/v1/runners", cluster.info["admin_token"])
    runners = response.body["runners"] if response.status == 200 else []
    return sum(runner["state"] == "active" for runner in runners) == len(cluster.urls)


def one_round(cluster, victim, starts):
    """Kills `victim`; gives how many seconds later each of its tasks has begun again."""
    project, token = f"/v1/projects/{cluster.info['project_id']}", cluster.info["token"]
    others = [node["http"] for node in cluster.info["nodes"] if node["id"] != victim]

    def ask(method, path, body=None):
        answer = clusters.request(others[0], method, project + path, token, body, timeout_s=10.0)
        if answer.status >= 300:
            raise clusters.Failed(f"{method} {path}: {answer}")
        return answer.body

    # A node serves requests before its runner has joined.
    clusters.wait_until("all runners are active", 30, lambda: all_runners_active(cluster))
    ids = ask("POST", "/tasks", {"tasks": [{"code": "long"}] * TASKS})["ids"]
    clusters.wait_until("all run", 30, lambda: all((task, 1) in lines(starts) for task in ids))
    runners = {task: ask("GET", f"/tasks/{task}")["attempts"][0]["runner"] for task in ids}
    moved = [task for task in ids if runners[task] == f"node-{victim}"]
    if not moved:
        raise clusters.Failed(f"node {victim} has no task to recover: {runners}")
    cluster.kill(victim)
    died_at = time.time()
    clusters.wait_recovered("they run again", AGAIN_S_MAX, lambda: all((task, 2) in lines(starts) for task in moved))
    again = lines(starts)
    if any((task, 2) in again for task in set(ids) - set(moved)):
        raise clusters.Failed("a task runs again whose node lives")
    for task in ids:
        ask("POST", f"/tasks/{task}/cancel")
    return [again[task, 2] - died_at for task in moved]


def run(options):
    starts, times = options.dir.absolute() / "starts", []
    command = f'echo "$(date +%s.%N) $TASK_ID $TASK_ATTEMPT" >> {starts}; exec sleep 600'
    for number in range(options.rounds):
        starts.unlink(missing_ok=True)
        # A restarted cluster could list a runner as active from its previous lease.
        with clusters.Cluster(options.binary, options.dir / "cluster", fresh=True, restart=False) as cluster:
            env = {**clusters.own_environment(), "BESSEMER_DIR": str(cluster.directory)}
            subprocess.run([options.binary, "code", "upload", "long", "--command", command], env=env, check=True,
                           capture_output=True, timeout=30)
            times += one_round(cluster, number % 3 + 1, starts)
    times.sort()
    at = lambda percent: round(times[-(-len(times) * percent // 100) - 1], 1)  # noqa: E731
    return {"deaths": options.rounds, "tasks": len(times), "again_s_p50": at(50), "again_s_p99": at(99), "again_s_max": at(100)}


def main():
    options = driver.arguments(__doc__, rounds=20).parse_args()
    options.dir.mkdir(parents=True, exist_ok=True)
    result = run(options)
    print(json.dumps(result, indent=1))
    driver.report(options, result)


if __name__ == "__main__":
    driver.run(main)
