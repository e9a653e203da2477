"""What the outbox costs a Django transaction on PostgreSQL, and how fast a backlog is sent.

A transaction inserts one order and submits one task, and is timed until the caller continues. The
outage pauses all three nodes. The function is paused, so that no task runs.
"""

import argparse
import os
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


def use_new_project(cluster: clusters.Cluster) -> None:
    project = create_project(cluster, os.urandom(8).hex())
    with connect(cluster, project, 0) as api:
        api.call("PUT", "/codes/job", {"command": "true"})
        api.call("POST", "/codes/job/pause")
    bessemer.configure(bessemer.Client(cluster.urls, project=project.id, token=project.token))
    execute("TRUNCATE bessemer_outbox")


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


def rate_per_s(way: str, rows: int) -> float:
    calls = [job.call(number) for number in range(rows)]
    if way == "submit_all":
        started = time.monotonic()
        bessemer.submit_all(calls)
        return rows / (time.monotonic() - started)
    transaction.set_autocommit(False)  # The writer leaves such rows to a sweeper.
    for call in calls:
        outbox.submit(call)
    transaction.commit()
    transaction.set_autocommit(True)
    execute("ANALYZE bessemer_outbox")
    started = time.monotonic()
    if (sent := outbox.get().sweep()) != rows:
        raise clusters.Failed(f"{sent} of {rows} rows were sent")
    return rows / (time.monotonic() - started)


def measure(options: argparse.Namespace, cluster: clusters.Cluster) -> driver.Figures:
    figures: driver.Figures = {}
    use_new_project(cluster)
    for way in driver.alternating(WAYS, options.rounds):
        times = transaction_ms(WAYS[way], options.secs)
        figures.setdefault(f"{way}_ms", []).append(statistics.median(times))
    for way in "submit_all", "sweep":
        use_new_project(cluster)
        figures[f"{way}_per_s"] = [rate_per_s(way, options.rows)]
    times = outage_ms(cluster, options.secs * options.rounds)
    return figures | {"outage_ms": [statistics.median(times)], "outage_ms_max": [max(times)]}


def table(figures: driver.Figures) -> driver.Table:
    median = {name: statistics.median(values) for name, values in figures.items()}
    base_ms = f"{median['on_commit_ms']:.2f}"
    cost = driver.ratio(figures["outbox_ms"], figures["on_commit_ms"])
    outage = f"{median['outage_ms'] / median['on_commit_ms']:.0%}"
    rates = [median["sweep_per_s"], median["submit_all_per_s"]]
    return [
        ["figure", "outbox", "baseline", "result", "target"],
        ["median transaction, ms", f"{median['outbox_ms']:.2f}", base_ms, cost, "up to 150%"],
        ["the same in an outage", f"{median['outage_ms']:.2f}", base_ms, outage, "up to 150%"],
        ["longest in an outage, ms", f"{median['outage_ms_max']:,.0f}", "", "", ""],
        [
            "backlog, tasks/s",
            *(f"{rate:,.0f}" for rate in rates),
            f"{rates[0] / rates[1]:.0%}",
            "over 50%",
        ],
    ]


def main() -> None:
    parser = driver.arguments(__doc__, secs=3, rounds=4)
    parser.add_argument("--rows", type=driver.positive, default=100_000, help="waiting rows")
    options = parser.parse_args()
    with Postgres() as database, new_cluster(options.binary, options.dir) as cluster:
        set_up(database)
        figures = measure(options, cluster)
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)
