"""A long backlog on three real nodes: it may cost disk, not time or memory.

Reserves from a queue with `--messages` waiting are timed in turns with those from an empty one: right after the filling, on the
same cluster, and when its compactions have ended, on a second cluster that has nothing. Then memory is looked at, and the start of
a leader with a full log on both. The queue is emptied, and its disk must become free.
Exit status: 0 valid, 1 violation, 2 the harness itself failed. What is measured is reported; only a message
that is lost or comes twice is a violation.
"""

import asyncio
import json
import os
import statistics
import sys
import time

import harness
import strain
import testkit as clusters
import driver
from harness import disk_mib, memory_mib
from stage import Stage

import bench

BODY_BYTES = 1024
# A post of so many stays below the largest request.
POST = 200
PROBES, ROUNDS = 5000, 5
# When the state of an empty queue is small again, in MiB, and how long that is awaited.
FREE_MIB, FREE_S_MAX = 64, 300
LOOK_S = 0.2
LONG, SHORT = "long", "short"
TEXT = os.urandom(1 << 20).hex()


def body(number):
    """The number, and a part of TEXT: bodies that lie together do not compress."""
    start = number * 7919 % (len(TEXT) - BODY_BYTES)
    return f"{number:016d}{TEXT[start:start + BODY_BYTES - 16]}"


async def fill(stage, total):
    starts = iter(range(0, total, POST))

    async def load(client):
        for start in starts:
            await stage.post(LONG, map(body, range(start, min(start + POST, total))), client)

    await stage.by_all(load)


async def watched(cluster, work, most):
    """Does `work`, and raises the figures in `most` to what a node has meanwhile."""
    def look():
        for node in cluster.info["nodes"]:
            most["in_memory_mib"] = max(most["in_memory_mib"], harness.in_memory_mib(node["metrics"]))
        most["log_mib"] = max(most["log_mib"], *disk_mib(cluster, "log"))

    working = asyncio.ensure_future(work)
    while (await asyncio.wait([working], timeout=LOOK_S))[1]:
        await asyncio.to_thread(look)
    await working


async def reserve_in_turns(stages, seen):
    """Times of reserves from each queue of `stages`, at every node: each posts one, reserves the oldest, acknowledges it. Medians of
    `ROUNDS`."""
    times = {name: [] for name in stages}
    for number in range(PROBES):
        for name, stage in stages.items():
            node = number % len(stage.clients)
            await stage.post(name, [body(number)], node)
            began = time.monotonic()
            [message] = await stage.reserve(name, 1, node)
            times[name].append((time.monotonic() - began) * 1000)
            await stage.ack(name, [message], node)
            if name == LONG:
                seen[int(message["body"][:16])] += 1
    return {name: percentiles(some) for name, some in times.items()}


def percentiles(times):
    each = PROBES // ROUNDS
    rounds = [statistics.quantiles(times[start:start + each], n=100) for start in range(0, PROBES, each)]
    medians = {f"p{cut}_ms": round(statistics.median(cuts[cut - 1] for cuts in rounds), 3) for cut in (50, 99)}
    # A median of rounds would hide a compaction that comes in every third.
    return {**medians, "p99_of_all_ms": round(statistics.quantiles(times, n=100)[-1], 3)}


async def empty(stage, seen):
    """Removes everything, with all clients. Without keys: what a keyed reserve has found is kept for a day."""
    async def take(client):
        path, ask = stage.queue(LONG, "/reservations"), {"count": 100, "delete": True}
        stage.clients[client].close()  # Its node has begun anew.
        while True:
            answer = await stage.clients[client].ask("POST", path, ask)
            if answer.status != 200:
                raise clusters.Failed(f"a reserve: {answer}")
            if not answer.body["messages"]:
                return
            for message in answer.body["messages"]:
                seen[int(message["body"][:16])] += 1

    await stage.by_all(take)


async def until_free(cluster):
    """Seconds until every node's state is small; None when that took too long."""
    began = time.monotonic()
    while time.monotonic() - began < FREE_S_MAX:
        if max(disk_mib(cluster, "state")) <= FREE_MIB:
            return round(time.monotonic() - began, 1)
        await asyncio.sleep(1)
    return None


async def run(stage, bare, options):
    cluster, total = stage.cluster, max(options.messages, PROBES)
    more = {"quota": {"messages_max": total + 10 * PROBES}}
    clusters.request(cluster.urls[0], "PATCH", f"/v1/projects/{cluster.info['project_id']}", cluster.info["admin_token"], more)
    figures = {"memory_empty_mib": memory_mib(cluster), "in_memory_mib": 0, "log_mib": 0}
    figures["reserves_before"] = (await reserve_in_turns({SHORT: stage}, None))[SHORT]
    with stage.event("filling"):
        await watched(cluster, fill(stage, total), figures)
    # The probes post the first numbers twice more.
    seen = bytearray(total)
    with stage.event("reserves in turns"):
        figures["reserves"] = await reserve_in_turns({SHORT: stage, LONG: stage}, seen)
    with stage.event("compaction"):
        bench.calm(cluster, 2)
    figures["reserves_later"] = await reserve_in_turns({SHORT: bare, LONG: stage}, seen)
    figures["memory_mib"] = memory_mib(cluster)
    figures["state_mib"] = disk_mib(cluster, "state")
    peaks = memory_mib(cluster, "VmHWM")
    figures["log_filling_mib"] = figures["log_mib"]
    for name, one in [("full_log_empty", bare), ("full_log", stage)]:
        figures[name] = strain.full_log(strain.Strain(one.cluster, options))
    with stage.event("emptying"):
        await watched(cluster, empty(stage, seen), figures)
    figures["memory_peak_mib"] = list(map(max, peaks, memory_mib(cluster, "VmHWM")))
    figures["free_again_s"] = await until_free(cluster)
    figures["state_after_mib"] = disk_mib(cluster, "state")
    wrong = [n for n, times in enumerate(seen) if times != 1 + 2 * (n < PROBES)]
    stage.check(not wrong, f"{len(wrong)} messages came not once, the first: {wrong[:3]}")
    for client in stage.clients + bare.clients:
        client.close()
    return figures


def main():
    parser = driver.arguments(__doc__, rounds=5)
    parser.add_argument("--messages", type=int, default=1_000_000)
    options = parser.parse_args()
    with (clusters.Cluster(options.binary, options.dir, fresh=True) as cluster,
          clusters.Cluster(options.binary, f"{options.dir}-bare", fresh=True) as bare):
        harness.healthy(cluster)
        harness.healthy(bare)
        stage = Stage(cluster, None)
        figures = asyncio.run(run(stage, Stage(bare, None), options))
    result = {
        "verdict": "violation" if stage.violations else "valid",
        "violations": stage.violations,
        "messages": options.messages,
        **figures,
        "seconds": {name: figures["seconds"] for name, figures in stage.events.items()},
    }
    driver.report(options, result)
    print(f"    {json.dumps(figures)}\n    verdict: {result['verdict']}", flush=True)
    sys.exit(1 if stage.violations else 0)


if __name__ == "__main__":
    driver.run(main)
