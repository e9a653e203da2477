"""What `freeze_data.py` and `test_released_data.py` share: a node at a date of their choice."""

import hashlib
import json
import pathlib
import time
from typing import Any

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from testkit import Failed, Node
from testkit.http import fetch

TESTS = pathlib.Path(__file__).resolve().parent.parent
# Small segments, since their unused part is in the archive too.
CONFIG = {"cluster_id": "sample", "log_segment_bytes": 16 << 20, "runner_slots": 2}
# Nothing may change the first project after the freeze. Tests work in the second.
FROZEN, ACTIVE = "/v1/projects/frozen", "/v1/projects/active"
# 2026-06-01: in the past, so that a test fails at once if it depends on the real date.
FROZEN_AT_MS = 1_780_272_000_000
HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
# The cluster version of this checkout: `ClusterVersion::NEWEST`.
NEWEST_VERSION = 7
# `ClusterVersion::OLDEST_SERVED`.
OLDEST_SERVED_VERSION = 6
# How often a test works in the active project: as soon as the node serves, after `cluster upgrade`,
# and after a restart.
TURNS = 3
# The encryption keys before and after the rotation.
FIRST_KEY, KEY = "01" * 32, "02" * 32
# The private key of `encrypted.backup`.
IDENTITY = TESTS / "compat/backup-2/test-identity.txt"
# With the defaults, a problem takes 30 seconds to be reported and 5 minutes to clear.
NOTIFY_CONFIG = {"notify_interval_ms": 250, "notify_clear_after_ms": 0}
# The key with which notifications are signed.
SIGNING_KEY = b"0123456789abcdef01234567"
# The integration key of the notifications for PagerDuty.
ROUTING_KEY = "0123456789abcdef" * 2
# The pool and the project in which many functions have a waiting task.
CROWDED = "crowded"
# Larger than the payloads that cluster version 3 allows.
LARGE_PAYLOAD = "x" * 66_000


def set_clock(node, wall_ms):
    """Makes the node's wall clock run from `wall_ms`, as of now.

    Messages, keys and task history expire by log time, and log time follows the wall clock.
    """
    node.clock_offset_ns = wall_ms * 1_000_000 - time.time_ns()
    node.shift_clock(node.clock_offset_ns)


def set_keys(node: Node, *keys: str) -> None:
    path = node.directory / "encryption.key"
    path.touch(0o600)
    path.write_text("".join(f"{key}\n" for key in keys))
    node.config["encryption_key_file"] = str(path)


def known_fields(found: Any, recorded: Any) -> Any:
    """`found` without the fields that later versions have added."""
    if isinstance(found, dict) and isinstance(recorded, dict):
        return {key: known_fields(found[key], recorded[key]) for key in recorded if key in found}
    if isinstance(found, list) and isinstance(recorded, list) and len(found) == len(recorded):
        return [known_fields(*pair) for pair in zip(found, recorded, strict=True)]
    return found


def download_sha256(node, path, token):
    return hashlib.sha256(fetch(node.url, "GET", path, token=token).body).hexdigest()


def audit_records(node: Node) -> list[dict]:
    page = node.call("GET", "/v1/audit?per_page=100").body
    records = page["records"]
    while page.get("next"):
        page = node.call("GET", f"/v1/audit?per_page=100&previous={page['next']}").body
        records += page["records"]
    return records


def active_intervals(node: Node) -> list[dict]:
    """The points of the frozen project's last hour in which a message was posted."""
    return [
        point for point in node.call("GET", f"{FROZEN}/stats").body["points"] if point["posted"]
    ]


def call_sqs(node: Node, key: dict, action: str, fields: dict) -> dict:
    """A successful SQS request, signed at the date of the node's clock."""
    now = time.gmtime(time.time() + node.clock_offset_ns / 1e9)

    class Signer(SigV4Auth):
        def _modify_request_before_signing(self, request: AWSRequest) -> None:
            request.context["timestamp"] = time.strftime("%Y%m%dT%H%M%SZ", now)
            super()._modify_request_before_signing(request)

    headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
    request = AWSRequest("POST", node.url, headers, json.dumps(fields).encode())
    Signer(Credentials(key["id"], key["secret"]), "sqs", "us-east-1").add_auth(request)
    reply = fetch(node.url, "POST", "/", request.data, dict(request.headers))
    if reply.status != 200:
        raise Failed(f"{action}: {reply.body}")
    return reply.json()
