"""What moving a backlog to a new revision costs another project in throughput, on three nodes.

One move is too short to measure, so the same backlog is moved several times a second.
"""

import argparse
import concurrent.futures
import statistics
import threading
import time

import bench
import driver
import testkit as clusters
from backup import LOAD
from flow import submit
from loads import Project, connect, create_project, new_cluster, run_load

CODE = {"command": "true", "revision_policy": "pinned", "move_waiting": True}
PAUSE_S = 0.2


def move(cluster: clusters.Cluster, project: Project, tasks: int, stop: threading.Event) -> float:
    """Moves the backlog until `stop`. Returns the median milliseconds per move."""
    times = []
    with connect(cluster, project, 0) as api:
        while not stop.wait(PAUSE_S):
            started = time.monotonic()
            moved = api.call("PUT", "/codes/job", CODE).get("moved", 0)
            times.append(1000 * (time.monotonic() - started))
            if moved != tasks:
                raise clusters.Failed(f"{moved} of {tasks} tasks were moved")
    return statistics.median(times)


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> driver.Figures:
    backlog, busy = create_project(cluster, "backlog"), create_project(cluster, "busy")
    with connect(cluster, backlog, 0) as api:
        api.call("PUT", "/codes/job", CODE)
        api.call("POST", "/codes/job/pause")
        submit(api, [{"code": "job"}] * options.tasks)
    figures: driver.Figures = {"alone_per_s": [], "during_per_s": [], "move_ms": []}
    for side in driver.alternating(("alone", "during"), options.rounds):
        stop, moves = threading.Event(), None
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            if side == "during":
                moves = pool.submit(move, cluster, backlog, options.tasks, stop)
            try:
                load = run_load(cluster, busy, LOAD, options.secs)
            finally:
                stop.set()
        figures[f"{side}_per_s"].append(load.messages_per_s)
        if moves:
            figures["move_ms"].append(moves.result())
    return figures


def table(figures: driver.Figures) -> driver.Table:
    median = {name: f"{statistics.median(values):,.0f}" for name, values in figures.items()}
    kept = driver.ratio(figures["during_per_s"], figures["alone_per_s"])
    return [
        ["figure", "without moves", "during moves", "result", "target"],
        ["messages/s", median["alone_per_s"], median["during_per_s"], kept, "over 80%"],
        ["ms per move", "", median["move_ms"], "", ""],
    ]


def main() -> None:
    parser = driver.arguments(__doc__, secs=4, rounds=4)
    parser.add_argument("--tasks", type=driver.positive, default=100_000, help="waiting tasks")
    options = parser.parse_args()
    bench.share_machine()
    with new_cluster(options.binary, options.dir) as cluster:
        figures = measure(options, cluster)
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)
