"""Posts, reserves and deletes with the unmodified `iron-mq` from PyPI until it is killed, and writes down what came of it, a line
of JSON each. Run by `workloads/programs.py`."""

import itertools
import json
import sys
import time
import urllib.parse

import requests
from iron_mq import IronMQ


def say(**fields):
    print(json.dumps(fields), flush=True)


def once(queue, body):
    """Posts, unless there is nothing to post; then takes some messages and deletes them."""
    if body:
        say(what="trying", bodies=[body])
        say(what="posted", body=body, id=queue.post(body)["ids"][0])
    for message in queue.reserve(max=3, timeout=5)["messages"]:
        say(what="got", body=message["body"], id=message["id"])
        queue.delete(message["id"], message["reservation_id"])
        say(what="acked", id=message["id"])


def main():
    url, project, token, name, session = sys.argv[1:]
    node = urllib.parse.urlsplit(url)
    client = IronMQ(protocol=node.scheme, host=node.hostname, port=node.port, project_id=project, token=token)
    queue = client.queue(name)
    for number in itertools.count():
        try:
            once(queue, "" if session == "drain" else f"{session}-{number}")
        except requests.RequestException:
            pass  # What became of it is not known, or it was refused: the next one may succeed.
        time.sleep(0.05)


if __name__ == "__main__":
    main()
