"""How soon a project's tasks begin in slots of its own, while another project floods the cluster and a node dies.

Three nodes, and machines that serve one pool alone, of which the project has reserved some slots. Its tasks come one by
one: first alone, then beside the flood, which wants every slot there is, and then once more while the leader is killed,
and with it a machine of the pool. With `--containers` these machines run all in containers that are used again, on one engine.
"""

import argparse
import contextlib
import json
import pathlib
import subprocess
import sys
import time
import types

import cluster as clusters
import containers
import remote
import starts

MACHINES = 4  # with two slots each
RESERVED = 4
FLOOD = 4000
START_WITHIN_MS = 250


class Client:
    """One project's. Asks any node that answers."""

    def __init__(self, cluster, project, token):
        self.cluster, self.path, self.token = cluster, f"/v1/projects/{project}", token

    def ask(self, method, path, body=None, key=None):
        deadline = time.monotonic() + 30
        while True:
            for url in self.cluster.urls:
                try:
                    answer = clusters.request(url, method, self.path + path, self.token, body, key, 5.0)
                    if answer.status < 300:
                        return answer.body
                    if answer.status < 500:
                        raise clusters.Failed(f"{method} {path}: {answer}")
                except (clusters.Unsent, clusters.Unknown):
                    pass
            if time.monotonic() > deadline:
                raise clusters.Failed(f"{method} {path}: nobody answers")

    def begun(self, number):
        """How many ms after it was submitted a task has begun."""
        sent = time.time_ns()
        task = {"code": "date", "pool": "own"}
        found = self.ask("POST", "/tasks", {"tasks": [task]}, key=f"date-{sent}-{number}")["ids"][0]
        ended = lambda: self.ask("GET", f"/tasks/{found}?wait_ms=5000")["state"] == "complete"  # noqa: E731
        clusters.wait_until("it has ended", 60, ended, 0.001)
        # Such a log is a number in JSON, too.
        return (int(self.ask("GET", f"/tasks/{found}/log")) - sent) / 1e6


def percentiles(times):
    times = sorted(times)
    return {"p50_ms": round(times[len(times) // 2], 1), "p99_ms": round(times[len(times) * 99 // 100], 1),
            "max_ms": round(times[-1], 1)}


def measure(options, cluster, engine):
    folder = options.dir.absolute() / "machines"
    folder.mkdir()
    scene = types.SimpleNamespace(folder=folder, cluster=cluster, token=folder / "token")
    admin = cluster.info["admin_token"]

    def run(*words):
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(cluster.directory)}
        done = subprocess.run([cluster.binary, *words], env=env, capture_output=True, text=True, timeout=60)
        if done.returncode:
            raise clusters.Failed(f"{words}: {done.stderr}")
        return done.stdout.strip()

    scene.token.write_text(run("pool", "token", "own", "--token", admin))
    words, reuse = ["--pools", "own"], []
    if engine:
        engine.docker("import", "--change", "ENV PATH=/bin", "-", starts.IMAGE, input=containers.image(date="date", sh="dash"))
        words += ["--container-engine", str(engine.socket), "--container-images", f"={starts.IMAGE}"]
        reuse = ["--reuse"]
    machines = [remote.Runner(scene, f"machine-{number}", words=words) for number in range(MACHINES)]
    own = cluster.info["project_id"]
    slots = lambda: any(  # noqa: E731
        pool["name"] == "own" and pool["slots"] == 2 * MACHINES for pool in json.loads(run("pool", "list", "--json"))["pools"])
    clusters.wait_until("all machines are there", 30, slots)
    run("pool", "set", "own", "--reserve", f"{own}={RESERVED}", "--start-within-ms", str(START_WITHIN_MS), "--token", admin)
    other = run("project", "create", "flood", "--token", admin)
    token = run("token", "create", "--project", other, "--role", "member", "--token", admin)
    run("code", "upload", "date", "--command", "date +%s%N", *reuse)
    # All on this machine: such that end together would take its processors together.
    run("code", "upload", "nap", "--command", "sleep 1.$(date +%N)", "--project", other, "--token", token, *reuse)
    client, flood = Client(cluster, own, cluster.info["token"]), Client(cluster, other, token)
    client.begun("first")
    idle = [client.begun(number) for number in range(options.tasks)]
    for part in range(FLOOD // 100):
        tasks = [{"code": "nap", "pool": "own" if part % 2 else "default"}] * 100
        flood.ask("POST", "/tasks", {"tasks": tasks}, key=f"flood-{part}")
    time.sleep(1)
    flooded = [client.begun(number) for number in range(options.tasks)]
    cluster.kill(cluster.leader())
    machines[0].process.kill()
    killed = [client.begun(number) for number in range(options.tasks)]
    waiting = flood.ask("GET", "/codes/nap")["waiting"]
    if waiting < 100:
        raise clusters.Failed("the flood has run off")
    pool = next(pool for pool in json.loads(run("pool", "list", "--json"))["pools"] if pool["name"] == "own")
    for machine in machines[1:]:
        machine.process.terminate()
    for machine in machines:
        machine.process.wait(20)
    return {"idle": percentiles(idle), "flooded": percentiles(flooded), "killed": percentiles(killed), "tasks": options.tasks,
            "start_within_ms": START_WITHIN_MS, "late": pool["late"], "punctual": pool["punctual"]}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--tasks", type=int, default=400, help="in each of the three parts")
    parser.add_argument("--containers", action="store_true")
    parser.add_argument("--result", type=pathlib.Path)
    options = parser.parse_args()
    if options.containers and containers.missing():
        sys.exit(f"cannot measure: {containers.missing()}")
    containers.emptied(options.dir)
    try:
        engines = containers.Engine(options.dir) if options.containers else contextlib.nullcontext()
        with engines as engine, clusters.Cluster(options.binary, options.dir / "cluster", fresh=True) as cluster:
            result = measure(options, cluster, engine)
    except clusters.Failed as failure:
        sys.exit(str(failure))
    text = json.dumps(result, indent=1) + "\n"
    print(text, end="")
    if options.result:
        options.result.write_text(text)


if __name__ == "__main__":
    main()
