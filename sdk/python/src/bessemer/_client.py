"""Sends a request to one node after another, until one decides it.

Every try of a write has the same idempotency key. Once a try may have been applied, only a
decision of the replicated log ends that doubt.
"""

from __future__ import annotations

import functools
import logging
import math
import os
import random
import ssl
import string
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, ClassVar, TypeVar, cast
from urllib.parse import quote

from . import __version__
from ._config import Config, is_in_task, is_on, refuse_while_describing
from ._errors import NotApplied, OutcomeUnknown, Rejected, TaskFailed, Unavailable
from ._http import Node, Response
from ._io import BLOCKING, Io
from ._outage import Outage
from ._request import IMPORTED, Request, segment
from ._values import Duration, decode, encode, milliseconds

T = TypeVar("T")

LOG = logging.getLogger("bessemer")
USER_AGENT = f"bessemer-python/{__version__}"
# The cluster keeps a generated idempotency key for 5 minutes.
TIMEOUT_SECONDS_MAX = 240
# The first try is shorter, because its connection may lead to a node that has gone silent.
FIRST_RESPONSE_SECONDS_MAX, RESPONSE_SECONDS_MAX = 4, 10
# A load balancer causes these while it has a failed node, whereas a wrong address is refused.
TRANSIENT = (TimeoutError, ConnectionResetError, ssl.SSLEOFError)
BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX = 0.05, 1.0
# Refusals that can precede the lookup of the idempotency key, so they say nothing of earlier tries.
BEFORE_THE_LOG = {"Unauthorized", "Forbidden", "RequestTooLarge", "TlsRequired", "AttemptEnded", ""}
# Refusals of a submit whose function is not registered, or was not at an earlier submit of its key.
MAY_WAIT = {"CodeMissing", "RetryKeyMismatch"}
# Unaffected by the application's seed and by `fork`.
RANDOM = random.SystemRandom()
URL_BYTES_MAX = 512


class Cluster:
    """The connections that all clients with the same URLs share."""

    def __init__(self, urls: tuple[str, ...], ca_file: str | None, fallback_file: str) -> None:
        self.nodes = [Node(url, ca_file) for url in urls]
        self.preferred = 0
        self.ca_file, self.fallback_file = ca_file, fallback_file
        self.fallback: Node | None = None
        self.outage = Outage()
        self.was_reached = False
        self.has_node: bool | None = None
        """Whether any response came from a node instead of a proxy. None before the first."""

    def is_known(self) -> bool:
        """Whether a failure is an outage, rather than a wrong address."""
        return is_in_task() or (self.was_reached and self.has_node is not False)

    def next_round(self) -> list[Node]:
        """The nodes to try. A worker or runner names a fallback only while the others fail."""
        first, fallback, url = self.preferred, self.fallback, self.fallback_url()
        nodes = self.nodes[first:] + self.nodes[:first]
        if not url:
            return nodes
        if not fallback or fallback.url != url:
            fallback = self.fallback = Node(url, self.ca_file)
        return [fallback, *nodes]

    def fallback_url(self) -> str:
        if not self.fallback_file:
            return ""
        try:
            with open(self.fallback_file, encoding="ascii", errors="replace") as file:
                line = file.readline(URL_BYTES_MAX)
        except OSError:
            return ""
        scheme = "https://" if any(node.uses_tls for node in self.nodes) else "http://"
        return line.strip() if line.startswith(scheme) and line.endswith("\n") else ""

    def leave(self, node: Node) -> None:
        index = self.preferred
        if self.nodes[index] is node:
            self.preferred = (index + 1) % len(self.nodes)


shared_cluster = functools.lru_cache(maxsize=32)(Cluster)


def generate_key() -> str:
    return f"bessemer-auto:{os.urandom(16).hex()}"


def header_value(value: str) -> str:
    """The text that a node reads from a header with this value."""
    return quote(value, safe=string.punctuation + " ").strip()


def header(name: str, value: str) -> str:
    return f"{name}: {header_value(value)}\r\n"


def value_of(request: Request[Any], response: Response) -> Any:
    """What the operation returns, or None for an error or a proxy's page."""
    if not 200 <= response.status < 300:
        return None
    if not request.raw:
        value = decode(response.body)
        return value if isinstance(value, dict) else None
    # A task's result can be HTML too, but a node sends it with one of these headers.
    headers = response.headers
    if "bessemer-task-id" in headers or "sandbox" in headers.get("content-security-policy", ""):
        return response.body
    is_page = "html" in headers.get("content-type", "html").lower()
    return None if is_page else response.body


