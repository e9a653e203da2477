"""Finds the cluster: arguments, then `BESSEMER_*` variables, then a development cluster."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from typing import Any

from ._errors import ConfigurationError

ADDRESSES = ("URL", "NODE_URLS", "FALLBACK_URL_FILE")
VARIABLES = [
    f"BESSEMER_{name}"
    for name in (*ADDRESSES, "PROJECT", "TOKEN", "CA_FILE", "DIR", "ACCEPT_UNKNOWN")
]
NO_TASK_TOKEN = (
    "A task's token is available only while its function runs, not at import or in other threads. "
    "Start a thread with contextvars.copy_context().run, or pass it bessemer.current().client."
)
DESCRIBING = "BESSEMER_DESCRIBING"


def refuse_while_describing() -> None:
    if DESCRIBING in os.environ and os.environ.get("BESSEMER_WORKER") != "1":
        raise ConfigurationError(
            "`bessemer deploy` is importing this module, so it cannot call the cluster. "
            'Move the call into a function, or under `if __name__ == "__main__":`.'
        )


def setting(name: str, given: str | None = None) -> str:
    """Without what a file from Windows leaves around a value."""
    value = given or os.environ.get(f"BESSEMER_{name}", "")
    if "\rBESSEMER_" in value:
        # An error about the value would show the token that it contains.
        raise ConfigurationError(
            f"BESSEMER_{name} contains further variables, because the file that sets them has CR "
            "line ends. Convert that file to LF."
        )
    return value.lstrip("\ufeff").strip()


def is_on(name: str) -> bool:
    value = setting(name).lower()
    if value not in ("", "0", "false", "1", "true"):
        raise ConfigurationError(f"BESSEMER_{name} is {value!r}. Set it to 1 or 0.")
    return value in ("1", "true")


def is_in_task() -> bool:
    """The last two variables mark a warm instance, also between its tasks."""
    return (
        "TASK_ATTEMPT" in os.environ
        or os.environ.get("AWS_LAMBDA_LOG_GROUP_NAME") == "bessemer"
        or os.environ.get("BESSEMER_WORKER") == "1"
    )


def development_cluster() -> dict[str, Any]:
    if setting("CONTEXT"):
        raise ConfigurationError(
            "The SDK does not read BESSEMER_CONTEXT. "
            "Set BESSEMER_URL, BESSEMER_PROJECT and BESSEMER_TOKEN."
        )
    data = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    path = os.path.join(setting("DIR") or os.path.join(data, "bessemer/dev"), "cluster.json")
    try:
        with open(path, "rb") as file:
            return dict(json.load(file))
    except (OSError, ValueError) as error:
        raise ConfigurationError(
            "No cluster is configured. Set BESSEMER_URL, BESSEMER_PROJECT and BESSEMER_TOKEN, "
            f"or start one with `bessemer dev`. ({error})"
        ) from None


class Config:
    def __init__(
        self,
        url: str | Sequence[str] | None,
        project: str | None,
        token: str | None,
        ca_file: str | os.PathLike[str] | None,
    ) -> None:
        joined = setting("URL", url if isinstance(url, str) else ",".join(url or ()))
        urls = joined.replace(",", " ").split()
        nodes = setting("NODE_URLS").replace(",", " ").split()
        # A task that has changed BESSEMER_URL may mean another cluster.
        if not url and urls == nodes[:1]:
            urls = nodes
        is_runners_cluster = bool(urls) and set(urls) <= set(nodes)
        self.fallback_file = setting("FALLBACK_URL_FILE") if is_runners_cluster else ""
        # Its token is never sent to a URL from elsewhere.
        local = {} if urls else development_cluster()
        self.urls = tuple(urls or (node["http"] for node in local["nodes"]))
        self.project: str = setting("PROJECT", project) or local.get("project_id", "")
        self.token: str = setting("TOKEN", token) or local.get("token", "")
        self.ca_file = setting("CA_FILE", os.fspath(ca_file or "")) or local.get("ca_file")
        if not self.project:
            raise ConfigurationError("No project is set. Set BESSEMER_PROJECT to its id.")
        if not self.token:
            hint = NO_TASK_TOKEN if "_HANDLER" in os.environ else "Set BESSEMER_TOKEN."
            raise ConfigurationError(f"No token is set. {hint}")
        if not (self.token.isascii() and self.token.isprintable()):
            raise ConfigurationError("The token contains a control or non-ASCII character.")
