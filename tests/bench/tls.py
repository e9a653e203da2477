"""Throughput with TLS as a ratio of clear text, in one run: part of `./dev compare`.

One binary runs two clusters of three nodes, which take turns. One has TLS for clients and mutual
TLS between nodes. The script fails only if a measurement could not be made. To run it alone:

    PYTHONPATH=tests python3 tests/bench/tls.py --binary BINARY --dir DIR
"""

import argparse
import json
import pathlib
import signal
import statistics
import sys
from collections import defaultdict

import bench
import cluster as clusters
from release import LOADS, Rounds, measure_throughput, positive, ratio

TARGET = 0.85


def table(rounds: Rounds) -> str:
    rows = [["messages/s", "clear text", "TLS", "TLS / clear text", "target"], ["---"] * 5]
    for label in LOADS:
        clear, tls = rounds["clear"][label], rounds["tls"][label]
        medians = [f"{statistics.median(rates):,.0f}" for rates in (clear, tls)]
        rows.append([label, *medians, ratio(tls, clear), f"{TARGET:.0%}"])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--result", type=pathlib.Path, help="JSON file for every round")
    parser.add_argument("--secs", type=positive, default=3, help="measured seconds of each load")
    parser.add_argument("--rounds", type=positive, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    bench.share_machine()
    rounds: Rounds = {"clear": defaultdict(list), "tls": defaultdict(list)}
    try:
        measure_throughput(dict.fromkeys(rounds, options.binary), options, rounds)
    except clusters.Failed as failure:
        sys.exit(f"could not measure: {failure}")
    machine = bench.machine()
    if options.result:
        options.result.write_text(json.dumps({"machine": machine, **rounds}, indent=1) + "\n")
    print(f"\n{table(rounds)}\n")
    print(f"{machine['cores']} cores, {machine['processor']}")
    print(f"medians of {options.rounds} rounds of {options.secs} s")


if __name__ == "__main__":
    main()
