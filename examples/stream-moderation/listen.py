"""Copies new posts from the stream to the queue `posts`, for `LISTEN_SECS` seconds.

The queue `position` holds one message: the id of the last post that was copied. One transaction
adds the posts and replaces that message, so a run that dies neither skips nor repeats a post.
"""

import json
import os
import ssl
import time
import urllib.request
from typing import Any

API = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}".format_map(os.environ)
CONTEXT = ssl.create_default_context(cafile=os.environ.get("BESSEMER_CA_FILE"))


def call(path: str, body: object) -> Any:
    """Sends a request with the task's own token."""
    token = os.environ["BESSEMER_TOKEN"]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    request = urllib.request.Request(API + path, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=30, context=CONTEXT) as response:
        return json.load(response)


def post(queue: str, bodies: list[str]) -> object:
    return {"post": {"queue": queue, "messages": [{"body": body} for body in bodies]}}


def copy_batch() -> None:
    # The reservation keeps a second listener out, and lapses if this one dies.
    held = call("/queues/position/reservations", {"timeout_ms": 30_000, "wait_ms": 1_000})
    for position in held["messages"]:
        url = f"{os.environ['STREAM_URL']}?after={position['body']}"
        with urllib.request.urlopen(url, timeout=20) as stream:
            posts = [json.loads(line) for line in stream]
        last = str(posts[-1]["id"]) if posts else position["body"]
        handle = {"id": position["id"], "reservation_id": position["reservation_id"]}
        commands = [{"ack": {"queue": "position", "messages": [handle]}}, post("position", [last])]
        if posts:
            commands.append(post("posts", [json.dumps(one) for one in posts]))
        call("/transactions", {"commands": commands})
        if posts:
            print(f"copied posts {posts[0]['id']} to {last}")


end = time.monotonic() + float(os.environ.get("LISTEN_SECS", "55"))
while time.monotonic() < end:
    copy_batch()
