"""A page of another origin reads a job's stream with the manual's `EventSource` snippet."""

import contextlib
import http.server
import re
import threading

from playwright.sync_api import Page

from console_support import expect
from releases import Releases
from testkit import ROOT
from testkit.balancer import Balancer
from work_support import WorkTest

# Each file that it waits for lets the test place one fault at an exact point of the output.
JOBS = """
import os
import time

import bessemer


def emit(*texts):
    for text in texts:
        bessemer.current().emit(text)


def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.02)


@bessemer.task(disconnect_grace=0)
def answer(directory):
    bessemer.step("title", emit, "<b>Why?</b>", " ")
    if os.path.exists(f"{directory}/worker-killed"):
        emit(*(f"{number}€ " for number in range(1500)), "done")
        return
    emit("draft")
    wait_for(f"{directory}/leader-killed")
    emit(*(f" {number}" for number in range(50)))
    wait_for(f"{directory}/never")
"""
TITLE = "<b>Why?</b> "
DRAFT = TITLE + "draft" + "".join(f" {number}" for number in range(50))
FINAL = TITLE + "".join(f"{number}€ " for number in range(1500)) + "done"


class Site(http.server.BaseHTTPRequestHandler):
    """Serves a page that has the manual's function `follow`."""

    def do_GET(self) -> None:
        manual = (ROOT / "docs/jobs/streams.md").read_text()
        (script,) = re.findall(r"```js file: follow\.js\n(.*?)```", manual, re.DOTALL)
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(f"<!doctype html><script>{script}</script><pre></pre>".encode())

    def log_message(self, *_: object) -> None:
        """Requests are not worth a line in the test's output."""


class StreamUrl(WorkTest):
    def follow(self, url: str) -> Page:
        site = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site))
        threading.Thread(target=site.serve_forever, daemon=True).start()
        self.addCleanup(site.shutdown)
        origin = f"http://127.0.0.1:{site.server_port}/"
        self.other_origins = (origin, url)
        page = self.new_page()
        page.goto(origin)
        page.evaluate("(url) => follow(url, document.querySelector('pre'))", url)
        return page

    def expect_text(self, text: str) -> None:
        # A string would be compared without its exact white space.
        expect(self.page.locator("pre")).to_have_text(re.compile(f"^{re.escape(text)}$"))

    def test_the_final_text_through_a_killed_leader_and_a_killed_worker(self) -> None:
        releases = self.enterContext(Releases(self.nodes, self.project, "answers"))
        releases.commit(JOBS)
        worker = releases.start()
        (task,) = self.submit("answer", payload=f'"{releases.directory}"')

        # The browser's connection goes to the leader, so that it breaks with it.
        leader = self.leader()
        targets = [leader]
        balancer = Balancer(lambda: self.nodes.url(targets[-1]).removeprefix("http://"))
        self.enterContext(contextlib.closing(balancer))
        path = self.api("POST", f"tasks/{task}/stream/urls", {"ttl_ms": 3_600_000})["path"]
        page = self.follow(balancer.url + path)
        self.expect_text(TITLE + "draft")

        targets.append(min(set(self.nodes.live_ids()) - {leader}))
        self.kill(leader)
        (releases.directory / "leader-killed").touch()
        self.expect_text(DRAFT)

        worker.kill()
        worker.wait()
        (releases.directory / "worker-killed").touch()
        releases.start()
        self.assertTrue(self.ended(task)["attempts"][0]["lost"])
        expect(page.locator("pre")).to_have_attribute("data-state", "complete")
        self.assertEqual(page.locator("pre").text_content(), FINAL)

        late = self.follow(balancer.url + path).locator("pre")
        expect(late).to_have_attribute("data-state", "complete")
        self.assertEqual(late.text_content(), FINAL)

    def test_a_page_learns_that_its_url_is_not_valid(self) -> None:
        page = self.follow(f"{self.nodes.url()}/streams/{'A' * 60}")
        expect(page.locator("pre")).to_have_attribute("data-state", "disconnected")
