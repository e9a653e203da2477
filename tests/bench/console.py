"""The console's size, and the cost of its pages and of `/metrics`.

Chromium loads each page once. The requests that it makes are recorded and then replayed without it,
because a browser would compete with the nodes for the CPU. The two sides of each ratio take turns.

The script fills two clusters of three nodes. One has a project with 1,000 queues and 1,000 tasks,
and the other has 100,000 of each. Every queue holds a message. The oldest tenth of the tasks is
cancelled, a tenth of the newest 2,000 has failed, and the others wait.

- The first load is everything that Chromium receives with an empty cache, including headers and API
  responses, from a sign-in link to the Overview with its charts.
- A page's time is the time of the API requests that Chromium made for that page, replayed one after
  another. It does not include drawing. Each time is the median of 21 measurements, for which the
  two clusters take turns.
- A request for a filtered task list, or for failures by cause, examines at most 2,000 tasks. In the
  large project, the console therefore continues with further requests. Only the first request is
  timed.
- `/metrics` has series for 1,000 queues in both clusters. The scan that selects those queues counts
  towards the cost in throughput.
- The throughput is that of 64 HTTP clients with 1 KiB messages in the large project, as the mean of
  6 alternating rounds of 4 s. No browser runs meanwhile, because it would compete with the nodes
  for the two cores. Instead, the requests of an open Overview are replayed at the intervals that
  Chromium used, and each node is scraped every 15 s.
"""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import http.client
import json
import math
import statistics
import threading
import time
import urllib.parse
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

import bench
import driver
import rig
import testkit as clusters
from driver import Figures, positive
from loads import Project, connect, new_cluster, run_load

PROJECT = "bench"
LOAD = "--clients 64 --size 1024"
# Each page's path below the project.
PAGES = {
    "queue list": "/queues",
    "task list": "/tasks",
    "failed tasks": "/tasks?state=error",
    "cancelled tasks": "/tasks?state=cancelled",
    "failures by cause": "/tasks/failures",
    "Overview": "",
}
METRICS = "`/metrics`"
# As in deploy/monitoring/prometheus.yml.
SCRAPE_S = 15
# Longer than the Overview's longest polling interval.
WATCH_S = 20
TIMINGS = 21
FILL_CLIENTS = 4
# Every tenth of this many newest tasks fails. A search for failures reads no more than these.
NEWEST_TASKS = 2000


@dataclasses.dataclass
class Poll:
    """A GET request that is repeated. `due_s` counts only the time in which it is replayed."""

    url: str
    headers: dict[str, str]
    every_s: float
    due_s: float


@dataclasses.dataclass
class Recording:
    """What the browser requested."""

    first_load_bytes: int
    # The API paths that each page reads.
    pages: dict[str, list[str]]
    # The interval in seconds of each path that an open Overview reads repeatedly.
    polls: dict[str, float]


class Site:
    """A cluster with one project, and a console session on its first node."""

    def __init__(self, cluster: clusters.Cluster, size: int) -> None:
        self.cluster, self.size, self.url = cluster, size, cluster.urls[0]
        quota = {"queues_max": size + 1000}
        self.create("/v1/projects", {"id": PROJECT, "name": PROJECT, "quota": quota})
        token = self.create(f"/v1/projects/{PROJECT}/tokens", {"role": "owner"})["token"]
        self.project = Project(PROJECT, token)
        self.scrapes = [node["metrics"] for node in cluster.info["nodes"]]
        self.headers = {"X-Bessemer-Console": "1", "Content-Type": "application/json"}
        with contextlib.closing(Client()) as client:
            response = client.send(f"{self.url}/ui/session", self.headers, {"token": token})
        # Those before the last delete older cookies.
        self.headers["Cookie"] = response.headers.get_all("Set-Cookie", [""])[-1].split(";")[0]

    def create(self, path: str, body: object) -> Any:
        answer = clusters.request(self.url, "POST", path, self.cluster.info["admin_token"], body)
        if answer.status >= 300:
            raise clusters.Failed(f"POST {path}: {answer}")
        return answer.body


class Client:
    """Keeps its connections open, as a browser and Prometheus do."""

    def __init__(self) -> None:
        self.connections: dict[str, http.client.HTTPConnection] = {}

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()

    def send(
        self, url: str, headers: dict[str, str], body: object = None
    ) -> http.client.HTTPResponse:
        """GET, or POST with a body. Returns when the whole response has been read."""
        host = urllib.parse.urlsplit(url).netloc
        connection = self.connections.setdefault(host, http.client.HTTPConnection(host, timeout=60))
        method, data = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, url.split(host)[1], data, {"Accept-Encoding": "gzip", **headers})
        response = connection.getresponse()
        content = response.read()
        if response.status >= 300:
            raise clusters.Failed(f"{method} {url}: {response.status} {content[:300]!r}")
        return response


