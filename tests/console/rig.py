"""One three-node cluster and one Chromium, started on first use and stopped at exit.

`BESSEMER_BINARY` names the program. With `BESSEMER_CONSOLE_ASSETS=1` the browser gets the console's
files from this checkout instead of the binary. All traffic stays on loopback.
"""

import atexit
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
from typing import Any

from playwright.sync_api import Browser, BrowserContext, Route, sync_playwright

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))

from cluster import (  # noqa: E402
    Cluster,
    Failed,
    Unknown,
    Unsent,
    die_with_parent,
    own_environment,
    request,
    wait_until,
)

ASSETS = ROOT / "crates/console/assets"
DESKTOP = {"width": 1440, "height": 900}
PHONE = {"width": 360, "height": 740}
WAIT_S = 45

CHROMIUM_FLAGS = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-domain-reliability",
    "--disable-gpu",
    "--disable-sync",
    "--no-pings",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
# A browser competes with the nodes for the CPU, which must not cause elections.
NODE_SETTINGS = {
    "BESSEMER_ELECTION_MS_MIN": "1000",
    "BESSEMER_ELECTION_MS_MAX": "2000",
    "BESSEMER_DRAIN_DELAY_MS": "0",
}


class Nodes:
    """`bessemer dev`, whose nodes 1 to 3 stay down after `kill` until `restart`."""

    def __init__(self) -> None:
        self.binary = os.environ["BESSEMER_BINARY"]
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="bessemer-console-"))
        self.cluster = Cluster(self.binary, self.directory / "cluster", restart=False)
        self.cluster.extra_environment = NODE_SETTINGS
        self.restarted: dict[int, subprocess.Popen[bytes]] = {}
        self.down: set[int] = set()
        atexit.register(self.stop)
        self.info = self.cluster.start().info
        self.admin_token = self.info["admin_token"]
        self.urls = {node["id"]: node["http"] for node in self.info["nodes"]}

    def stop(self) -> None:
        for process in self.restarted.values():
            process.terminate()
        self.cluster.stop()
        for process in self.restarted.values():
            process.wait(WAIT_S)
        shutil.rmtree(self.directory, ignore_errors=True)

    def url(self, node: int | None = None) -> str:
        """Of a node; by default of the first that is up."""
        return self.urls[node or min(self.urls.keys() - self.down)]

    def api(self, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
        """The JSON response to a request, by default of the admin. Raises unless it succeeds."""
        answer = request(self.url(), method, path, token or self.admin_token, body, timeout_s=30)
        if answer.status >= 300:
            raise Failed(f"{method} {path}: {answer}")
        return answer.body

    def cli(self, project: str, *args: object, stdin: str = "", cwd: Any = None) -> str:
        """The output of a `bessemer` command, run as the admin. Raises unless it succeeds."""
        target = {
            "BESSEMER_URL": self.url(),
            "BESSEMER_TOKEN": self.admin_token,
            "BESSEMER_PROJECT": project,
        }
        done = subprocess.run(
            [self.binary, *map(str, args)],
            input=stdin,
            capture_output=True,
            text=True,
            env={**own_environment(), **target},
            cwd=cwd or self.directory,
            timeout=120,
        )
        if done.returncode != 0:
            raise Failed(f"bessemer {args}: status {done.returncode}: {done.stderr}")
        return done.stdout

    def leader(self) -> int:
        return wait_until("a leader", WAIT_S, self.live_leader)

    def live_leader(self) -> int | None:
        leader = self.cluster.leader()
        return None if leader in self.down else leader

    def kill(self, node: int) -> None:
        self.down.add(node)
        if process := self.restarted.pop(node, None):
            process.kill()
            process.wait(WAIT_S)
        else:
            self.cluster.kill(node)

    def restart(self, *nodes: int) -> None:
        """Starts killed nodes, and waits until each serves a read. That needs a quorum."""
        starting = self.down.intersection(nodes)
        for node in starting:
            config = self.cluster.directory / f"node-{node}" / "node.toml"
            with open(self.directory / f"restarted-{node}.log", "ab") as log:
                self.restarted[node] = subprocess.Popen(
                    [self.binary, "node", "--config", str(config)],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env={**own_environment(), **NODE_SETTINGS},
                    preexec_fn=die_with_parent,
                )
        self.down -= starting
        for node in starting:
            wait_until(f"node {node} serves", WAIT_S, functools.partial(self.serves, node), 0.2)

    def serves(self, node: int) -> bool:
        try:
            return request(self.urls[node], "GET", "/v1/projects", self.admin_token).status == 200
        except (Unsent, Unknown):
            return False


@functools.cache
def nodes() -> Nodes:
    return Nodes()


@functools.cache
def browser() -> Browser:
    # The full browser also renders its own interface for each profile, which costs much CPU.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if program is None:
        raise Failed("chromium is missing: apt-get install chromium-headless-shell")
    playwright = sync_playwright().start()
    atexit.register(playwright.stop)
    chromium = playwright.chromium.launch(executable_path=program, args=CHROMIUM_FLAGS)
    atexit.register(chromium.close)
    return chromium


def new_context(**options: Any) -> BrowserContext:
    """A browser profile without cookies. `options` are those of Playwright's `new_context`."""
    defaults = {"viewport": DESKTOP, "locale": "en-US", "reduced_motion": "reduce"}
    context = browser().new_context(**{**defaults, **options})
    context.set_default_timeout(WAIT_S * 1000)
    if os.environ.get("BESSEMER_CONSOLE_ASSETS"):
        # The icon is how the console checks that the node is up, so the node must serve it.
        context.route(
            re.compile(r"^\w+://[^/]+/ui/(?!api/|session|assets/favicon)"), serve_from_checkout
        )
    return context


def serve_from_checkout(route: Route) -> None:
    path = urllib.parse.urlsplit(route.request.url).path
    file = ASSETS / path.removeprefix("/ui/assets/")
    if not path.startswith("/ui/assets/"):
        # The node's headers stay, and with them its CSP.
        policy = route.fetch().headers["content-security-policy"]
        route.fulfill(path=ASSETS / "index.html", headers={"content-security-policy": policy})
    elif file.is_file():
        route.fulfill(path=file)
    else:
        route.fulfill(status=404, body=json.dumps({"missing": path}))


def segment(name: str) -> str:
    """A name as one segment of a URL's path."""
    return urllib.parse.quote(name, safe="")
