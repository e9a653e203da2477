"""What an application and an operator see while nothing fails."""

import json
import os
import pathlib
import signal
import sys
import time

import lab
from egress_lab import echo, network
from egress_lab.site import AUDITED, SET_3, SPARE, expect, wait
from egress_lab.workers import partner
from egress_lab.workers.site import FILES, WorkerSite

GATEWAY = "203.0.113.61"
OPS_PORT = 9100
# Long enough for a leader to step down, and well within a lease.
NO_QUORUM_S = 3.5


def expect_equal(found: object, expected: object, what: str) -> None:
    expect(found == expected, f"{what} is {found}, and not {expected}")


def assignment_and_sockets(site: WorkerSite) -> None:
    """A running worker finishes its job, starts capturing, and then follows the project's rules."""
    project, gate = "probes", FILES / "gate"
    site.add_project(project)
    listen = f"--ops-listen={site.host.address}:{OPS_PORT}"
    worker = site.start_worker(site.token(project), "probes", listen).ready()
    job = site.start_job(project, "wait_for", str(gate))
    site.wait_running(project, job)
    name = site.call(project, "GET", "/workers")["workers"][0]["name"].rpartition("/")[2]
    early = site.cli("egress", "assign", "203.0.113.99", "--project", project, check=False)
    is_named = all(text in early.stderr for text in (name, "wait_for", "--yes"))
    expect(early.returncode and is_named, f"an address without a holder gave {early}")
    assigned = site.cli("egress", "assign", SPARE, "--project", project).stdout
    expect(name in assigned, f"the assignment does not name the worker: {assigned}")
    later = site.start_job(project, "sockets")
    worker.prints("replacing the processes")
    wait("an explanation", lambda: "replaces its processes" in site.hint(project, later))
    gate.touch()
    site.result(project, job)
    expect_equal(len(site.task(project, job)["attempts"]), 1, "the number of the job's attempts")
    expected = dict.fromkeys(("blocking", "nonblocking", "mapped", "child"), SPARE) | {
        "asyncio": [SPARE],
        "refused": ["ECONNREFUSED"] * 2,
        "in_progress": ["EINPROGRESS", "EALREADY", False],
        "interrupted": "InterruptedError",
        "half_close": 3_000_000,
        "options": [[network.ECHO, partner.COUNT_PORT], False, "EAGAIN", "EISCONN"],
        "ipv6": "ENETUNREACH",
        "fast_open": "ENOTSUP",
        "io_uring": "ENOTSUP",
    }
    expect_equal(site.result(project, later), expected, "the behaviour of sockets")
    expect_equal(site.task(project, later)["attempts"][0]["egress_address"], SPARE, "its address")
    failed = site.start_job(project, "fail")
    wait("an ordinary failure", lambda: site.task(project, failed)["state"] == "error")
    expect_equal(len(site.task(project, failed)["attempts"]), 1, "the number of its attempts")
    destinations(site, project)
    checks = json.loads(site.cli("egress", "verify", "--project", project, "--json").stdout)
    expect(checks["checks"][-1]["runner"].startswith("worker/"), f"no worker in {checks}")
    metrics = site.host.run("curl", "-s", f"http://{site.host.address}:{OPS_PORT}/metrics")
    for line in (f'egress_address{{address="{SPARE}"}} 1', "egress_denied_total 4"):
        expect(f"bessemer_worker_{line}" in metrics, f"{line} is not in {metrics}")
    # An orderly end would make a truncated response look complete.
    receiving = site.start_job(project, "receive", str(FILES / "connected"))
    wait("a connection", (FILES / "connected").exists)
    site.cli("egress", "release", SPARE)
    expect_equal(site.result(project, receiving), "ECONNRESET", "the end of a cut connection")
    ready = ["curl", "-s", f"http://{site.host.address}:{OPS_PORT}/readyz"]
    expect("not ready" in site.host.run(*ready), "a worker without a tunnel is ready")
    worker.stop()
    site.expect_sources(SPARE)