def batches(count: int, size: int) -> list[range]:
    return [range(start, min(start + size, count)) for start in range(0, count, size)]


def fill_queues(site: Site) -> None:
    """Creates the queues, with one message each."""

    def post(client: int) -> None:
        with connect(site.cluster, site.project, client) as api:
            for numbers in batches(site.size, 100)[client::FILL_CLIENTS]:
                posts = [{"queue": f"q-{n:07}", "messages": [{"body": "m"}]} for n in numbers]
                api.call("POST", "/transactions", {"commands": [{"post": one} for one in posts]})

    with concurrent.futures.ThreadPoolExecutor(FILL_CLIENTS) as pool:
        list(pool.map(post, range(FILL_CLIENTS)))


def fill_tasks(site: Site) -> None:
    """The oldest tenth is cancelled, a tenth of the newest fails, and the others wait."""
    cancelled = site.size // 10
    with connect(site.cluster, site.project) as api:
        for code in "cancelled", "waiting", "failing":
            api.call("PUT", f"/codes/{code}", {"command": "echo no such order >&2; exit 1"})
            api.call("POST", f"/codes/{code}/pause")
        for numbers in batches(cancelled, 1000):
            api.call("POST", "/tasks", {"tasks": [{"code": "cancelled"} for _ in numbers]})
            api.call("POST", "/codes/cancelled/cancel")
        rest = site.size - cancelled
        for numbers in batches(rest, 1000):
            fails = (rest - n <= NEWEST_TASKS and n % 10 == 0 for n in numbers)
            tasks = [{"code": "failing" if one else "waiting"} for one in fails]
            api.call("POST", "/tasks", {"tasks": tasks})
        api.call("POST", "/codes/failing/resume")
        unfinished = "/tasks?code=failing&state=waiting&state=preparing&state=running"
        clusters.wait_until("failures", 300, lambda: not api.call("GET", unfinished)["tasks"], 0.5)


def wait_drawn(page: Any) -> None:
    page.locator(".shell h1").wait_for()
    page.wait_for_load_state("networkidle")
    page.locator(".skeleton").first.wait_for(state="detached")


def record(site: Site) -> Recording:
    """Signs in with an empty cache, watches the Overview, and loads each other page."""
    sizes: list[int] = []
    reads: dict[str, list[float]] = defaultdict(list)

    def on_request(event: dict[str, Any]) -> None:
        path = event["request"]["url"].removeprefix(site.url)
        if event["request"]["method"] == "GET" and path.startswith(("/ui/api/", "/ui/session")):
            reads[path].append(event["timestamp"])

    with contextlib.closing(rig.browser()):
        page = rig.new_context().new_page()
        network = page.context.new_cdp_session(page)
        network.send("Network.enable")
        network.on("Network.requestWillBeSent", on_request)
        network.on("Network.loadingFinished", lambda end: sizes.append(end["encodedDataLength"]))
        page.goto(f"{site.url}/ui/#token={site.project.token}")
        page.locator(".chart-axis").first.wait_for(state="attached")
        wait_drawn(page)
        first_load_bytes = sum(sizes)
        page.wait_for_timeout(WATCH_S * 1000)
        # The last interval, because a path can be read twice while the page loads.
        gaps = {path: at[-1] - at[-2] for path, at in reads.items() if len(at) > 1}
        polls = {path: gap for path, gap in gaps.items() if gap > 1}
        pages = {}
        for name, path in PAGES.items():
            reads.clear()
            page.goto(f"{site.url}/ui/p/{PROJECT}{path}")
            wait_drawn(page)
            pages[name] = [read for read in reads if f"/projects/{PROJECT}/" in read]
    if not polls or not all(pages.values()):
        raise clusters.Failed(f"a page read nothing: {pages}; the Overview polled {polls}")
    return Recording(first_load_bytes, pages, polls)


def time_pages(sites: list[Site], pages: dict[str, list[str]]) -> dict[str, list[float]]:
    """For each page and site, the median time in ms of its requests, sent one after another."""
    figures = {}
    for site in sites:

        def exports_queues(site: Site = site) -> bool:
            return bool(bench.counted(site.cluster, "bessemer_queue_messages"))

        clusters.wait_until("series of queues", 120, exports_queues, 0.5)
        bench.calm(site.cluster, 0.25)
    with contextlib.closing(Client()) as client:
        for name in [*pages, METRICS]:
            times: list[list[float]] = [[] for _ in sites]
            for site, into in list(zip(sites, times, strict=True)) * TIMINGS:
                urls = site.scrapes[:1] if name == METRICS else [site.url + p for p in pages[name]]
                began = time.perf_counter()
                for url in urls:
                    client.send(url, site.headers)
                into.append(1000 * (time.perf_counter() - began))
            figures[name] = [statistics.median(one) for one in times]
            print(f"    timed {name}", *pages.get(name, []), flush=True)
    return figures


