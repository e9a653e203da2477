"""Throughput with TLS as a ratio of clear text, in one run.

One binary runs two clusters of three nodes, which take turns. One has TLS for clients and mutual
TLS between nodes.
"""

import statistics

import bench
import driver
from driver import Figures, ratio
from loads import LOADS, measure_throughput

TARGET = 0.85


def table(rounds: dict[str, Figures]) -> driver.Table:
    rows = [["messages/s", "clear text", "TLS", "TLS / clear text", "target"]]
    for label in LOADS:
        clear, tls = rounds["clear"][label], rounds["tls"][label]
        medians = [f"{statistics.median(rates):,.0f}" for rates in (clear, tls)]
        rows.append([label, *medians, ratio(tls, clear), f"{TARGET:.0%}"])
    return rows


def main() -> None:
    options = driver.arguments(__doc__, secs=3, rounds=3).parse_args()
    bench.share_machine()
    rounds = measure_throughput({"clear": options.binary, "tls": options.binary}, options)
    driver.report(options, rounds, table(rounds))


if __name__ == "__main__":
    driver.run(main)
