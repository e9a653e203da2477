"""The soak accepts bounded use of resources, and rejects leaks."""

from collections.abc import Callable

import pytest

from soak_resources import verdict


def check(curve: Callable[[int], float], count: int = 300) -> list[str]:
    return verdict([{"node-1 memory_mib": curve(n), "shims files": 20} for n in range(count)])


@pytest.mark.parametrize(
    "curve", [lambda n: min(n, 100), lambda n: 100 + n % 70, lambda n: 900 if n == 290 else 100]
)
def test_a_plateau_a_sawtooth_and_a_spike_pass(curve: Callable[[int], float]) -> None:
    assert check(curve) == []


@pytest.mark.parametrize(
    "curve", [lambda n: 100 + n / 5, lambda n: n % 30 + n / 4, lambda n: max(100, n - 150)]
)
def test_a_steady_a_masked_and_a_late_leak_fail(curve: Callable[[int], float]) -> None:
    [violation] = check(curve)
    assert violation.startswith("node-1 memory_mib grew")


def test_too_few_samples_fail() -> None:
    assert check(lambda _: 100, 5) == ["5 samples are too few"]
