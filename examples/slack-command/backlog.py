"""Answers the slash command `/backlog QUEUE` with the size of that queue."""

import html
import json
import os
import pathlib
import ssl
import urllib.error
import urllib.parse
import urllib.request


def size_of(queue: str) -> int:
    """Reads the queue with the task's own token."""
    api = "{BESSEMER_URL}/v1/projects/{BESSEMER_PROJECT}".format_map(os.environ)
    request = urllib.request.Request(
        f"{api}/queues/{urllib.parse.quote(queue, safe='')}",
        headers={"Authorization": "Bearer " + os.environ["BESSEMER_TOKEN"]},
    )
    context = ssl.create_default_context(cafile=os.environ.get("BESSEMER_CA_FILE"))
    with urllib.request.urlopen(request, timeout=10, context=context) as response:
        return int(json.load(response)["size"])


def reply(queue: str) -> dict[str, str]:
    """Only the user who typed the command sees an ephemeral reply."""
    if not queue:
        return {"response_type": "ephemeral", "text": "Usage: /backlog QUEUE"}
    # Slack reads <...> as a mention or a link.
    name = html.escape(queue, quote=False)
    try:
        return {"response_type": "in_channel", "text": f"Messages in {name}: {size_of(queue)}"}
    except urllib.error.HTTPError as error:
        if error.code not in (400, 404):
            raise
        return {"response_type": "ephemeral", "text": f"There is no queue {name}"}


form = dict(urllib.parse.parse_qsl(pathlib.Path(os.environ["PAYLOAD_FILE"]).read_text()))
pathlib.Path(os.environ["RESULT_FILE"]).write_text(json.dumps(reply(form.get("text", "").strip())))
