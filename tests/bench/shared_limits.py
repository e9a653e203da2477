"""The job rate under a shared limit, relative to a function's own limit of the same value.

docs/project/performance.md describes the method. Under a shared limit per key, every start and end
also updates the key's shared row and its row in each function, and a start makes the node read the
other functions' next tasks again.
"""

import argparse
import collections
import statistics

import bench
import driver
import testkit as clusters
from capacity_support import configured, drain, working
from driver import positive
from flow import Task
from jobs_cluster import Bessemer

FUNCTIONS = ("job", "other")
SIDES = ("shared", "own")
# Half of the worker's threads, so that the limit decides when a task starts.
CONCURRENCY = 16
KEY_CONCURRENCY = 2
KEYS = CONCURRENCY // KEY_CONCURRENCY
SETTINGS = {"concurrency_max": CONCURRENCY, "key_concurrency": KEY_CONCURRENCY}
WARMUP_TASKS = 500


def configure(system: Bessemer, side: str, setting: str, codes: tuple[str, ...]) -> None:
    """Own limits divide the value among the functions, so that as many tasks run on both sides."""
    unlimited = dict.fromkeys(SETTINGS, 0)
    own = {"limit": "none", setting: SETTINGS[setting] // len(codes)}
    with system.api() as api:
        api.call("PATCH", "/limits/outside", unlimited | {setting: SETTINGS[setting]})
        for code in codes:
            limits = own if side == "own" else {"limit": "outside"}
            api.call("PATCH", f"/codes/{code}/limits", unlimited | limits)


def new_tasks(count: int, setting: str, codes: tuple[str, ...]) -> list[Task]:
    """Every function has tasks of every key."""
    tasks = [{"code": codes[number % len(codes)]} for number in range(count)]
    if setting == "key_concurrency":
        for number, task in enumerate(tasks):
            task["key"] = f"customer-{number // len(codes) % KEYS}"
    return tasks


def measure(
    options: argparse.Namespace, system: Bessemer, setting: str, codes: tuple[str, ...]
) -> dict[str, driver.Figures]:
    figures: dict[str, driver.Figures] = collections.defaultdict(lambda: {s: [] for s in SIDES})
    for side in driver.alternating(SIDES, options.rounds):
        configure(system, side, setting, codes)
        result = drain(system, new_tasks(options.jobs, setting, codes))
        figures["jobs/s"][side].append(result.jobs / result.seconds)
        figures["the nodes' CPU per job"][side].append(result.cpu_s["servers"] / result.jobs)
        figures["log entries per job"][side].append(result.entries / result.jobs)
        print(f"    {setting}, {side}: {result.jobs} jobs in {result.seconds:.1f} s", flush=True)
    return figures


def table(cases: dict[str, dict[str, driver.Figures]]) -> driver.Table:
    names = list(next(iter(cases.values())))
    rows = [["limit", "own limit, jobs/s", *(f"{name}, shared to own" for name in names)]]
    for case, figures in cases.items():
        ratios = (driver.ratio(sides["shared"], sides["own"]) for sides in figures.values())
        rows.append([case, f"{statistics.median(figures['jobs/s']['own']):,.0f}", *ratios])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, rounds=6)
    parser.add_argument("--jobs", type=positive, default=5000, help="per round (default: 5000)")
    parser.add_argument("--nodes", type=positive, default=3, help="cluster size (default: 3)")
    options = parser.parse_args()
    # Refuses a directory that has other contents.
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    cases = {}
    with configured(options.binary, directory.directory / "cluster", options.nodes) as cluster:
        system = Bessemer(cluster.start(), None)
        with working(system):
            drain(system, [{"code": code} for code in FUNCTIONS] * WARMUP_TASKS)
            for setting in SETTINGS:
                for label, codes in ("one function", FUNCTIONS[:1]), ("two functions", FUNCTIONS):
                    cases[f"{setting}, {label}"] = measure(options, system, setting, codes)
    print("    target: at least 90% of the jobs/s")
    driver.report(options, cases, table(cases))
    directory.remove()


if __name__ == "__main__":
    driver.run(main)
