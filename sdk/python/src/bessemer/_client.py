"""Sends a request to one node after another, until one decides it.

Every try of a write has the same idempotency key. Once a try may have been applied, only a
decision of the replicated log ends that doubt.
"""

from __future__ import annotations

import functools
import json
import math
import os
import random
import string
import time
from collections.abc import Sequence
from typing import Any, TypeVar, cast
from urllib.parse import quote

from ._config import Config, refuse_while_describing
from ._errors import NotApplied, OutcomeUnknown, Rejected, TaskFailed, Unavailable
from ._http import Node, Response
from ._io import Io
from ._request import Request, segment
from ._values import Duration, decode, encode, milliseconds

T = TypeVar("T")

# The cluster keeps a generated idempotency key for 5 minutes.
TIMEOUT_SECONDS_MAX = 240
RESPONSE_SECONDS_MAX = 10
BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX = 0.05, 1.0
# Refusals that can precede the lookup of the idempotency key, so they say nothing of earlier tries.
BEFORE_THE_LOG = {"Unauthorized", "Forbidden", "RequestTooLarge", "TlsRequired", "AttemptEnded", ""}
# Unaffected by the application's seed and by `fork`.
RANDOM = random.SystemRandom()


class Cluster:
    """The connections that all clients with the same URLs share."""

    def __init__(self, urls: tuple[str, ...], ca_file: str | None) -> None:
        self.nodes = [Node(url, ca_file) for url in urls]
        self.preferred = 0
        self.was_reached = False


shared_cluster = functools.lru_cache(maxsize=32)(Cluster)


def generate_key() -> str:
    return f"bessemer-auto:{os.urandom(16).hex()}"


def header(name: str, value: str) -> str:
    return f"{name}: {quote(value, safe=string.punctuation + ' ')}\r\n"


