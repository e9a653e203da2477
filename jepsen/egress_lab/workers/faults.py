"""Jobs keep running through faults. None is lost, and the partner sees no other source."""

import contextlib
import itertools
import signal
import threading
from collections.abc import Iterator

from egress_lab import network
from egress_lab.faults import partitioned
from egress_lab.site import PAIR_1, PAIR_2, SINGLE, expect, wait
from egress_lab.workers.site import WorkerSite

PROJECT = "shop"
PERIOD_S = 0.25
TUNNEL_LOST = "lost the tunnel"


class Shop:
    """The application `shop` in a restricted container, and the jobs that it was given."""

    def __init__(self, site: WorkerSite) -> None:
        self.site, self.orders = site, itertools.count()
        self.jobs: dict[int, str] = {}
        site.add_project(PROJECT)
        site.cli("egress", "assign", PAIR_1, PAIR_2, "--project", PROJECT)
        self.start_worker()

    def start_worker(self) -> None:
        self.token = self.site.token(PROJECT)
        self.worker = self.site.start_worker(self.token, "shop", container=[]).ready()

    def charge(self, seconds: float = 0.1) -> str:
        order = next(self.orders)
        self.jobs[order] = self.site.start_job(PROJECT, "charge", order, seconds)
        return self.jobs[order]

    def running(self, seconds: float) -> str:
        job = self.charge(seconds)
        self.site.wait_running(PROJECT, job)
        return job

    @contextlib.contextmanager
    def loaded(self) -> Iterator[None]:
        stopping = threading.Event()

        def submit() -> None:
            while not stopping.wait(PERIOD_S):
                self.charge()

        submitting = self.site.threads.submit(submit)
        try:
            yield
        finally:
            stopping.set()
        submitting.result()

    def holder(self) -> int:
        self.site.result(PROJECT, self.charge())
        return int(self.site.worker_egress(PROJECT)["holder"][-1])

    def losses(self, job: str) -> list[str]:
        """Why attempts of a job were lost, once it is complete."""
        self.site.result(PROJECT, job)
        return [one["lost_reason"] for one in self.site.task(PROJECT, job)["attempts"][:-1]]

    def expect_lost_with_tunnel(self, job: str) -> None:
        losses = self.losses(job)
        expect(any(TUNNEL_LOST in one for one in losses), f"job {job} has the losses {losses}")

    def finish(self) -> None:
        """The functions have no retries, so a job is complete only if its failures were losses."""
        seen = {one for job in self.jobs.values() for one in self.site.result(PROJECT, job)}
        rows = {row[0] for row in self.site.partner.database.query("SELECT number FROM ledger")}
        expect(rows == set(self.jobs), f"the ledger lacks the orders {set(self.jobs) - rows}")
        self.site.expect_sources(PAIR_1, PAIR_2, SINGLE)
        print(f"    {len(self.jobs)} jobs are complete, and came from {', '.join(sorted(seen))}")
        self.worker.stop()


def killed_holder(shop: Shop) -> None:
    holder = shop.holder()
    job = shop.running(2)
    with shop.loaded(), shop.site.stopped(holder, signal.SIGKILL):
        shop.expect_lost_with_tunnel(job)


def partitioned_holder(shop: Shop) -> None:
    """The holder still reaches the worker and the partner, but its lease ends."""
    holder = shop.holder()
    with shop.loaded(), partitioned(shop.site, holder):
        wait("another holder", lambda: shop.holder() != holder)


def partitioned_worker(shop: Shop) -> None:
    """The partner's database sees the worker's sessions end, which frees their locks."""
    site, job = shop.site, shop.running(3)
    routes = [f"blackhole {machine.address}" for machine in site.machines.values()]
    network.ip(site.host.namespace, *(f"route add {route}" for route in routes))
    sessions = "SELECT 1 FROM pg_stat_activity WHERE client_addr IS NOT NULL"
    wait("the end of the sessions", lambda: not site.partner.database.query(sessions))
    network.ip(site.host.namespace, *(f"route del {route}" for route in routes))
    shop.expect_lost_with_tunnel(job)


def stopped_holder(shop: Shop) -> None:
    holder = shop.holder()
    job = shop.running(4)
    with shop.loaded(), shop.site.stopped(holder, signal.SIGTERM):
        expect(not shop.losses(job), "a holder that was stopped did not wait for a running job")


def planned_move(shop: Shop) -> None:
    site = shop.site
    with shop.loaded():
        site.cli("egress", "assign", SINGLE, "--replace", "--project", PROJECT)
        wait("the new address", lambda: site.worker_egress(PROJECT)["address"] == SINGLE)
        old, first = shop.holder(), len(shop.jobs)
        shop.running(5)
        site.cli("egress", "move", SINGLE, "--wait-secs", "60")
        wait("the new holder", lambda: shop.holder() != old)
    lost = {job: shop.losses(job) for job in list(shop.jobs.values())[first:]}
    expect(not any(lost.values()), f"a planned move lost attempts: {lost}")


def no_holder(shop: Shop) -> None:
    """Jobs wait, and the operator is told why."""
    site = shop.site
    site.cli("egress", "release", SINGLE)
    job = shop.charge()
    wait("an explanation", lambda: "No node holds a ready" in site.hint(PROJECT, job))
    report = site.cli("doctor", check=False).stdout
    expect("starts no tasks" in report, f"the doctor does not name the worker: {report}")
    site.cli("egress", "assign", SINGLE, "--project", PROJECT)
    site.result(PROJECT, job)


def revoked_token(shop: Shop) -> None:
    site, job = shop.site, shop.running(3)
    name = site.worker_egress(PROJECT)["name"]
    site.cli("token", "revoke", shop.token["id"], "--project", PROJECT)
    shop.worker.prints("the token is unknown, expired or revoked").process.wait(60)
    shop.start_worker()
    wait("the end of the lease", lambda: "is lost" in site.hint(PROJECT, job))
    site.cli("runner", "end-graces", "--worker", name, "--project", PROJECT, "--yes")
    site.result(PROJECT, job)
