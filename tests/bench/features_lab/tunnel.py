"""A worker's egress tunnel, in the network lab of `jepsen/egress.py`.

The lab has namespaces of its own without a link to the outside, so it runs as a separate program.
That program meters its own processes.
"""

import argparse
import dataclasses
import functools
import json
import os
import pathlib
import sys
import unittest
from typing import Any

import egress
import testkit as clusters
from egress_lab import isolation
from features_lab.meter import Sample, metered
from testkit import skips

PROJECT = "holder"
# A load and its units.
Run = tuple[str, int]


def measure(options: argparse.Namespace, runs: list[Run]) -> list[Sample]:
    """Raises SkipTest if the lab cannot run on this machine."""
    if lacking := egress.lacking():
        raise unittest.SkipTest(lacking)
    directory, result = options.dir / "tunnel", options.dir / "tunnel.json"
    words = [os.path.abspath(options.binary), directory, result, json.dumps(runs)]
    env = {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = clusters.execute(sys.executable, "-m", __name__, *words, env=env, status=None)
    if done.returncode == skips.STATUS:
        raise unittest.SkipTest(done.stdout)
    if done.returncode:
        raise clusters.Failed(f"the tunnel's lab has failed: {done.stdout}{done.stderr}")
    return [Sample(**one) for one in json.loads(result.read_text())]


def sample(site: Any, worker_pid: int, load: str, units: int) -> Sample:
    """The time is the job's own, because the lab polls for its result."""
    servers = [machine.pid for machine in site.machines.values()]
    arguments = (units, 0) if load == "connect" else (1, units)
    with metered({"servers": servers, "workers": [worker_pid]}, units) as found:
        figures = site.invoke(PROJECT, "measure", *arguments)
    if load == "connect":
        found.seconds = units * figures["connect_ms"] / 1000
    else:
        found.seconds = units / figures["upload_mb_s"] + units / figures["download_mb_s"]
    return found


def run_lab(binary: str, directory: str, result: str, runs: str, cgroup: str) -> int:
    from egress_lab.site import SPARE
    from egress_lab.workers.site import WorkerSite

    site = WorkerSite(pathlib.Path(binary), pathlib.Path(directory), cgroup, 1)
    site.start()
    site.add_project(PROJECT)
    site.cli("egress", "assign", SPARE, "--project", PROJECT)
    url = site.machines[1].entry()["http"]
    worker = site.start_worker(site.token(PROJECT), "probes", url=url).ready()
    site.engine_started.result()  # Its start would compete with the first loads.
    samples = [sample(site, worker.process.pid, *run) for run in json.loads(runs)]
    site.expect_sources(SPARE)
    pathlib.Path(result).write_text(json.dumps(list(map(dataclasses.asdict, samples))))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(isolation.run(functools.partial(run_lab, *sys.argv[1:])))
    except isolation.Unavailable as reason:
        print(reason)
        sys.exit(skips.STATUS)
