"""Three handlers: `album` starts a `thumbnail` for each photo, and `publish` collects them."""

import json
import os
import ssl
import urllib.request
from typing import Any

API = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}".format_map(os.environ)
TLS = ssl.create_default_context(cafile=os.environ.get("BESSEMER_CA_FILE"))


class UnsupportedFormat(Exception):
    bessemer_retry = False


def call(context: Any, path: str, body: object = None) -> Any:
    """A GET, or with a body a POST, with the task's own token."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": f"Bearer {context.token}", "Content-Type": "application/json"}
    request = urllib.request.Request(API + path, data, headers)
    with urllib.request.urlopen(request, timeout=30, context=TLS) as response:
        return json.load(response)


def album(event: dict[str, Any], context: Any) -> None:
    tasks = [
        {"code": "thumbnail", "name": photo, "payload": json.dumps({"photo": photo})}
        for photo in event["photos"]
    ]
    group = {"name": event["album"], "then": {"code": "publish"}, "tasks": tasks, "seal": True}
    call(context, "/task-groups", group)


def thumbnail(event: dict[str, str], _context: Any) -> dict[str, str]:
    """Stands in for resizing a photo and storing the copy."""
    if not event["photo"].endswith(".jpg"):
        raise UnsupportedFormat(event["photo"])
    return {"url": f"/thumbnails/{event['photo']}"}


def publish(event: dict[str, Any], context: Any) -> None:
    print("{group}: {complete} of {total} thumbnails".format_map(event))
    cursor: str | None = ""
    while cursor is not None:
        page = call(context, f"/task-groups/@own/members?results=true&previous={cursor}")
        for member in page["members"]:
            succeeded = member["state"] == "complete"
            url = json.loads(member["result"])["url"] if succeeded else "/placeholder.jpg"
            print(member["name"], url)
        cursor = page.get("next")
