"""Warm container start with and without egress, in one cluster and in turns.

A start lasts from the submission until the task's first connection reaches the echo server. Both
nodes are followers, and they swap roles halfway, so that neither is favored.
"""

import statistics
import time

from egress_lab import network
from egress_lab.load import CONNECT
from egress_lab.site import AUDITED, PAIR_2, SET_3, expect, wait

WARM_UP, TARGET = 3, 1.2
ADDRESSES = {1: AUDITED, 2: PAIR_2, 3: SET_3}
QUIET_S = 0.3


def wait_idle(engine):
    """Waits until the runner has replaced the container that the last task used."""
    listings = [None]

    def is_idle():
        listings.append(engine.docker("ps", "--all", "--format", "{{.ID}}:{{.State}}"))
        return listings[-1] == listings[-2] and all(x.endswith(":running") for x in listings[-1])

    wait("an idle engine", is_idle, QUIET_S)


def start_ms(site, project, node):
    sent = time.time()
    task = site.submit(project, "connect", node)
    site.output(project, task)
    arrivals = [seen.at for seen in site.history.sightings if seen.task == task]
    expect(arrivals, f"task {task} of {project} did not connect")
    wait_idle(site.engines[node])
    return (arrivals[0] - sent) * 1000


def measure(site, rounds):
    """Prints the medians and their ratio, and returns them."""
    leader = site.wait_leader()
    followers = [node for node in network.NODES if node != leader]
    for project in ("with", "without"):
        site.add_project(project, {"connect": [f"{CONNECT} echo {project} bench $TASK_ID 1"]})
    site.assign("with", *(ADDRESSES[node] for node in followers))
    samples = {"with": [], "without": []}
    for nodes in (followers, followers[::-1]):
        # The interval of verification is the default one.
        settings = site.egress_settings(nodes[0])
        del settings["egress_verify_interval_ms"]
        site.reconfigure(nodes[0], settings)
        site.reconfigure(nodes[1], {})
        site.down = set(followers)
        for number in range(WARM_UP + rounds // 2):
            for project, node in zip(samples, nodes, strict=True):
                ms = start_ms(site, project, node)
                if number >= WARM_UP:
                    samples[project].append(ms)
        site.down = set()
        expect(site.wait_leader() == leader, "the leader changed during the benchmark")
    result = {f"{name}_egress_p50_ms": statistics.median(ms) for name, ms in samples.items()}
    ratio = result["with_egress_p50_ms"] / result["without_egress_p50_ms"]
    for name, ms in samples.items():
        low, median, high = statistics.quantiles(ms)
        print(f"    {name} egress: median {median:.1f} ms, quartiles {low:.1f} and {high:.1f} ms")
    print(f"    ratio of medians: {ratio:.2f} of {len(ms)} starts each (target: {TARGET} or less)")
    return result | {"ratio": ratio, "starts": len(ms)}
