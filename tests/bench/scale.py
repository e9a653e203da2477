"""Large events on three real nodes, with other clients measured meanwhile.

Four events: all reservations of a queue lapse in one moment; one post for many long polls, then a
burst of posts; the clear of a long queue; a long line behind one ordering key. Each must keep its
promise to the letter, and others must be served meanwhile: `probe.py` measures how fast.
Exit status: 0 valid, 1 violation, 2 the harness itself failed. What is measured is reported; only
a probe over PROBE_S, or a p99 over `--bar-ms` where that is given, is a violation.
"""

import asyncio
import os
import sys
import time
from typing import NamedTuple

import harness
import probe
import swarm
import testkit as clusters
import driver
from stage import LONG_MS, POST_MAX, RESERVE_MAX, Stage


# The limits of docs/reference/limits.md.
LEASE_S_MIN = 1.0
RESERVED_WITHIN_S = 8.0
WAIT_S_MAX = 30
# A bound for a probe that holds on any machine; the aim (100 ms) is `--bar-ms`.
PROBE_S = 5.0
# Log time runs at most 1 % off the clock.
CLOCK_RATE = 0.99
CALM_S = 3
# What an event leads to shortly after it counts as a part of it.
AFTER_S = 0.5
# After one post, how long the other polls must stay without an answer.
SETTLE_S = 2
# An empty answer comes at most this long after its wait.
LATE_S = 5
LOOK_S = 0.2
REQUEST_S = 30


class Sizes(NamedTuple):
    lapses: int
    polls: int
    burst: int
    cleared: int
    sweep_s: int  # how long others are watched after the clear, while garbage is removed
    parked: int
    parked_drained: int
    wait_s: int


FULL = Sizes(lapses=10_000, polls=10_000, burst=1_000, cleared=1_000_000, sweep_s=60,
             parked=1_000_000, parked_drained=1_000, wait_s=WAIT_S_MAX)
SMALL = Sizes(lapses=1_000, polls=1_000, burst=100, cleared=20_000, sweep_s=2,
              parked=20_000, parked_drained=100, wait_s=8)


# ---- the events ---------------------------------------------------------------------------


async def calm(stage):
    """Nothing but the probe, to compare with."""
    with stage.event("calm"):
        await asyncio.sleep(CALM_S)


async def lapse_together(stage):
    """Reserves everything in turn, each for what is left until one moment, when all ends."""
    name, total = "lapse", stage.sizes.lapses
    for start in range(0, total, POST_MAX):
        await stage.post(name, map(str, range(start, min(start + POST_MAX, total))))
    wanted = [str(number) for number in range(total)]
    held = []
    with stage.event("reserve for one moment"):
        began = time.monotonic()
        moment = began + RESERVED_WITHIN_S + LEASE_S_MIN
        while len(held) < total:
            left_ms = int((moment - time.monotonic()) * 1000)
            if left_ms < LEASE_S_MIN * 1000:
                raise clusters.Failed("this machine is too slow to reserve everything in time")
            taken = await stage.reserve(name, RESERVE_MAX, timeout_ms=left_ms)
            held += taken
            if not taken:
                break
    stage.check_equal([m["body"] for m in held], wanted, "reserved for one moment")
    early = await stage.reserve(name, 1, node=1)
    if time.monotonic() < began + (moment - began) * CLOCK_RATE:
        stage.check(not early, f"{early} was delivered while it was held")
    elif early:
        raise clusters.Failed("this machine is too slow to look before the reservations lapse")
    await asyncio.sleep(max(0, moment - time.monotonic()))
    with stage.event("lapse") as figures:
        deadline = began + (moment - began) / CLOCK_RATE + REQUEST_S
        while (await stage.info(name))["reserved"] > 0 and time.monotonic() < deadline:
            await asyncio.sleep(0.01)
        figures["all_back_s_after_due"] = round(time.monotonic() - moment, 3)
    with stage.event("drain of what lapsed"):
        back = await stage.drain(name)
    stage.check_equal([m["body"] for m in back], wanted, "order of what lapsed")
    counts = {m["reserved_count"] for m in back}
    stage.check(counts == {2}, f"lapsed messages were reserved {counts} times, not 2")


class Poll:
    """One long poll: what it got, and when."""

    def __init__(self, stage, name, number):
        self.client = stage.client(number)
        self.path = stage.queue(name, "/reservations")
        self.body = {"count": 1, "timeout_ms": LONG_MS, "wait_ms": stage.sizes.wait_s * 1000}
        self.messages = self.problem = None
        self.t_inv = self.t_ok = 0.0

    async def run(self, opening):
        try:
            async with opening:  # a burst of connections would overflow the kernel's backlog
                await asyncio.wait_for(self.client.connect(), REQUEST_S)
            self.t_inv = time.monotonic()
            limit_s = self.body["wait_ms"] / 1000 + REQUEST_S
            answer = await self.client.ask("POST", self.path, self.body, limit_s=limit_s)
            self.t_ok = time.monotonic()
            if answer.status == 200:
                self.messages = answer.body["messages"]
            else:
                self.problem = str(answer)
        except (OSError, asyncio.TimeoutError, clusters.Failed) as error:
            self.problem = repr(error)
        finally:
            self.client.close()


