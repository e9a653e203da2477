"""HTTP requests: `request` for JSON with a classified failure, `fetch` for exact bytes."""

import dataclasses
import email.message
import http.client
import json
import ssl
import urllib.parse
from collections.abc import Mapping

from testkit.wait import Failed

# Verifies `https` URLs. Trusts only the CAs of the clusters that this process started.
TRUST = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TRUST.verify_flags |= ssl.VERIFY_X509_STRICT
CONFINED = {
    "Content-Security-Policy": "sandbox; default-src 'none'",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}


class Unsent(Failed):
    """The request certainly reached nobody: the connection was refused."""


class Unknown(Failed):
    """The request may or may not have been carried out."""


class Answer:
    """Status and JSON body of an HTTP answer."""

    def __init__(self, status, body):
        self.status = status
        self.body = body

    def __repr__(self):
        return f"{self.status} {self.body}"


def request(url, method, path, token, body=None, key=None, timeout_s=10.0, trust=TRUST):
    """One HTTP request on its own connection. Raises `Unsent` or `Unknown`, never guesses."""
    parts = urllib.parse.urlsplit(url)
    headers = {"Authorization": f"OAuth {token}", "Content-Type": "application/json"}
    if key is not None:
        headers["Idempotency-Key"] = key
    if parts.scheme == "https":
        connection = http.client.HTTPSConnection(
            parts.hostname, parts.port, timeout=timeout_s, context=trust
        )
    else:
        connection = http.client.HTTPConnection(parts.hostname, parts.port, timeout=timeout_s)
    try:
        try:
            connection.connect()
        except OSError as error:
            raise Unsent(f"{url}: {error}") from error
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Unknown(f"{method} {url}{path}: {error!r}") from error
    finally:
        connection.close()
    try:
        return Answer(response.status, json.loads(text) if text else None)
    except ValueError:
        return Answer(response.status, {"text": text.decode("utf-8", "replace")})


@dataclasses.dataclass
class Reply:
    status: int
    headers: email.message.Message
    body: bytes

    def json(self) -> dict:
        return json.loads(self.body)

    @property
    def task(self) -> str:
        return self.headers["Bessemer-Task-Id"]

    @property
    def is_confined(self) -> bool:
        return all(self.headers[name] == value for name, value in CONFINED.items())


def fetch(
    url: str,
    method: str,
    path: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    token: str | None = None,
) -> Reply:
    headers = {**({"Authorization": f"Bearer {token}"} if token else {}), **(headers or {})}
    connection = http.client.HTTPConnection(url.removeprefix("http://"), timeout=120)
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())
    finally:
        connection.close()
