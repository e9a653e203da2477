"""What the outbox's tests share with the programs that they start."""

import contextlib
import os
import socket
import urllib.request
from collections.abc import Iterator
from json import load
from unittest import mock

import bessemer


def submitted(skipped: int = 0) -> list[dict]:
    """The project's tasks after the first `skipped`, oldest first, read without the SDK."""
    url = f"{os.environ['BESSEMER_URL']}/v1/projects/{os.environ['BESSEMER_PROJECT']}/tasks"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.addheaders = [("Authorization", f"Bearer {os.environ['BESSEMER_TOKEN']}")]

    def get(path):
        with opener.open(url + path, timeout=120) as response:
            return load(response)

    page = get("?per_page=100")
    tasks = page["tasks"]
    while previous := page.get("next"):
        page = get(f"?per_page=100&previous={previous}")
        tasks += page["tasks"]
    return [get(f"/{task['id']}") for task in reversed(tasks[: len(tasks) - skipped])]


@contextlib.contextmanager
def offline() -> Iterator[None]:
    """The SDK's default client finds a closed port. Writers do not pause after that failure."""
    with socket.socket() as closed, mock.patch("bessemer.outbox._writer.PAUSE_SECONDS", 0):
        closed.bind(("127.0.0.1", 0))
        bessemer.configure(bessemer.Client(f"http://127.0.0.1:{closed.getsockname()[1]}"))
        try:
            yield
        finally:
            bessemer.configure(None)


@contextlib.contextmanager
def patient_writer() -> Iterator[None]:
    """On a busy machine, a sender would otherwise leave a row for later."""
    with (
        mock.patch("bessemer.outbox._writer.SEND_SECONDS_MAX", 60),
        mock.patch("bessemer.outbox._sweeper.REQUEST_SECONDS_MAX", 60),
    ):
        yield
