"""What `freeze_data.py` and `test_released_data.py` share: a node at a date of their choice."""

import hashlib
import pathlib
import time
import urllib.request

TESTS = pathlib.Path(__file__).resolve().parent.parent
# Small segments, since their unused part is in the archive too.
CONFIG = {"cluster_id": "sample", "log_segment_bytes": 16 << 20, "runner_slots": 2}
# Nothing may change the first project after the freeze. Tests work in the second.
FROZEN, ACTIVE = "/v1/projects/frozen", "/v1/projects/active"


def set_clock(node, wall_ms):
    """Makes the node's wall clock run from `wall_ms`, as of now.

    Messages, keys and task history expire by log time, and log time follows the wall clock.
    """
    node.shift_clock(wall_ms * 1_000_000 - time.time_ns())


def download_sha256(node, path, token):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(node.url + path, headers={"Authorization": f"Bearer {token}"})
    with opener.open(request, timeout=30) as response:
        return hashlib.sha256(response.read()).hexdigest()
