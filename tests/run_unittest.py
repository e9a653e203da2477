"""`unittest discover` for `./dev`: reports each skipped test, and fails when it finds no test."""

import argparse
import sys
import unittest

from testkit import skips


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder")
    parser.add_argument("--pattern", default="test_*.py")
    parser.add_argument("--verbose", action="store_true")
    parser.add_argument("--shard", default="1/1", help="I/N: run only the I-th of every N files")
    options = parser.parse_args()
    files = list(unittest.defaultTestLoader.discover(options.folder, options.pattern))
    shard, shards = map(int, options.shard.split("/"))
    suite = unittest.TestSuite(files[shard - 1 :: shards])
    if not suite.countTestCases():
        sys.exit(f"no test matches {options.pattern} in {options.folder}")
    result = unittest.TextTestRunner(verbosity=2 if options.verbose else 1).run(suite)
    for test, reason in result.skipped:
        skips.report(test.id(), reason)
    for test, _ in result.expectedFailures:
        skips.report(test.id(), "marked as an expected failure")
    sys.exit(0 if result.wasSuccessful() else 1)


if __name__ == "__main__":
    main()
