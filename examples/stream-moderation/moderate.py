"""Adds a verdict to one post. The result becomes the payload of the next step."""

import json
import os
import pathlib
import re

BANNED = {"casino", "lottery"}

post = json.loads(pathlib.Path(os.environ["PAYLOAD_FILE"]).read_bytes())
words = set(re.findall(r"\w+", post["text"].lower()))
post["verdict"] = "rejected" if words & BANNED else "approved"
pathlib.Path(os.environ["RESULT_FILE"]).write_text(json.dumps(post))
