"""What a cluster does, beside what the disks under it allow: `bessemer bench queue` and `bench limit`.

Runs each load of LOADS in turns, ROUNDS times, on one fresh cluster, each followed by the storage alone
with as many messages for each sync as were seen under that load. Figures are medians; processor time is
what the kernel charged to each process. The term is read before and after: under load and without faults
it must not grow, so every step is a false election.
"""

import json
import os
import pathlib
import resource
import statistics
import subprocess
import sys
import time
import urllib.request

import testkit as clusters
import driver

BODY_BYTES = 1024
# (through streams, clients, messages per request, queues)
LOADS = [
    (False, 1, 1, 1),
    (False, 64, 1, 8),
    (False, 256, 1, 8),
    (False, 16, 100, 4),
    (True, 64, 1, 8),
    (True, 256, 1, 8),
    (True, 16, 100, 4),
]
SYNCS = "bessemer_log_syncs_total"
PARTS = ["parse", "propose", "append", "network", "apply", "respond"]
LIMIT_SECS = 4
# Of a core: little more than nodes take that nobody asks anything.
CALM = 0.05


def share_machine():
    """Lets everything that is started from now on work until it waits by itself: nodes and clients have few cores
    together, and would else interrupt each other for every message."""
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def run(command, seconds):
    """The last line of the program's output, as JSON."""
    command = [str(word) for word in command]
    done = subprocess.run(
        command, env=clusters.own_environment(), capture_output=True, text=True, timeout=seconds
    )
    if done.returncode != 0:
        raise clusters.Failed(f"{' '.join(command)}: {done.stderr[-800:]}")
    sys.stderr.write(done.stderr)
    return json.loads(done.stdout.strip().splitlines()[-1])


def command(options, cluster, load):
    """The words that put `load` on `cluster` for `options.secs` seconds."""
    streams, clients, batch, queues = load
    words = [options.binary, "bench", "queue", "--json", "--token", cluster.info["token"]]
    words += ["--project", cluster.info["project_id"]]
    for url in cluster.urls:
        words += ["--url", url]
    words += ["--clients", clients, "--batch", batch, "--size", BODY_BYTES]
    words += ["--queues", queues, "--secs", options.secs, "--warmup-secs", 1]
    words += ["--grpc"] if streams else []
    return [str(word) for word in words]


def bench(options, cluster, load):
    return run(command(options, cluster, load), options.secs + 90)


def limit(options, group):
    command = [options.binary, "bench", "limit", "--json", "--dir", options.dir]
    command += ["--group", group, "--size", BODY_BYTES, "--secs", LIMIT_SECS]
    return run(command, LIMIT_SECS + 60)["messages_per_s"]


def processor_s(pid):
    """User and system time of a process so far."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def stolen_s():
    """Time so far in which this virtual machine had work for a core, and its host ran something else."""
    return int(pathlib.Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def counted(cluster, name):
    """A counter of the nodes, on average."""
    total = 0.0
    for node in cluster.info["nodes"]:
        with urllib.request.urlopen(node["metrics"], timeout=10) as answer:
            lines = answer.read().decode().splitlines()
        total += sum(float(line.split()[-1]) for line in lines if line.startswith(name))
    return total / len(cluster.info["nodes"])


def busiest(cluster, seconds):
    """Share of a core that the busiest node takes meanwhile."""
    pids = [node["pid"] for node in cluster.reload()["nodes"]]
    before, began = [processor_s(pid) for pid in pids], time.monotonic()
    time.sleep(seconds)
    return max(processor_s(pid) - old for pid, old in zip(pids, before)) / (time.monotonic() - began)


def calm(cluster, look_s=0.5):
    """Waits until the nodes have put in order what was written before; for two minutes at most."""
    for _ in range(int(120 / look_s)):
        if busiest(cluster, look_s) < CALM:
            return


def measure(options, cluster, load):
    """One run of one load, and of the storage after it."""
    def spent():
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return {
            "node": counted(cluster, "bessemer_process_cpu_seconds_total"),
            **{part: counted(cluster, f'bessemer_step_cpu_seconds_total{{step="{part}"}}') for part in PARTS},
            "clients": children.ru_utime + children.ru_stime,
            "syncs": counted(cluster, SYNCS),
        }

    before = spent()
    result = bench(options, cluster, load)
    # The second of warming up was worked through as well.
    messages = result["messages_per_s"] * (options.secs + 1)
    used = {name: value - before[name] for name, value in spent().items()}
    group = max(1, round(messages / max(1.0, used["syncs"])))
    calm(cluster)
    return {
        "messages_per_s": result["messages_per_s"],
        "group": group,
        "limit_per_s": limit(options, group),
        **{f"{name}_us": used[name] * 1e6 / max(1.0, messages) for name in ["node", *PARTS]},
        "client_us": used["clients"] * 1e6 / max(1.0, messages),
        "errors": sum(result["errors"].values()),
        "steps": result["steps"],
    }


def medians(runs):
    """Of each number over the runs; a step's times too."""
    def median(of):
        return round(statistics.median(of(run) for run in runs), 3)

    numbers = [name for name in runs[0] if name != "steps"]
    row = {name: median(lambda run, name=name: run[name]) for name in numbers}
    row["errors"] = sum(run["errors"] for run in runs)
    row["limit_share"] = median(lambda run: run["messages_per_s"] / run["limit_per_s"])
    row["steps"] = {
        step: {
            name: median(lambda run, step=step, name=name: run["steps"][step][name])
            for name in ("p50_ms", "p99_ms")
        }
        for step in runs[0]["steps"]
    }
    return row


def term(cluster):
    return max(status["term"] for status in map(cluster.status, range(3)) if status)


def main():
    options = driver.arguments(__doc__, secs=10, rounds=5).parse_args()
    share_machine()
    runs, elections, load_s = {load: [] for load in LOADS}, 0, 0.0
    with clusters.Cluster(options.binary, options.dir, fresh=True) as cluster:
        cluster.wait_leader()
        for _ in range(options.rounds):
            for load in LOADS:
                before, began = term(cluster), time.monotonic()
                runs[load].append(measure(options, cluster, load))
                load_s += time.monotonic() - began
                elections += term(cluster) - before
                rate = runs[load][-1]["messages_per_s"]
                print(f"    {load}: {rate:.0f} messages/s", flush=True)
    names = ("streams", "clients", "batch", "queues")
    figures = {
        "nodes": 3,
        "rounds": options.rounds,
        "body_bytes": BODY_BYTES,
        "loads": [{"load": dict(zip(names, load)), **medians(runs[load])} for load in LOADS],
        "false_elections": elections,
        "load_seconds": round(load_s, 1),
    }
    driver.report(options, figures)


if __name__ == "__main__":
    driver.run(main)
