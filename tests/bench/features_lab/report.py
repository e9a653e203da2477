"""The tables: the cost of each case, the comparison with the peer, and the worst gaps."""

import dataclasses
import statistics
from collections.abc import Callable, Iterator, Sequence

import driver
from features_lab.cases import PEER, Case
from features_lab.meter import ROLES, Sample

GAPS_SHOWN = 20
# A smaller factor is within the variation between rounds.
GAP_MIN = 1.2
# By case, interface and size, the sample of each round.
Samples = dict[str, dict[str, dict[str, list[Sample]]]]
Figure = Callable[[Sample], float]


@dataclasses.dataclass
class Gap:
    factor: float
    case: str
    interface: str
    kind: str
    ms: float
    base_ms: float


def time_ms(sample: Sample) -> float:
    return 1000 * sample.seconds / sample.units


def cpu_ms(sample: Sample, roles: Sequence[str] = ROLES) -> float:
    return 1000 * sum(sample.cpu_s[role] for role in roles) / sample.units


def median(figure: Figure, samples: list[Sample]) -> float:
    return statistics.median(map(figure, samples))


def factor(figure: Figure, samples: list[Sample], bases: list[Sample]) -> float:
    """The median of the rounds' ratios."""
    pairs = zip(samples, bases, strict=True)
    return statistics.median(figure(sample) / figure(base) for sample, base in pairs)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}" if value >= 0.001 else "0"


def costs(cases: Sequence[Case], samples: Samples) -> driver.Table:
    """Per unit of the large input. Growth is that cost relative to the small input's."""
    header = ["case", "interface", "large input", "ms", *(f"{role}, CPU ms" for role in ROLES)]
    rows = [[*header, "KiB", "growth of time", "growth of CPU"]]
    for case in cases:
        for interface, sizes in samples[case.name].items():
            small, large = sizes["small"], sizes["large"]
            values = [median(time_ms, large)]
            values += [statistics.median(cpu_ms(one, [role]) for one in large) for role in ROLES]
            values.append(median(lambda one: one.memory_kib / one.units, large))
            growth = [f"{factor(figure, large, small):.2f}" for figure in (time_ms, cpu_ms)]
            size = f"{large[0].units:,} x {case.unit}"
            rows.append([case.name, interface, size, *map(number, values), *growth])
    return rows


def beside_peer(
    cases: Sequence[Case], samples: Samples
) -> Iterator[tuple[Case, list[Sample], list[Sample]]]:
    for case in cases:
        if PEER in (sides := samples[case.name]):
            yield case, sides["python"]["large"], sides[PEER]["large"]


def peer(cases: Sequence[Case], samples: Samples) -> driver.Table:
    rows = [["case", "Bessemer, ms", "DBOS, ms", "speed relative to DBOS", "target"]]
    for case, ours, theirs in beside_peer(cases, samples):
        times = [number(median(time_ms, side)) for side in (ours, theirs)]
        speed = driver.ratio(list(map(time_ms, theirs)), list(map(time_ms, ours)))
        target = f"at least {case.target:.0%}" if case.target else ""
        rows.append([f"{case.name}, per {case.unit}", *times, speed, target])
    return rows


def gaps(cases: Sequence[Case], samples: Samples) -> list[Gap]:
    """Worst first. The factor by which a case misses its target counts as a gap to the peer."""
    found = []

    def add(case: Case, interface: str, kind: str, own: list[Sample], base: list[Sample]) -> None:
        values = median(cpu_ms, own), median(cpu_ms, base)
        found.append(Gap(factor(cpu_ms, own, base), case.name, interface, kind, *values))

    for case in cases:
        ours = {name: sizes for name, sizes in samples[case.name].items() if name != PEER}
        for interface, sizes in ours.items():
            best = min(ours, key=lambda name: median(cpu_ms, ours[name]["large"]))
            add(case, interface, "CPU, with the small input", sizes["large"], sizes["small"])
            add(case, interface, f"CPU, with {best}", sizes["large"], ours[best]["large"])
    for case, own, theirs in beside_peer(cases, samples):
        target = case.target or 1
        kind, times = "time, with the target from DBOS", median(time_ms, theirs) / target
        missed = target * factor(time_ms, own, theirs)
        found.append(Gap(missed, case.name, "python", kind, median(time_ms, own), times))
    return sorted((gap for gap in found if gap.factor >= GAP_MIN), key=lambda gap: -gap.factor)


def ranking(found: list[Gap]) -> driver.Table:
    rows = [["gap", "case", "interface", "what is compared", "ms per unit", "base"]]
    for gap in found[:GAPS_SHOWN]:
        values = number(gap.ms), number(gap.base_ms)
        rows.append([f"{gap.factor:.1f}x", gap.case, gap.interface, gap.kind, *values])
    return rows
