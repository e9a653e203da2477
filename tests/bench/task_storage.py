"""The rows that a plain task writes and leaves, relative to a release, and the size of a backup.

docs/project/performance.md describes the method. Written rows are taken from RocksDB's sequence
number, and the target is at most 100% of those of the build that `--released` names. The size of a
backup without compression is the sum of the sizes that its zstd frames state.
"""

import argparse
import collections
import json
import pathlib
import random
import statistics
import struct
import uuid
from collections.abc import Callable, Iterator

import driver
import testkit as clusters
from capacity_support import back_up, configured, drain, working
from driver import positive
from flow import Task, submit
from jobs_cluster import Bessemer
from testkit.node import Node

# RocksDB's MANIFEST is a log of edits, in blocks of records. These are from its db/version_edit.h.
BLOCK_BYTES = 32 << 10
RECORD_HEADER = struct.Struct("<4xHB")
RECORD_STARTS = (1, 2)
LAST_SEQUENCE = 4
# The fields that precede it in an edit of files, and have one number each.
EARLIER_FIELDS = (2, 3, 9, 10, 203)


def varints(data: bytes) -> Iterator[int]:
    value = shift = 0
    for byte in data:
        value, shift = value | (byte & 0x7F) << shift, shift + 7
        if byte < 0x80:
            yield value
            value = shift = 0


def edits(manifest: bytes) -> Iterator[bytes]:
    """The first fragment of each."""
    for start in range(0, len(manifest), BLOCK_BYTES):
        block = manifest[start : start + BLOCK_BYTES]
        while len(block) >= RECORD_HEADER.size:
            length, kind = RECORD_HEADER.unpack_from(block)
            block = block[RECORD_HEADER.size :]
            if kind in RECORD_STARTS:
                yield block[:length]
            block = block[length:]


def rows_written(node: Node) -> int:
    """Of a node that has stopped cleanly: RocksDB gives each put and delete a sequence number."""
    [current] = node.directory.glob("data/state/state-*/CURRENT")
    found = []
    for edit in edits(current.with_name(current.read_text().strip()).read_bytes()):
        numbers = varints(edit)
        for field, value in zip(numbers, numbers, strict=False):
            if field == LAST_SEQUENCE:
                found.append(value)
            if field not in EARLIER_FIELDS:
                break
    if not any(found):
        raise clusters.Failed(f"the MANIFEST of {current.parent} has no sequence number")
    return max(found)


def submit_only(system: Bessemer, count: int) -> None:
    with system.api() as api:
        api.call("POST", "/codes/other/pause")
        submit(api, [{"code": "other"}] * count)


def run_backlog(system: Bessemer, count: int) -> None:
    drain(system, [{"code": "job"}] * count)


def run_singly(system: Bessemer, count: int) -> None:
    with system.api() as api:
        for _ in range(count):
            api.call("POST", "/codes/job/invoke?wait_ms=55000", {})


# With the share of `--jobs` that each gets.
LOADS: dict[str, tuple[Callable[[Bessemer, int], None], float]] = {
    "submitted in batches": (submit_only, 1),
    "run as a backlog": (run_backlog, 1),
    "run one at a time": (run_singly, 0.1),
}


def counted(system: Bessemer) -> tuple[int, int]:
    """The rows that the node has written and that it stores. Restarts it, which flushes them."""
    [node] = system.cluster.nodes
    stored = back_up(node, node.directory / "rows.backup")["rows"]
    if status := node.stop():
        raise clusters.Failed(f"the node exited with {status}: {node.log()[-2000:]}")
    written = rows_written(node)
    node.start()
    clusters.wait_until("the node serves", 90, node.serves)
    return written, stored


def measure_rows(options: argparse.Namespace) -> dict[str, driver.Figures]:
    binaries = {"this build": options.binary, "the release": options.released}
    figures: dict[str, driver.Figures] = collections.defaultdict(lambda: {b: [] for b in binaries})
    for number, side in enumerate(driver.alternating(binaries, options.rounds)):
        with configured(binaries[side], options.dir / f"rows-{number}") as cluster:
            system = Bessemer(cluster.start(), None)
            with working(system):
                run_singly(system, 1)
            before = counted(system)
            for name, (load, share) in LOADS.items():
                count = max(1, int(share * options.jobs))
                with working(system):
                    load(system, count)
                after = counted(system)
                for kind, old, new in zip(("written", "stored"), before, after, strict=True):
                    figures[f"{name}, {kind}"][side].append((new - old) / count)
                print(f"    {side}, {name}: {after[0] - before[0]} rows written", flush=True)
                before = after
    return figures


def receipts(count: int) -> list[Task]:
    rng = random.Random(0)

    def payload() -> str:
        arguments = {
            "order": str(uuid.UUID(int=rng.getrandbits(128))),
            "email": f"customer{rng.randrange(10**6)}@example.com",
            "items": [
                {"product": rng.randrange(10**5), "cents": rng.randrange(10**4)} for _ in range(3)
            ],
        }
        return json.dumps({"kwargs": arguments})

    return [{"code": "receipt", "payload": payload()} for _ in range(count)]


def measure_backup(options: argparse.Namespace) -> dict[str, int]:
    with configured(options.binary, options.dir / "history") as cluster:
        system = Bessemer(cluster.start(), None)
        with working(system):
            drain(system, receipts(options.history))
        return back_up(cluster.nodes[0], options.dir / "history.backup")


def table(rows: dict[str, driver.Figures]) -> driver.Table:
    lines = [["rows per task", "this build", "the release", "ratio"]]
    for name, sides in rows.items():
        medians = (f"{statistics.median(values):.2f}" for values in sides.values())
        lines.append([name, *medians, driver.ratio(*sides.values())])
    return lines


def main() -> None:
    parser = driver.arguments(__doc__, rounds=3)
    add = parser.add_argument
    add("--released", required=True, type=pathlib.Path, help="the binary to compare with")
    add("--jobs", type=positive, default=5000, help="tasks of each load (default: 5000)")
    add("--history", type=positive, default=10_000, help="tasks in the backup (default: 10000)")
    options = parser.parse_args()
    options.dir = options.dir.absolute()
    # Refuses a directory that has other contents.
    directory = clusters.Cluster(options.binary, options.dir, fresh=True)
    directory.claim()
    rows, backup = measure_rows(options), measure_backup(options)
    print(
        f"    a backup of {options.history:,} finished tasks has {backup['bytes']:,} bytes, "
        f"and {backup['uncompressed_bytes']:,} without compression"
    )
    driver.report(options, {"rows": rows, "backup": backup}, table(rows))
    directory.remove()


if __name__ == "__main__":
    driver.run(main)
