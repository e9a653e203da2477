"""A minimal SQS client for fault tests: signed JSON requests, without retries.

An SDK retries by itself, and does not report whether a request may have been applied.
"""

import datetime
import hashlib
import hmac
import http.client
import json
import urllib.parse

from clients import clusters

REGION = "us-east-1"


def signature(secret: str, headers: dict[str, str], body: bytes) -> str:
    """Signature Version 4 of `POST /`. The header names are in lower case, and sorted."""
    timestamp, names = headers["x-amz-date"], ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    request = f"POST\n/\n\n{lines}\n{names}\n{hashlib.sha256(body).hexdigest()}"
    digest = hashlib.sha256(request.encode()).hexdigest()
    text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope(timestamp)}\n{digest}"
    key = f"AWS4{secret}".encode()
    for part in [*scope(timestamp).split("/"), text]:
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def scope(timestamp: str) -> str:
    return f"{timestamp[:8]}/{REGION}/sqs/aws4_request"


def request(url: str, key: dict, action: str, fields: dict, timeout_s: float) -> clusters.Answer:
    """One request on its own connection. Raises `clusters.Unsent` or `clusters.Unknown`."""
    parts, body = urllib.parse.urlsplit(url), json.dumps(fields).encode()
    timestamp = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    headers = {
        "content-type": "application/x-amz-json-1.0",
        "host": parts.netloc,
        "x-amz-date": timestamp,
        "x-amz-target": f"AmazonSQS.{action}",
    }
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={key['id']}/{scope(timestamp)}, "
        f"SignedHeaders={';'.join(headers)}, Signature={signature(key['secret'], headers, body)}"
    )
    if parts.scheme == "https":
        connection = http.client.HTTPSConnection(
            parts.netloc, timeout=timeout_s, context=clusters.TRUST
        )
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=timeout_s)
    try:
        try:
            connection.connect()
        except OSError as error:
            raise clusters.Unsent(f"{url}: {error}") from error
        try:
            connection.request("POST", "/", body, headers)
            response = connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise clusters.Unknown(f"{action} at {url}: {error!r}") from error
    finally:
        connection.close()
    try:
        return clusters.Answer(response.status, json.loads(text))
    except ValueError:
        return clusters.Answer(response.status, {"text": text.decode(errors="replace")})
