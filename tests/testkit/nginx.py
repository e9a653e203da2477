"""nginx on loopback, with an example of the manual or another configuration."""

import contextlib
import pathlib
import shutil
import socket
import unittest
from collections.abc import Iterator

from testkit.cli import ROOT, spawn
from testkit.ports import free_ports
from testkit.wait import wait_until

# What Debian's nginx.conf provides, with its paths in the test's directory.
NGINX_CONF = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    log_format short "$http_x_amz_target $status $upstream_status";
    access_log access.log short;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    scgi_temp_path temp;
    uwsgi_temp_path temp;
    include bessemer.conf;
}
"""


@contextlib.contextmanager
def from_manual(
    page: str, directory: pathlib.Path, addresses: dict[str, str], number: int = 1
) -> Iterator[str]:
    """Changes only the addresses in the page's example with that number. Yields the proxy's own."""
    port = free_ports(1)
    example = (ROOT / "docs" / page).read_text().split("```nginx\n")[number].split("```")[0]
    for old, new in (addresses | {"listen 8080": f"listen 127.0.0.1:{port}"}).items():
        assert old in example, old
        example = example.replace(old, new)
    assert "10.0.0." not in example, "the example's own addresses must never be contacted"
    with running(example, directory, port):
        yield f"127.0.0.1:{port}"


@contextlib.contextmanager
def running(config: str, directory: pathlib.Path, port: int) -> Iterator[None]:
    """Runs nginx with `config` in its `http` block, and waits until it listens on `port`."""
    if not shutil.which("nginx"):
        raise unittest.SkipTest("nginx is not installed")
    (directory / "bessemer.conf").write_text(config)
    (directory / "nginx.conf").write_text(NGINX_CONF)
    log = directory / "nginx.log"
    nginx = spawn("nginx", "-p", directory, "-c", "nginx.conf", "-e", "stderr", log=log)

    def listens() -> bool:
        assert nginx.poll() is None, log.read_text()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait_until("nginx listens", 30, listens)
        yield
    finally:
        nginx.kill()
        nginx.wait(60)
