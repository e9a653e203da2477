"""Writes one moderated post under its id, so a repeated attempt changes nothing."""

import json
import os
import pathlib
import urllib.request

body = pathlib.Path(os.environ["PAYLOAD_FILE"]).read_bytes()
url = f"{os.environ['STORE_URL']}/{int(json.loads(body)['id'])}"
request = urllib.request.Request(url, body, {"Content-Type": "application/json"}, method="PUT")
urllib.request.urlopen(request, timeout=30).close()