def destinations(site: WorkerSite, project: str) -> None:
    """A private server is reached directly, until a rule allows its network."""
    private, port = f"{site.subnet}.250", partner.SOURCE_PORT
    partner.serve("router", port, partner.send_source)
    expect_equal(site.invoke(project, "source", private), site.host.address, "a private source")
    rules = [f"allow {site.subnet}.0/24", f"deny {network.OTHER_ECHO}"]
    site.cli("egress", "rules", "set", "--project", project, *rules)
    expect_equal(site.invoke(project, "source", private), site.local(1, SPARE), "an allowed one")
    machines = [site.machines[1].address, site.machines[2].address, site.local(1, SPARE)]
    for host, at in [(network.OTHER_ECHO, port), *((one, lab.OPS) for one in machines)]:
        expect_equal(site.invoke(project, "source", host, at), "ECONNREFUSED", f"{host}:{at}")
    wait("4 denials", lambda: site.call(project, "GET", "/egress")["denied_connections"] == 4)


def interruptions(site: WorkerSite) -> None:
    """A connection survives an election, and a worker's stop waits for a slow server."""
    project, marker, size = "steady", FILES / "steady", 2_000_000
    site.add_project(project)
    site.cli("egress", "assign", SPARE, "--project", project)
    url = site.machines[1].entry()["http"]
    worker = site.start_worker(site.token(project), "probes", url=url).ready()
    job = site.start_job(project, "receive", str(marker))
    wait("a connection", marker.exists)
    for number in (signal.SIGSTOP, signal.SIGCONT):
        for node in (2, 3):
            os.kill(site.machines[node].pid, number)
        time.sleep(NO_QUORUM_S)
    expect_equal(site.task(project, job)["state"], "running", "the job's state after the outage")
    site.cli("task", "cancel", job, "--project", project)
    site.invoke(project, "upload", partner.SLOW_PORT, size)
    worker.stop()
    wait("the upload", lambda: site.partner.uploads == [size])
    site.expect_sources(SPARE)


def kinds_of_workers(site: WorkerSite) -> None:
    small = pathlib.Path(site.binary).with_name("bessemer-worker")
    kinds = {
        "preload": (["probes", "--preload"], None),
        "serve": (["--", sys.executable, "probes.py"], None),
        "celery": (["--celery", "celery_shop:app"], None),
        "node": (["shop.mjs"], None),
        "small": (["probes"], small),
    }
    site.cli("egress", "assign", SET_3, "--set", "kinds")
    for project, (arguments, program) in kinds.items():
        site.add_project(project)
        site.cli("egress", "assign", "--set", "kinds", "--project", project)
        worker = site.start_worker(site.token(project), *arguments, program=program).ready()
        site.output(project, site.submit(project, "source", payload="{}"))
        worker.stop()
        site.expect_sources(SET_3)


def without_capture(site: WorkerSite) -> None:
    """A worker that may not use seccomp refuses to start."""
    site.add_project("uncaptured")
    site.cli("egress", "assign", AUDITED, "--project", "uncaptured")
    refusal = {"names": ["seccomp"], "action": "SCMP_ACT_ERRNO"}
    profile = FILES / "profile.json"
    profile.write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [refusal]}))
    options = [f"--security-opt=seccomp={profile}"]
    worker = site.start_worker(site.token("uncaptured"), "shop", container=options)
    worker.prints("cannot capture connections here: cannot install a seccomp filter")
    expect_equal(worker.process.wait(60), 1, "its exit status")
    expect_equal(site.partner.take_sources(), set(), "what the partner saw")


def nat_gateway(site: WorkerSite) -> None:
    """A worker uses the tunnel until it is behind the project's gateway, which needs no holder."""
    project, node = "gated", site.machines[3]
    site.router.add_gateway(GATEWAY, [node.address])
    settings = {"egress_provider": "external", "egress_addresses": GATEWAY, "runner_slots": 0}
    site.reconfigure(node.id, settings | {"egress_echo_url": echo.URL})
    site.add_project(project)
    site.cli("egress", "assign", GATEWAY, "--project", project)
    worker = site.start_worker(site.token(project), "probes").ready()
    expect_equal(site.invoke(project, "source"), GATEWAY, "the source through the tunnel")
    expect_equal(site.worker_egress(project)["holder"], "node-3", "the holder")
    site.router.add_gateway(GATEWAY, [site.host.address])
    site.cli("egress", "verify", "--project", project)
    worker.prints("connects directly")
    with site.stopped(node.id, 9):
        site.wait_state(project, GATEWAY, "unheld")
        expect_equal(site.invoke(project, "source"), GATEWAY, "the source without a holder")
    site.expect_sources(GATEWAY)
    worker.stop()