def problem_of(response: Response) -> tuple[str, str]:
    """The error's code and detail. The code is empty unless a node sent it."""
    problem = decode(response.body)
    if isinstance(problem, dict) and {"code", "detail"} <= problem.keys():
        return str(problem["code"]), str(problem["detail"])
    return "", f"HTTP status {response.status} is not from a node; check the URL and any proxy"


class Tries:
    """What the failed tries of one request have shown. A read has no `key`."""

    def __init__(self, key: str) -> None:
        self.key = key
        self.failures: dict[str, str] = {}
        self.in_doubt_since = math.inf
        self.is_transient = False
        self.is_disk_full = False
        self.is_throttled = False
        self.retry_after = 0

    @property
    def is_in_doubt(self) -> bool:
        return self.in_doubt_since < math.inf

    def record(self, node: Node, reason: object, *, may_have_applied: bool) -> None:
        self.failures[node.url] = str(reason)
        self.is_throttled = False
        self.is_transient |= isinstance(reason, TRANSIENT)
        if may_have_applied and self.key:
            self.in_doubt_since = min(self.in_doubt_since, time.monotonic())

    def record_response(self, node: Node, response: Response, code: str, detail: str) -> None:
        """Raises if the error is final."""
        status = response.status
        if code == "TaskFailed":
            raise TaskFailed(detail, response.headers.get("bessemer-task-id", ""))
        if code == "CodeMissing":
            detail += ". For a new function, restart `bessemer worker` or run `bessemer deploy`."
        # A proxy also responds with 408 or 503 after it has forwarded the request.
        is_unknown = not code if status in (408, 503) else not 300 <= status < 500
        self.record(node, detail, may_have_applied=is_unknown)
        self.is_disk_full = code == "DiskFull"
        if status == 429:
            self.is_throttled = True
            seconds = response.headers.get("retry-after", "")
            self.retry_after = int(seconds) if seconds.isdecimal() else 0
        elif 300 <= status < 500 and status != 408:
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
    """The connection settings for one project.

    A client is safe to use from several threads, in event loops, under gevent and eventlet, and
    after `fork`. Clients share their connections, and you do not have to close them. Their requests
    have the `User-Agent` header `bessemer-python/VERSION`.

    Args:
        url: The URLs of the nodes, as a list or separated by commas, or the URL of a load balancer.
            The default is `BESSEMER_URL`, or else the cluster of `bessemer dev`.
        project: The id of the project. The default is `BESSEMER_PROJECT`.
        token: The default is `BESSEMER_TOKEN`. `submit` and `invoke` need the `invoke` permission,
            `result` needs `read`, and `cancel` needs `manage`.
        ca_file: The file of the CA that signed the nodes' certificates. The default is
            `BESSEMER_CA_FILE`, or else the SDK trusts the system's CAs.
        timeout: How long the SDK keeps retrying one request. The maximum is 240 seconds.
        traceparent: The W3C trace context of the requests that have none of their own.
        accept_unknown: With `True`, a task of `bessemer.function(name)` waits for a function that
            is not registered yet, as that of an imported function does. The default is `True` if
            `BESSEMER_ACCEPT_UNKNOWN` is 1.

    Raises:
        ConfigurationError: The URL, project, token or CA is missing or invalid.
    """

    _substitute: ClassVar[Client | None] = None
    """Gets the requests of all clients, in `testing.eager` and `testing.record`."""
    _outlasts_outages = False
    """Set for a task's own client, which retries for as long as the attempt runs, where safe."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        project: str | None = None,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: Duration = 30,
        traceparent: str | None = None,
        accept_unknown: bool | None = None,
    ) -> None:
        self._timeout = milliseconds(timeout, "timeout") / 1000
        if not 0 < self._timeout <= TIMEOUT_SECONDS_MAX:
            raise ValueError(f"timeout must be above 0 and at most {TIMEOUT_SECONDS_MAX} seconds")
        config = Config(url, project, token, ca_file)
        self._cluster = shared_cluster(config.urls, config.ca_file, config.fallback_file)
        self._project = config.project
        self._prefix = f"/v1/projects/{segment(config.project)}"
        self._headers = f"Authorization: Bearer {config.token}\r\nUser-Agent: {USER_AGENT}\r\n"
        self._traceparent = traceparent
        if accept_unknown is None:
            accept_unknown = is_on("ACCEPT_UNKNOWN")
        self._accepts_unknown = accept_unknown

    async def _call(self, io: Io, request: Request[T], until: float = math.inf) -> T:
        return cast("T", (await self._send(io, request, until)).value)

    async def _send(self, io: Io, request: Request[Any], until: float = math.inf) -> Response:
        """Returns a successful response. `until` shortens the client's timeout."""
        if Client._substitute:
            return await Client._substitute._send(io, request, until)
        refuse_while_describing()
        if request.method == "POST" and not request.idempotency_key:
            request = replace(request, idempotency_key=generate_key())
        try:
            return await self._retry(io, request, until)
        except Rejected as error:
            refusal = error
        # `accept_unknown` is part of what an idempotency key identifies. It is sent only after a
        # refusal, so that a repeat finds the first submit whether or not that had to wait.
        if refusal.code in MAY_WAIT:
            for waiting in request.waiting_forms(self._waits_for):
                try:
                    return await self._retry(io, waiting, until)
                except Rejected as error:
                    if error.code not in MAY_WAIT:
                        raise
                    refusal = error
        raise refusal

    def _base_url(self) -> str:
        node = self._cluster.nodes[self._cluster.preferred]
        return f"{'https' if node.uses_tls else 'http'}://{node.authority}"

    def _waits_for(self, function: str) -> bool:
        return self._accepts_unknown or function in IMPORTED

    async def _retry(self, io: Io, request: Request[Any], until: float) -> Response:
        is_read = request.is_read or request.method == "GET"
        tries = Tries("" if is_read else request.idempotency_key or generate_key())
        wait = request.wait_seconds()
        timeout = math.inf if self._outlasts_outages else self._timeout
        try:
            admit_by = until if wait else min(until, time.monotonic() + timeout)
            # The readers of idle streams must not make the reader of a live one wait for its turn.
            release = await (BLOCKING if request.follows_stream() else io).admit(wait > 0, admit_by)
        except TimeoutError:
            raise tries.error() from None
        try:
            deadline = min(until, time.monotonic() + timeout + wait)
            backoff = BACKOFF_SECONDS_MIN
            while not (response := await self._try_nodes(io, request, tries, deadline)):
                if not tries.is_throttled:
                    self._cluster.outage.record_failure(tries.error())
                if not request.is_repeatable():
                    deadline = min(deadline, tries.in_doubt_since + self._timeout + wait)
                pause = max(tries.retry_after, RANDOM.uniform(backoff / 2, backoff))
                # A wrong address or a full disk is not worth waiting for.
                is_outage = self._cluster.was_reached or tries.is_transient or is_in_task()
                is_lasting = tries.is_disk_full or not is_outage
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
        for node in cluster.next_round():
            response = await self._try_node(io, node, request, tries, deadline)
            if response and (value := value_of(request, response)) is not None:
                cluster.has_node = True
                cluster.outage.end()
                return response._replace(value=value)
            if response:
                code, detail = problem_of(response)
                cluster.has_node = cluster.has_node or bool(code)
                if code and response.status < 500:
                    cluster.outage.end()
                tries.record_response(node, response, code, detail)
            if not response or response.status >= 500:
                # Behind a load balancer, its other connections may lead to the same node.
                node.idle.clear()
            cluster.leave(node)
            if tries.retry_after or time.monotonic() >= deadline:
                break
        return None

    async def _try_node(
        self, io: Io, node: Node, request: Request[Any], tries: Tries, deadline: float
    ) -> Response | None:
        data = self._encode(node, request, tries.key)
        # A node that hangs must leave time for the others.
        seconds = min(RESPONSE_SECONDS_MAX, self._timeout / min(3, len(self._cluster.nodes)))
        if not tries.failures:
            seconds = min(seconds, FIRST_RESPONSE_SECONDS_MAX, self._timeout / 2)
        try:
            connection = await node.connect(io, min(deadline, time.monotonic() + seconds))
        except OSError as error:
            tries.record(node, error, may_have_applied=False)
            return None
        self._cluster.was_reached = True
        try:
            deadline = min(deadline, time.monotonic() + seconds + request.wait_seconds())
            response = await connection.exchange(io, data, deadline)
        except (OSError, EOFError, ValueError) as error:
            tries.record(node, error, may_have_applied=True)
            response = None
        finally:
            node.release(connection)
        if not response or response.status >= 500:
            node.avoid(connection.address)
        return response

    def _encode(self, node: Node, request: Request[Any], key: str) -> bytes:
        body = request.body if isinstance(request.body, bytes) else encode(request.body).encode()
        head = (
            f"{request.method} {self._prefix}{request.target()} HTTP/1.1\r\n"
            f"Host: {node.authority}\r\n{self._headers}"
        )
        for name, value in (request.trace or {"traceparent": self._traceparent or ""}).items():
            head += header(name, value) if value else ""
        if key:
            head += header("Idempotency-Key", key)
        if request.method != "GET":
            head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
        return f"{head}\r\n".encode() + body
