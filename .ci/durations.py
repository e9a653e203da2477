"""Reads the JUnit reports of nextest and pytest: prints the slowest tests, or all with --all."""

import argparse
import pathlib
from collections.abc import Iterator
from xml.etree import ElementTree

SLOWEST = 10


def durations(report: pathlib.Path) -> Iterator[tuple[float, str]]:
    for case in ElementTree.parse(report).iter("testcase"):
        yield float(case.get("time", 0)), f"{case.get('classname')} {case.get('name')}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=pathlib.Path, help="holds the reports")
    parser.add_argument("--all", action="store_true")
    options = parser.parse_args()
    reports = options.directory.glob("*.xml")
    tests = sorted((test for report in reports for test in durations(report)), reverse=True)
    print(f"\nThe slowest of {len(tests)} tests (all are in {options.directory}):")
    for seconds, name in tests if options.all else tests[:SLOWEST]:
        print(f"  {seconds:6.1f} s  {name}")


if __name__ == "__main__":
    main()