async def waiting(stage):
    """Long polls that wait on all nodes, say the nodes' metrics."""
    total = 0
    for node in stage.cluster.info["nodes"]:
        found = await asyncio.to_thread(harness.metrics, node["metrics"])
        total += sum(int(value) for name, value in found.items()
                     if name.startswith("bessemer_long_polls_waiting"))
    return total


async def reaches(seconds, check, pause_s=0.01):
    """Waits until `check` is true; False after `seconds`."""
    deadline = time.monotonic() + seconds
    while not await check():
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(pause_s)
    return True


async def one_post_for_many_polls(stage):
    """One post serves one poll; a burst serves as many; the rest are told "nothing" in time."""
    name, total, burst = "polls", stage.sizes.polls, stage.sizes.burst
    await stage.clients[0].sure("PUT", stage.queue(name), {})
    opening = asyncio.Semaphore(100)
    polls = [Poll(stage, name, number) for number in range(total)]
    with stage.event("opening of polls"):
        tasks = [asyncio.create_task(poll.run(opening)) for poll in polls]

        async def all_wait():
            return await waiting(stage) == total

        if not await reaches(stage.sizes.wait_s, all_wait, LOOK_S):
            raise clusters.Failed(f"only {await waiting(stage)} of {total} polls came to wait")

    def served():
        return [poll for poll in polls if poll.messages]

    async def served_one():
        return len(served()) > 0

    with stage.event("one post") as figures:
        sent = time.monotonic()
        await stage.post(name, ["0"], node=1)
        await reaches(REQUEST_S, served_one)
        figures["served_s"] = round(min((p.t_ok for p in served()), default=0) - sent, 3)
        await asyncio.sleep(SETTLE_S)
    stage.check(len(served()) == 1, f"one post served {len(served())} polls")
    left = await waiting(stage)
    stage.check(left == total - 1, f"{left} of {total - 1} polls wait after one post")
    with stage.event("burst of posts") as figures:
        sent, step = time.monotonic(), max(1, burst // 10)
        numbers = range(1, burst + 1)
        await asyncio.gather(*(
            stage.post(name, map(str, numbers[at:at + step]), at // step % len(stage.clients))
            for at in range(0, burst, step)))

        async def served_all():
            return len(served()) >= burst + 1

        await reaches(REQUEST_S, served_all)
        figures["served_s"] = round(max((p.t_ok for p in served()), default=0) - sent, 3)
    await asyncio.gather(*tasks)
    check_polls(stage, polls, [str(number) for number in range(burst + 1)])
    await stage.clients[0].sure("DELETE", stage.queue(name))


def check_polls(stage, polls, bodies):
    """Each message went to one poll; each other poll waited to its end and was told so."""
    broken = [poll.problem for poll in polls if poll.problem]
    stage.check(not broken, f"{len(broken)} polls got no proper answer, the first: {broken[:1]}")
    got = sorted((m["body"] for poll in polls for m in poll.messages or []), key=int)
    stage.check_equal(got, bodies, "what the polls got")
    wait_s = stage.sizes.wait_s
    spans = [poll.t_ok - poll.t_inv for poll in polls if poll.messages == []]
    early = [span for span in spans if span < wait_s * CLOCK_RATE]
    late = [span for span in spans if span > wait_s + LATE_S]
    stage.check(not early, f"{len(early)} polls were told nothing too early: {early[:1]} s")
    stage.check(not late, f"{len(late)} polls were told nothing too late: {late[:1]} s")


async def clear_long_queue(stage):
    """After the answer the queue is empty on every node, and what is posted then is kept."""
    name, total = "clear", stage.sizes.cleared
    with stage.event("filling of the long queue"):
        await stage.fill(name, range(total))
    size = (await stage.info(name))["size"]
    stage.check(size == total, f"the long queue has {size} of {total} messages")
    kept = [f"kept-{number}" for number in range(POST_MAX)]
    with stage.event("clear") as figures:
        sent = time.monotonic()
        await stage.clients[0].sure("POST", stage.queue(name, "/clear"), {})
        figures["clear_s"] = round(time.monotonic() - sent, 3)
        for node in range(3):
            size = (await stage.info(name, node))["size"]
            stage.check(size == 0, f"node {node + 1} shows {size} messages after the clear")
            left = await stage.reserve(name, node=node)
            stage.check(not left, f"node {node + 1} delivered {left[:1]} after the clear")
        await stage.post(name, kept, node=2)
    with stage.event("removal of what was cleared"):
        await asyncio.sleep(stage.sizes.sweep_s)
    found = [m["body"] for m in await stage.drain(name)]
    stage.check_equal(found, kept, "what was posted after the clear")


async def long_line_behind_a_key(stage):
    """One message of a key is held, and all others of the key wait behind it."""
    name, total, drained = "parked", stage.sizes.parked, stage.sizes.parked_drained
    await stage.post(name, ["0"], key="line")
    [head] = await stage.reserve(name, 1)
    await stage.post(name, map(str, range(1, drained + 1)), key="line")
    with stage.event("filling of the line"):
        await stage.fill(name, range(drained + 1, total + 1), key="line")
    size = (await stage.info(name))["size"]
    stage.check(size == total + 1, f"the line has {size} of {total + 1} messages")
    with stage.event("others beside the line"):
        await beside_the_line(stage, name)
    with stage.event("head of the line") as figures:
        path = stage.queue(name, f"/messages/{head['id']}/release")
        await stage.clients[0].sure("POST", path, {"reservation_id": head["reservation_id"]})
        found = []
        for turn in range(drained + 1):
            messages = await stage.reserve(name, node=turn % 3)
            stage.check(len(messages) == 1, f"{len(messages)} messages of one key at once")
            found += messages
            await stage.ack(name, messages, turn % 3)
        figures["messages"] = len(found)
    stage.check_equal([m["body"] for m in found], [str(n) for n in range(drained + 1)],
                      "order behind the key")
    stage.check(found[:1] and found[0]["reserved_count"] == 2,
                f"the released head was reserved {found[:1]} times, not 2")


async def beside_the_line(stage, name):
    """Messages of other keys, and of none, come at once and in order."""
    wanted = {key: [f"{key}-{n}" for n in range(10)] for key in ("a", "b", None)}
    for key, bodies in wanted.items():
        await stage.post(name, bodies, node=1, key=key)
    found = [m["body"] for m in await stage.drain(name)]
    for key, bodies in wanted.items():
        mine = [body for body in found if body.startswith(f"{key}-")]
        stage.check_equal(mine, bodies, f"messages of key {key} beside the line")
    stage.check(len(found) == 30, f"{len(found)} messages came from beside the line, not 30")


# The clear comes last: the removal of what it leaves would disturb what follows.
EVENTS = [calm, lapse_together, one_post_for_many_polls, long_line_behind_a_key, clear_long_queue]


# ---- the run ------------------------------------------------------------------------------


def judge(stage, lines, bar_ms):
    """Adds what the probe saw to each event, and its violations."""
    for name, figures in stage.events.items():
        began, ended = figures.pop("began"), figures.pop("ended") + AFTER_S
        figures["probe"] = seen = probe.figures(lines, began, ended)
        print(f"    {name}: others {seen}")
        stage.check(seen["requests"], f"{name}: no probe was served")
        stage.check(seen.get("max_ms", 0) <= PROBE_S * 1000,
                    f"{name}: a probe took {seen.get('max_ms')} ms")
        over = bar_ms is not None and seen.get("p99_ms", 0) > bar_ms
        stage.check(not over, f"{name}: p99 of others {seen.get('p99_ms')} ms, over {bar_ms} ms")
    for line in lines:
        stage.check(line["op"] != "fault", line.get("text"))


async def run_events(stage):
    for event in EVENTS:
        await event(stage)
    for client in stage.clients:
        client.close()


def run(options):
    sizes = SMALL if options.small else FULL
    swarm.room_for(sizes.polls)
    cluster = clusters.Cluster(options.binary, options.dir, fresh=True)
    lines_path = cluster.directory.with_suffix(".probe.jsonl")
    with cluster:
        for node in cluster.info["nodes"]:
            cluster.wait_node(node["id"])
        stage = Stage(cluster, sizes)
        prober = probe.Probe(cluster.directory, lines_path)
        try:
            asyncio.run(run_events(stage))
        finally:
            lines = prober.stop()
    judge(stage, lines, options.bar_ms)
    return stage


def main():
    parser = driver.arguments(__doc__)
    parser.add_argument("--small", action="store_true", help="a tenth or less, within a minute")
    parser.add_argument("--bar-ms", type=float, help="p99 of others over this is a violation")
    options = parser.parse_args()
    began, load_before = time.monotonic(), round(os.getloadavg()[0], 1)
    stage = run(options)
    result = {
        "verdict": "violation" if stage.violations else "valid",
        "violations": stage.violations,
        "load_before": load_before,  # of other programs: above the number of cores, no bar is fair
        "sizes": stage.sizes._asdict(),
        "bar_ms": options.bar_ms,
        "events": stage.events,
        "seconds": round(time.monotonic() - began, 1),
    }
    driver.report(options, result)
    print(f"    {result['seconds']} s; verdict: {result['verdict']}", flush=True)
    sys.exit(1 if stage.violations else 0)


if __name__ == "__main__":
    driver.run(main)
