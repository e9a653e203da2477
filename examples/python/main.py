"""Prints the payload, a JSON object of counts, as a table."""

import json
import os

from tabulate import tabulate

with open(os.environ["PAYLOAD_FILE"]) as payload:
    counts = json.load(payload)
print(tabulate(sorted(counts.items()), headers=["item", "count"]))
