"""One three-node cluster and one Chromium, started on first use and stopped at exit.

`BESSEMER_BINARY` names the program. With `BESSEMER_CONSOLE_ASSETS=1` the browser gets the console's
files from this checkout instead of the binary. All traffic stays on loopback.
"""

import atexit
import contextlib
import functools
import json
import os
import re
import shutil
import unittest
import urllib.parse
from typing import Any

from playwright.sync_api import Browser, BrowserContext, Route, sync_playwright

from testkit import (
    ROOT,
    STABLE_LEADER_ENV,
    Cluster,
    dev_cluster,
    temporary_directory,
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
NODE_SETTINGS = {
    **STABLE_LEADER_ENV,
    "BESSEMER_DRAIN_DELAY_MS": "0",
    "BESSEMER_NOTIFY_INTERVAL_MS": "250",
    "BESSEMER_NOTIFY_CLEAR_AFTER_MS": "2000",
}


_running = contextlib.ExitStack()


@atexit.register
def stop() -> None:
    """Stops the cluster and the browser. The next use starts new ones."""
    nodes.cache_clear()
    browser.cache_clear()
    _running.close()


@functools.cache
def nodes() -> Cluster:
    cluster = dev_cluster(_running.enter_context(temporary_directory()), restart=False)
    cluster.extra_environment = NODE_SETTINGS
    return _running.enter_context(cluster)


@functools.cache
def browser() -> Browser:
    # The full browser also renders its own interface for each profile, which costs much CPU.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if program is None:
        raise unittest.SkipTest("chromium is missing: apt-get install chromium-headless-shell")
    playwright = sync_playwright().start()
    _running.callback(playwright.stop)
    chromium = playwright.chromium.launch(executable_path=program, args=CHROMIUM_FLAGS)
    _running.callback(chromium.close)
    return chromium


def new_context(**options: Any) -> BrowserContext:
    """A browser profile without cookies. `options` are those of Playwright's `new_context`."""
    defaults = {"viewport": DESKTOP, "locale": "en-US", "reduced_motion": "reduce"}
    context = browser().new_context(**{**defaults, **options})
    context.set_default_timeout(WAIT_S * 1000)
    if os.environ.get("BESSEMER_CONSOLE_ASSETS"):
        # The icon is how the console checks that the node is up, so the node must serve it.
        context.route(
            re.compile(r"^\w+://[^/]+/ui/(?!api/|session|sso|assets/favicon)"), serve_from_checkout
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
