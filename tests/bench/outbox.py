"""What the outbox costs a Django transaction on PostgreSQL.

A transaction inserts one order and submits one task, and is timed until the caller continues. The
outage pauses all three nodes. The function is paused, so that no task runs.
"""

import argparse
import signal
import statistics
import time
from collections.abc import Callable
from typing import Any

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction

import bessemer
import driver
import testkit as clusters
from bessemer.django import outbox
from loads import connect, create_project, new_cluster
from testkit.databases import Postgres
from testkit.processes import signal_all

job = bessemer.function("job")
WAYS: dict[str, Callable[[Any], object]] = {
    "on_commit": lambda call: transaction.on_commit(call.submit),
    "outbox": lambda call: call.submit(),
}


def set_up(database: Postgres) -> None:
    address = {"HOST": database.host, "PORT": database.port, "USER": database.user}
    default = {"ENGINE": "django.db.backends.postgresql", "NAME": database.name, **address}
    settings.configure(DATABASES={"default": default}, INSTALLED_APPS=["bessemer.django.outbox"])
    django.setup()
    call_command("migrate", verbosity=0)
    execute("CREATE TABLE orders (id BIGSERIAL PRIMARY KEY)")


def execute(sql: str) -> None:
    with connection.cursor() as cursor:
        cursor.execute(sql)


def use_project(cluster: clusters.Cluster) -> None:
    project = create_project(cluster, "outbox")
    with connect(cluster, project, 0) as api:
        api.call("PUT", "/codes/job", {"command": "true"})
        api.call("POST", "/codes/job/pause")
    bessemer.configure(bessemer.Client(cluster.urls, project=project.id, token=project.token))


def transaction_ms(submit: Callable[[Any], object], secs: int) -> list[float]:
    times, end = list[float](), time.monotonic() + secs
    while (started := time.monotonic()) < end:
        with transaction.atomic():
            execute("INSERT INTO orders DEFAULT VALUES")
            submit(job.call(len(times)))
        times.append(1000 * (time.monotonic() - started))
    return times


def outage_ms(cluster: clusters.Cluster, secs: int) -> list[float]:
    pids = [node["pid"] for node in cluster.reload()["nodes"]]
    signal_all(pids, signal.SIGSTOP)
    try:
        return transaction_ms(outbox.submit, secs)
    finally:
        signal_all(pids, signal.SIGCONT)


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> driver.Figures:
    figures: driver.Figures = {}
    use_project(cluster)
    for way in driver.alternating(WAYS, options.rounds):
        times = transaction_ms(WAYS[way], options.secs)
        figures.setdefault(f"{way}_ms", []).append(statistics.median(times))
    times = outage_ms(cluster, options.secs * options.rounds)
    return figures | {"outage_ms": [statistics.median(times)], "outage_ms_max": [max(times)]}


def table(figures: driver.Figures) -> driver.Table:
    median = {name: statistics.median(values) for name, values in figures.items()}
    base_ms = f"{median['on_commit_ms']:.2f}"
    cost = driver.ratio(figures["outbox_ms"], figures["on_commit_ms"])
    outage = f"{median['outage_ms'] / median['on_commit_ms']:.0%}"
    return [
        ["figure", "outbox", "baseline", "result", "target"],
        ["median transaction, ms", f"{median['outbox_ms']:.2f}", base_ms, cost, "up to 150%"],
        ["the same in an outage", f"{median['outage_ms']:.2f}", base_ms, outage, "up to 150%"],
        ["longest in an outage, ms", f"{median['outage_ms_max']:,.0f}", "", "", ""],
    ]


def main() -> None:
    options = driver.arguments(__doc__, secs=3, rounds=4).parse_args()
    with Postgres() as database, new_cluster(options.binary, options.dir) as cluster:
        set_up(database)
        figures = measure(options, cluster)
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)
