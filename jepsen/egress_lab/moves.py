"""The single address leaves a live holder: because its path is broken, or as planned."""

import contextlib
import threading
import time

from egress_lab import network
from egress_lab.load import submit_script
from egress_lab.providers import expect_connection, submit_connection
from egress_lab.site import SINGLE, expect, wait

PROJECT = "single"
OTHER = {2: 3, 3: 2}
# Longer than a standby needs to report a working path.
OBSERVE_S = 40


def ready_holder(site):
    site.wait_state(PROJECT, SINGLE, "ready")
    return site.holder(PROJECT, SINGLE)


def expect_move(site, node, cause):
    wait(f"a move to node {node} after {cause}", lambda: site.holder(PROJECT, SINGLE) == node)
    expect_connection(site, PROJECT, submit_connection(site, PROJECT), SINGLE)
    expect(ready_holder(site) == node, f"the address moved again after {cause}")


def expect_no_move(site, node, seconds, when):
    until = time.monotonic() + seconds

    def is_over():
        found = site.address(PROJECT, SINGLE)
        has_stayed = found["state"] == "ready" and found["holder"].endswith(str(node))
        expect(has_stayed, f"node {node} gave up the address {when}: {found}")
        return time.monotonic() > until

    wait("the end of the observation", is_over, 0.5)


def broken_path(site, load):
    """Another firewall drops what the holder forwards. The host itself still connects."""
    old = ready_holder(site)
    with network.dropping(site.machines[old].namespace, f"ip daddr {network.ECHO}"):
        expect_move(site, OTHER[old], "a broken path")


def forwarding_off(site, load):
    old = ready_holder(site)
    site.machines[old].run("sh", "-c", "echo 0 > /proc/sys/net/ipv4/ip_forward")
    expect_move(site, OTHER[old], "ip_forward=0")
    site.machines[old].run("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")


def echo_outage(site, load):
    """The echo server is unreachable for all machines, and returns."""
    holder = ready_holder(site)
    expect_no_move(site, holder, OBSERVE_S, "without a fault")
    with network.dropping("router", f"ip daddr {network.ECHO} tcp dport 80"):
        expect_no_move(site, holder, OBSERVE_S, "during an outage of the echo server")
        wait("the holder's report", lambda: "cannot reach" in str(site.address(PROJECT, SINGLE)))
    expect_no_move(site, holder, OBSERVE_S, "after an outage of the echo server")


@contextlib.contextmanager
def pushing(site, load):
    """Keeps posting to a push queue without retries. Every message must arrive."""
    stopping, since = threading.Event(), time.time()

    def post():
        count = 0
        while not stopping.wait(0.3):
            load.post(PROJECT)
            count += 1
        return count

    def arrived():
        recent = (one for one in site.history.sightings if one.at > since)
        return sum((one.project, one.kind) == (PROJECT, "push") for one in recent)

    posted = site.threads.submit(post)
    try:
        yield
    finally:
        stopping.set()
    wait(f"all {posted.result()} pushes", lambda: arrived() >= posted.result())


def planned(site, load):
    """A drain moves the address once the holder's task has ended, and `egress move` returns it."""
    old = ready_holder(site)
    name = site.address(PROJECT, SINGLE)["holder"]
    task = submit_script(site, PROJECT, "sleep 10")
    wait("a running task", lambda: site.task(PROJECT, task)["state"] == "running")
    site.cli("runner", "drain", name)
    expect_move(site, OTHER[old], "a drain")
    site.output(PROJECT, task)
    attempts = site.task(PROJECT, task)["attempts"]
    expect(len(attempts) == 1, f"the move restarted a task: {attempts}")
    site.cli("runner", "undrain", name)
    with pushing(site, load):
        site.cli("egress", "move", SINGLE, "--to", name, "--wait-secs", "60")
    expect(site.holder(PROJECT, SINGLE) == old, "egress move returned before the move")
    expect_move(site, old, "egress move")
