"""Runs the scenarios of workers, or measures the tunnel."""

import argparse
import json
import pathlib
import statistics
import time
from collections.abc import Callable
from typing import Any

import testkit as clusters
from egress_lab.site import SPARE, Violation
from egress_lab.workers import callers, faults, usage
from egress_lab.workers.site import WorkerSite

FAULTS = [
    faults.killed_holder,
    faults.partitioned_holder,
    faults.partitioned_worker,
    faults.stopped_holder,
    faults.planned_move,
    faults.no_holder,
    faults.revoked_token,
]
OTHERS = [usage.interruptions, usage.kinds_of_workers, usage.without_capture, usage.nat_gateway]
ROUNDS, CONNECTIONS, MEGABYTES = 5, 500, 300


def step(scenario: Callable[[Any], object], subject: object) -> None:
    began = time.monotonic()
    try:
        scenario(subject)
    finally:
        print(f"    {time.monotonic() - began:5.1f} s  {scenario.__name__}", flush=True)


def check(site: WorkerSite, is_short: bool) -> None:
    step(usage.assignment_and_sockets, site)
    step(callers.strangers, site)
    shop = faults.Shop(site)
    for fault in FAULTS[:1] if is_short else FAULTS:
        step(fault, shop)
    shop.finish()
    if not is_short:
        for scenario in OTHERS:
            step(scenario, site)


def peak_mb(pid: int) -> float:
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split("VmHWM:")[1].split()[0]) / 1000


def measure(site: WorkerSite) -> dict[str, dict[str, float]]:
    """Medians of alternating rounds: without egress, through the holder, and through a relay."""
    nodes, workers = {"direct": 1, "holder": 1, "relayed": 2}, {}
    site.cli("egress", "assign", SPARE, "--set", "measured")
    for project, node in nodes.items():
        site.add_project(project)
        if project != "direct":
            site.cli("egress", "assign", "--set", "measured", "--project", project)
        url = site.machines[node].entry()["http"]
        workers[project] = site.start_worker(site.token(project), "probes", url=url).ready()
    rounds = [
        {project: site.invoke(project, "measure", CONNECTIONS, MEGABYTES) for project in nodes}
        for _ in range(ROUNDS)
    ]
    found = {}
    for project, worker in workers.items():
        own = [one[project] for one in rounds]
        found[project] = {key: statistics.median(one[key] for one in own) for key in own[0]}
        found[project]["worker_peak_mb"] = peak_mb(worker.process.pid)
        found[project]["node_peak_mb"] = peak_mb(site.machines[nodes[project]].pid)
        print(f"{project:8}", *(f"{key} {value:.2f}" for key, value in found[project].items()))
    return found


def run(options: argparse.Namespace, cgroup: str) -> int:
    """Returns the exit status of `./dev egress`."""
    site = WorkerSite(options.binary, options.dir, cgroup, options.groups)
    try:
        site.start()
        if not options.bench:
            check(site, options.short)
        elif (figures := measure(site)) and options.result:
            options.result.write_text(json.dumps(figures, indent=2) + "\n")
        if site.wrongs:
            raise Violation("; ".join(site.wrongs))
    except clusters.Failed as failure:
        print(f"    FAILED: {failure}\n    the logs of nodes and workers are in {options.dir}")
        return 1 if isinstance(failure, Violation | clusters.NotRecovered) else 2
    return 0