class Tries:
    """What the failed tries of one request have shown. A read has no `key`."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.failures: dict[str, str] = {}
        self.is_in_doubt = False
        self.is_disk_full = False
        self.retry_after = 0

    def record(self, node: Node, reason: object, *, may_have_applied: bool) -> None:
        self.failures[node.url] = str(reason)
        self.is_in_doubt |= may_have_applied and bool(self.key)

    def record_response(self, node: Node, response: Response) -> None:
        """Raises if the error is final."""
        problem, status = decode(response.body), response.status
        if isinstance(problem, dict) and {"code", "detail"} <= problem.keys():
            code, detail = str(problem["code"]), str(problem["detail"])
        else:
            code, detail = "", f"HTTP status {status}"
        if code == "TaskFailed":
            raise TaskFailed(detail, response.headers.get("bessemer-task-id", ""))
        if code == "CodeMissing":
            detail += ". Run `bessemer deploy` if the function is new."
        # A proxy also responds with 503 when a node dies during the request.
        self.record(node, detail, may_have_applied=status >= 500 and not (status == 503 and code))
        self.is_disk_full = code == "DiskFull"
        if status == 429:
            seconds = response.headers.get("retry-after", "")
            self.retry_after = int(seconds) if seconds.isdecimal() else 0
        elif status < 500 and status != 408:
            if self.is_in_doubt and code in BEFORE_THE_LOG:
                raise self.error()
            raise Rejected(detail, code, status)

    def error(self) -> Unavailable:
        reasons = "; ".join(f"{url}: {why}" for url, why in self.failures.items())
        reasons = reasons or "Too many requests are in flight in this event loop"
        if self.is_in_doubt:
            return OutcomeUnknown(f"The request may have been applied. {reasons}", self.key)
        if self.key:
            return NotApplied(f"The request was not applied. {reasons}")
        return Unavailable(f"No node served the request. {reasons}")


class Client:
    """Access to one project. It is safe in threads, in event loops and after `fork`.

    An omitted argument comes from its `BESSEMER_*` variable. `timeout` bounds the retries of one
    request, and is at most 240 seconds. Clients share their connections, and need no closing.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        project: str | None = None,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: Duration = 30,
        traceparent: str | None = None,
    ) -> None:
        self._timeout = milliseconds(timeout, "timeout") / 1000
        if not 0 < self._timeout <= TIMEOUT_SECONDS_MAX:
            raise ValueError(f"timeout must be above 0 and at most {TIMEOUT_SECONDS_MAX} seconds")
        config = Config(url, project, token, ca_file)
        self._cluster = shared_cluster(config.urls, config.ca_file)
        self._prefix = f"/v1/projects/{segment(config.project)}"
        self._headers = f"Authorization: Bearer {config.token}\r\n"
        if traceparent:
            self._headers += header("traceparent", traceparent)

    async def _call(self, io: Io, request: Request[T], until: float = math.inf) -> T:
        body = (await self._send(io, request, until)).body
        return cast("T", body if request.raw else json.loads(body.decode()))

    async def _send(self, io: Io, request: Request[Any], until: float = math.inf) -> Response:
        """Returns a successful response. `until` shortens the client's timeout."""
        refuse_while_describing()
        tries = Tries("" if request.method == "GET" else request.idempotency_key or generate_key())
        wait = request.wait_seconds()
        try:
            admit_by = until if wait else min(until, time.monotonic() + self._timeout)
            release = await io.admit(wait > 0, admit_by)
        except TimeoutError:
            raise tries.error() from None
        try:
            deadline = min(until, time.monotonic() + self._timeout + wait)
            backoff = BACKOFF_SECONDS_MIN
            while not (response := await self._try_nodes(io, request, tries, deadline)):
                pause = max(tries.retry_after, RANDOM.uniform(backoff / 2, backoff))
                # A wrong address or a full disk is not worth waiting for.
                is_lasting = tries.is_disk_full or not self._cluster.was_reached
                if (is_lasting and not tries.is_in_doubt) or time.monotonic() + pause >= deadline:
                    raise tries.error()
                await io.sleep(pause)
                backoff, tries.retry_after = min(2 * backoff, BACKOFF_SECONDS_MAX), 0
            return response
        finally:
            release()

    async def _try_nodes(
        self, io: Io, request: Request[Any], tries: Tries, deadline: float
    ) -> Response | None:
        cluster = self._cluster
        first, count = cluster.preferred, len(cluster.nodes)
        for index in range(first, first + count):
            node = cluster.nodes[index % count]
            response = await self._try_node(io, node, request, tries, deadline)
            if response and 200 <= response.status < 300:
                return response
            if response:
                tries.record_response(node, response)
            if cluster.preferred == index % count:
                cluster.preferred = (index + 1) % count
            if tries.retry_after or time.monotonic() >= deadline:
                break
        return None

    async def _try_node(
        self, io: Io, node: Node, request: Request[Any], tries: Tries, deadline: float
    ) -> Response | None:
        data = self._encode(node, request, tries.key)
        # A node that hangs must leave time for the others.
        seconds = min(RESPONSE_SECONDS_MAX, self._timeout / min(3, len(self._cluster.nodes)))
        try:
            connection = await node.connect(io, min(deadline, time.monotonic() + seconds))
        except OSError as error:
            tries.record(node, error, may_have_applied=False)
            return None
        self._cluster.was_reached = True
        try:
            deadline = min(deadline, time.monotonic() + seconds + request.wait_seconds())
            return await connection.exchange(io, data, deadline)
        except (OSError, EOFError, ValueError) as error:
            tries.record(node, error, may_have_applied=True)
            return None
        finally:
            node.release(connection)

    def _encode(self, node: Node, request: Request[Any], key: str) -> bytes:
        body = request.body if isinstance(request.body, bytes) else encode(request.body).encode()
        head = (
            f"{request.method} {self._prefix}{request.target()} HTTP/1.1\r\n"
            f"Host: {node.authority}\r\n{self._headers}"
        )
        if key:
            head += header("Idempotency-Key", key)
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        return f"{head}\r\n".encode() + body
