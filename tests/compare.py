"""Two programs under the loads of the bench, in turns: the machine may be another one a minute later.

Each has a cluster of its own and is its own client. Prints the medians, and that of the pairs' ratios.
"""

import argparse
import contextlib
import pathlib
import statistics
import sys
import types

import bench
import cluster as clusters


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("old")
    parser.add_argument("new")
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--secs", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--loads", type=int, nargs="*", default=range(len(bench.LOADS)), help="by their place in bench.py, from 0")
    options = parser.parse_args()
    bench.share_machine()
    with contextlib.ExitStack() as stack:
        both = [stack.enter_context(clusters.Cluster(getattr(options, name), options.dir / name, fresh=True)) for name in ("old", "new")]

        def rate(cluster, load):
            done = bench.bench(types.SimpleNamespace(binary=cluster.binary, secs=options.secs), cluster, load)
            bench.calm(cluster)
            return done["messages_per_s"]

        for load in (bench.LOADS[place] for place in options.loads):
            pairs = [[rate(cluster, load) for cluster in both] for _ in range(options.rounds)]
            old, new = map(statistics.median, zip(*pairs))
            ratios = sorted(round(new / old, 2) for old, new in pairs)
            print(f"    {load}: {old:.0f}, {new:.0f} messages/s; {statistics.median(ratios)} times, of {ratios}", flush=True)


if __name__ == "__main__":
    try:
        main()
    except clusters.Failed as failure:
        sys.exit(str(failure))
