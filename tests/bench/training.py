"""Work for a program that counts which ways it takes: by those counts the one that is shipped is laid out.

What is not done here is compiled to be small rather than fast. So beside the loads of the bench there are tasks, and the
storage alone, which would else be an easy measure. Only processes that end by themselves write their counts.
"""

import argparse
import sys

import bench
import testkit as clusters
import driver
import jobs_cluster
from jobs_drain import HERE, OnBessemer, drain
from jobs_load import closed_loop


def run_jobs(options: argparse.Namespace) -> None:
    """Backlogs on a worker, Celery's calls, and invocations of a deployed handler."""
    with jobs_cluster.started(argparse.Namespace(**vars(options), set=[]), "jobs") as system:
        for threads, count, wait_s in (1, 5000, 0), (8, 20_000, 0), (100, 30_000, 0), (100, 3000, 0.2):
            drain(OnBessemer(system.cluster, "drain_sdk", "drain_sdk", "--threads", threads), count, wait_s)
        celery = OnBessemer(system.cluster, "latency_celery", "--celery", "latency_celery:app")
        with celery.working():
            clusters.execute(sys.executable, HERE / "latency_celery.py", 2, env=celery.worker_env)
        source = options.dir / "echo.py"
        source.write_text("def handler(event, context):\n    return event\n")
        system.cli("code", "upload", "job", source, "--runtime", "python", "--handler", "echo.handler")
        closed_loop(system, system.connect, 8, options.secs, 0)


def main():
    options = driver.arguments(__doc__, secs=4).parse_args()
    bench.share_machine()
    with clusters.Cluster(options.binary, options.dir, fresh=True) as cluster:
        cluster.wait_leader()
        for load in bench.LOADS:
            print(f"    {load}: {bench.bench(options, cluster, load)['messages_per_s']:.0f} messages/s", flush=True)
        who = ["--url", cluster.urls[0], "--token", cluster.info["token"], "--project", cluster.info["project_id"]]
        bench.run([options.binary, "bench", "tasks", "--json", "--timed", 100, "--empty", 500, *who], 120)
        bench.limit(options, 100)
    run_jobs(options)


if __name__ == "__main__":
    driver.run(main)
