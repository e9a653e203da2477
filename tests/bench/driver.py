"""Arguments, alternating rounds and reports of the benchmarks, which `./dev bench NAME` runs.

A benchmark fails if it cannot measure or if a guarantee is violated, never because it is slow.
"""

import argparse
import json
import os
import pathlib
import platform
import signal
import statistics
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping

import testkit as clusters

# The name of a figure to its value in each round.
Figures = dict[str, list[float]]
# Rows of cells. The first row is the header.
Table = list[list[str]]


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def arguments(description: str, secs: int = 0, rounds: int = 0) -> argparse.ArgumentParser:
    """The shared options. `--secs` and `--rounds` exist only if they are given a default."""
    parser = argparse.ArgumentParser(description=description.split("\n\n")[0])
    add = parser.add_argument
    add("--binary", required=True, type=pathlib.Path, help="the bessemer binary to measure")
    add("--dir", required=True, type=pathlib.Path, help="directory for data and logs; overwritten")
    add("--result", type=pathlib.Path, help="JSON file for the measurements")
    if secs:
        add("--secs", type=positive, default=secs, help=f"seconds per load (default: {secs})")
    if rounds:
        add("--rounds", type=positive, default=rounds, help=f"repetitions (default: {rounds})")
    return parser


def run(main: Callable[[], None]) -> None:
    """Calls `main`. SIGTERM unwinds it, so that its clusters are stopped."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        main()
    except (clusters.Failed, OSError) as failure:
        clusters.exit_failed(failure)


def alternating(sides: Iterable[str], rounds: int) -> Iterator[str]:
    """Each side once per round, reversed in every other round to cancel drift of the machine."""
    order = list(sides)
    for _ in range(rounds):
        yield from order
        order.reverse()


def ratio(values: list[float], bases: list[float]) -> str:
    """The median of the rounds' ratios, and their range."""
    ratios = [value / base for value, base in zip(values, bases, strict=True)]
    return f"{statistics.median(ratios):.0%} ({min(ratios):.0%} to {max(ratios):.0%})"


def machine() -> dict[str, object]:
    model = "unknown"
    for line in pathlib.Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.split(":", 1)[1].strip()
    return {"cores": os.cpu_count(), "processor": model, "kernel": platform.release()}


def print_table(table: Table) -> None:
    rows = [table[0], ["---"] * len(table[0]), *table[1:]]
    print("", *(f"| {' | '.join(row)} |" for row in rows), "", sep="\n")


def report(
    options: argparse.Namespace, figures: Mapping[str, object], table: Table | None = None
) -> None:
    """Prints `table` as Markdown, and writes `figures` with the hardware to `--result`."""
    hardware = machine()
    if table:
        print_table(table)
    sizes = [f"--{name} {getattr(options, name)}" for name in ("rounds", "secs") if name in options]
    print(f"{hardware['cores']} cores", hardware["processor"], *sizes, sep=", ")
    if options.result:
        options.result.write_text(json.dumps({**figures, "machine": hardware}, indent=1) + "\n")
        print(f"results: {options.result}")