@contextlib.contextmanager
def replaying(polls: list[Poll]) -> Iterator[None]:
    """Sends each request when it is due. The next block continues where this one stops."""
    began, stop = time.monotonic(), threading.Event()

    def repeat(poll: Poll) -> None:
        with contextlib.closing(Client()) as client:
            while not stop.wait(max(0, began + poll.due_s - time.monotonic())):
                client.send(poll.url, poll.headers)
                poll.due_s += poll.every_s

    with concurrent.futures.ThreadPoolExecutor(len(polls)) as pool:
        threads = [pool.submit(repeat, poll) for poll in polls]
        try:
            yield
        finally:
            stop.set()
            elapsed_s = time.monotonic() - began
        for thread in threads:
            thread.result()
    for poll in polls:
        poll.due_s -= elapsed_s


def throughput(site: Site, paths: dict[str, float], secs: int, rounds: int) -> list[list[float]]:
    """Messages per second in each round: alone, and with a console and a scraper."""
    polls = [Poll(site.url + path, site.headers, every, every / 2) for path, every in paths.items()]
    for index, url in enumerate(site.scrapes):
        polls.append(Poll(url, {}, SCRAPE_S, SCRAPE_S * (index + 0.5) / len(site.scrapes)))
    run_load(site.cluster, site.project, LOAD, 1)
    rates: Figures = {"alone": [], "watched": []}
    for side in driver.alternating(rates, rounds):
        with replaying(polls) if side == "watched" else contextlib.nullcontext():
            rates[side].append(run_load(site.cluster, site.project, LOAD, secs).messages_per_s)
        print(f"    {side}: {rates[side][-1]:.0f} messages/s", flush=True)
    return list(rates.values())


def measure(options: argparse.Namespace) -> dict[str, Any]:
    def filled(cluster: clusters.Cluster, size: int) -> Site:
        site, began = Site(cluster, size), time.monotonic()
        fill_queues(site)
        fill_tasks(site)
        print(f"    {size:,} queues and tasks in {time.monotonic() - began:.0f} s", flush=True)
        return site

    with new_cluster(options.binary, options.dir / "large") as large_cluster:
        with new_cluster(options.binary, options.dir / "small") as small_cluster:
            small = filled(small_cluster, options.small)
            recording = record(small)
            print(f"    an open Overview polls, in seconds: {recording.polls}", flush=True)
            large = filled(large_cluster, options.large)
            times = time_pages([small, large], recording.pages)
        alone, watched = throughput(large, recording.polls, options.secs, options.rounds)
    return {
        **dataclasses.asdict(recording),
        "sizes": [options.small, options.large],
        "times_ms": times,
        "alone_per_s": alone,
        "watched_per_s": watched,
    }


def table(figures: dict[str, Any]) -> driver.Table:
    small, large = (f"{size:,}" for size in figures["sizes"])
    first_load = f"{figures['first_load_bytes'] / 1000:.0f}"
    rows = [["figure", "value", "compared with", "value", "result", "target"]]
    rows.append(["first load, kB", first_load, "", "", "", "under 175"])
    for name, (few, many) in figures["times_ms"].items():
        times = [f"{many:.1f}", f"at {small}", f"{few:.1f}", f"{many / few:.1f}x"]
        rows.append([f"{name} at {large}, ms", *times, "at most 3x"])
    alone, watched = figures["alone_per_s"], figures["watched_per_s"]
    base, rate = statistics.mean(alone), statistics.mean(watched)
    result = f"{rate / base:.0%}"
    if len(alone) > 1:
        differences = [(one - other) / base for one, other in zip(watched, alone, strict=True)]
        result += f" ± {2 * statistics.stdev(differences) / math.sqrt(len(alone)):.0%}"
    name = "messages/s with a console and a scraper"
    rows.append([name, f"{rate:,.0f}", "without them", f"{base:,.0f}", result, "over 95%"])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, secs=4, rounds=12)
    parser.add_argument("--large", type=positive, default=100_000, help="queues, and tasks")
    parser.add_argument("--small", type=positive, default=1000, help="those to compare with")
    options = parser.parse_args()
    bench.share_machine()
    figures = measure(options)
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)
