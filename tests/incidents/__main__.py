"""Runs the incidents, prints their table, and fails if Bessemer does worse than Celery on Redis."""

import argparse
import concurrent.futures
import contextlib
import json
import pathlib
import re
import shutil
import sys

import testkit
from incidents.scenarios import BEYOND_GRACE, INCIDENTS, Run
from incidents.systems import Bessemer, Redis

SYSTEMS = {"redis": Redis, "bessemer": Bessemer}
# Each kind on Bessemer, with the kind on Redis that it must match.
PEERS = {"celery": "celery", "acks_late": "acks_late", "python": "acks_late", "node": "acks_late"}
FAULTS = ("never_ran", "cut_short", "unfinished", "ran_twice")
COUNTS = ("accepted", *FAULTS, "rerun_s")


def run_one(system_name, incident, directory):
    """Needs a process of its own, because the Celery application is configured at its import."""
    with contextlib.ExitStack() as stack:
        system = SYSTEMS[system_name](directory, stack)
        system.start()
        run = Run(system)
        INCIDENTS[incident](run)
        (directory / "counts.json").write_text(json.dumps(run.counts()))


def run_in_process(system, incident, root):
    directory = root / re.sub(r"\W+", "-", f"{incident} {system}")
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    command = [sys.executable, "-m", "incidents", "--dir", directory, "--one", system, incident]
    env = {"BESSEMER_BINARY": testkit.binary()}
    if testkit.spawn(*command, log=directory / "log", env=env).wait() != 0:
        raise testkit.Failed(f"{incident} on {system}: {(directory / 'log').read_text()[-2000:]}")
    print(f"done: {incident} on {system}", flush=True)
    return json.loads((directory / "counts.json").read_text())


def table(results):
    columns = [(name, kind) for name, system in SYSTEMS.items() for kind in system.kinds]
    lines = [["incident", *(f"{name} {kind}" for name, kind in columns)]]
    lines.append(["---"] * len(lines[0]))
    for incident, result in results.items():
        found = (result[name].get(kind) for name, kind in columns)
        cells = (" / ".join(str(one[it]) for it in COUNTS if it in (one or ())) for one in found)
        lines.append([incident, *cells])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def violations(results):
    for incident, result in results.items():
        for kind, peer in PEERS.items():
            own, other = result["bessemer"].get(kind, {}), result["redis"].get(peer, {})
            if own.get("accepted", 0) < other.get("accepted", 0):
                yield f"{incident}: {kind} refused jobs that Redis accepted"
            for count in FAULTS:
                is_expected = (incident, count) == (BEYOND_GRACE, "cut_short") and kind != "celery"
                if own.get(count, 0) > other.get(count, 0) and not is_expected:
                    yield f"{incident}: {count} is {own[count]} for {kind}, which is above Redis"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--dir", type=pathlib.Path, required=True, help="for the logs and ledgers")
    parser.add_argument("--result", type=pathlib.Path, help="a JSON file for the counts")
    parser.add_argument("--only", action="append", choices=list(INCIDENTS), metavar="INCIDENT")
    parser.add_argument("--jobs", type=int, default=4, help="runs at once; they mostly wait")
    parser.add_argument("--one", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.one:
        return run_one(*options.one, options.dir)
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        runs = {
            name: {one: pool.submit(run_in_process, one, name, options.dir) for one in SYSTEMS}
            for name in options.only or INCIDENTS
        }
    results = {name: {one: runs[name][one].result() for one in SYSTEMS} for name in runs}
    if options.result:
        options.result.write_text(json.dumps(results, indent=2) + "\n")
    print(f"Each cell has: {', '.join(COUNTS)}.\n{table(results)}")
    return "\n".join(f"FAILED {problem}" for problem in violations(results)) or None


if __name__ == "__main__":
    sys.exit(main())
