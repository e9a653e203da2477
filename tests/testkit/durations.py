"""`tests/durations.txt`: how long CI's tests take.

A long group has a row of its own, so that it starts early. The other groups of a file share a row.
`xtask tidy` bounds the sum. The unit is a second on the reference machine, two cores of an Intel
Xeon at 2.0 GHz, whichever machine recorded the file.
"""

import collections
import statistics

from testkit import ROOT

PATH = ROOT / "tests/durations.txt"
HEADER = "# Seconds of CI's Python tests on the reference machine. See CONTRIBUTING.md.\n"
# Shorter groups do not affect the end of a run.
LONG_SECONDS_MIN = 10


def file_of(group: str) -> str:
    return group.partition("::")[0]


def read() -> dict[str, float]:
    rows = (line.split(maxsplit=1) for line in PATH.read_text().splitlines()[1:])
    return {group: float(seconds) for seconds, group in rows}


def scaled(measured: dict[str, float], recorded: dict[str, float]) -> dict[str, float]:
    """Converts `measured` to the scale of `recorded`, by the median ratio of their common groups.

    The median ignores the few groups that have changed, so their growth still shows in the sum.
    """
    ratios = [
        recorded[group] / seconds
        for group, seconds in measured.items()
        if seconds > 0 and group in recorded
    ]
    ratio = statistics.median(ratios) if ratios else 1
    return {group: seconds * ratio for group, seconds in measured.items()}


def as_text(groups: dict[str, float]) -> str:
    rows: dict[str, float] = collections.defaultdict(float)
    for group, seconds in groups.items():
        rows[group if seconds >= LONG_SECONDS_MIN else file_of(group)] += seconds
    return HEADER + "".join(f"{rows[name]:5.1f} {name}\n" for name in sorted(rows))
