"""The time, CPU time and memory per unit of each feature, through each interface.

Each case runs with a small input and with one ten times as large, and its results are checked.
Within a case, the interfaces and DBOS take turns. `features_lab/cases.py` lists the cases.
"""

import argparse
import collections
import contextlib
import dataclasses
import pathlib
import unittest

import bench
import driver
import testkit as clusters
from features_lab import cases, report, tunnel
from features_lab.cases import SIZES, Case
from features_lab.lab import Lab
from features_lab.meter import Sample, metered
from testkit import skips


def sample(lab: Lab, case: Case, interface: str, size: str) -> Sample:
    options, client = lab.options, lab.client(interface)
    units = case.units(interface, size, options.seed, options.scale)
    fixture = case.fixture(lab, interface, case.function, case.inputs(units, options.seed), units)
    fixture.set_up()
    client.request({"load": case.load, "name": fixture.name, "inputs": fixture.inputs})
    fixture.wait_ready()
    with metered(lab.roots(interface), fixture.units) as found:
        client.request("run")
    if not fixture.is_right(outputs := client.request("outputs")):
        raise clusters.Failed(f"{case.name} through {interface} is wrong: {outputs!s:.300}")
    return found


def measure(lab: Lab, case: Case, samples: report.Samples) -> None:
    available = []
    for interface in case.interfaces:
        try:
            sample(lab, case, interface, "small")  # Warms the connections and the processes.
            available.append(interface)
        except unittest.SkipTest as reason:
            skips.report(f"features: {case.name} through {interface}", reason)
    sides = {name: {size: list[Sample]() for size in SIZES} for name in available}
    for interface in driver.alternating(available, lab.options.rounds):
        for size, rounds in sides[interface].items():
            rounds.append(sample(lab, case, interface, size))
    samples[case.name] = sides
    times = (
        f"{name} {report.number(report.median(report.time_ms, sizes['large']))}"
        for name, sizes in sides.items()
    )
    print(f"    {case.name}, ms per {case.unit}: {', '.join(times)}", flush=True)


def measure_tunnel(options: argparse.Namespace, some: list[Case], samples: report.Samples) -> None:
    # The first round is the warm-up.
    plan = [(case, size) for case in some for size in SIZES] * (options.rounds + 1)
    runs = [
        (one.load, one.units("tunnel", size, options.seed, options.scale)) for one, size in plan
    ]
    try:
        measured = list(zip(plan, tunnel.measure(options, runs), strict=True))
    except unittest.SkipTest as reason:
        skips.report("features: the tunnel", reason)
        return
    for (case, size), found in measured[len(some) * len(SIZES) :]:
        samples[case.name].setdefault("tunnel", {}).setdefault(size, []).append(found)


def print_report(
    options: argparse.Namespace, selected: list[Case], samples: report.Samples
) -> None:
    driver.print_table(report.costs(selected, samples))
    if len(beside_peer := report.peer(selected, samples)) > 1:
        driver.print_table(beside_peer)
    gaps = report.gaps(selected, samples)
    rows = [
        {"case": case, "interface": interface, "size": size, **dataclasses.asdict(one)}
        for case, sides in samples.items()
        for interface, sizes in sides.items()
        for size, rounds in sizes.items()
        for one in rounds
    ]
    figures = {"seed": options.seed, "samples": rows, "gaps": list(map(dataclasses.asdict, gaps))}
    driver.report(options, figures, report.ranking(gaps))


def parse() -> tuple[argparse.Namespace, list[Case]]:
    parser = driver.arguments(__doc__, rounds=3)
    add, words = parser.add_argument, [*(case.name for case in cases.CASES), *cases.INTERFACES]
    only = f"cases and interfaces; dbos includes python. One or more of: {', '.join(words)}"
    add("--only", nargs="+", choices=words, default=[], metavar="NAME", help=only)
    add("--seed", type=int, default=1, help="varies the inputs (default: 1)")
    add("--scale", type=float, default=1, help="a factor for the inputs' sizes, up to 3")
    add("--peers-python", required=True, help="a Python with tests/bench/requirements.txt")
    add("--rust-client", required=True, type=pathlib.Path, help="the example bench_features")
    options = parser.parse_args()
    # A job has at most 1,000 steps.
    if not 0 < options.scale <= 3:
        parser.error("--scale must be above 0, and at most 3")
    if not (selected := cases.select(options.only)):
        parser.error("--only: none of these cases has one of these interfaces")
    options.dir = options.dir.absolute()
    return options, selected


def main() -> None:
    options, selected = parse()
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    bench.share_machine()
    samples: report.Samples = collections.defaultdict(dict)
    tunnelled = [case for case in selected if "tunnel" in case.interfaces]
    try:
        with contextlib.ExitStack() as stack:
            lab = Lab(options, stack)
            for case in selected:
                if case not in tunnelled:
                    measure(lab, case, samples)
        if tunnelled:
            measure_tunnel(options, tunnelled, samples)
    finally:
        if samples:
            print_report(options, selected, samples)
    directory.remove()


if __name__ == "__main__":
    driver.run(main)
