"""The job of `jobs.py`: a heavy import, and little work per call. It makes no network request."""

import hashlib
import json
import os
import sys
from typing import Any

import boto3


def work(event: dict[str, Any]) -> dict[str, Any]:
    digest = hashlib.sha256(event["text"].encode()).hexdigest()
    return {"number": event["number"], "digest": digest, "sdk": boto3.__version__}


def handler(event: dict[str, Any], _context: object) -> dict[str, Any]:
    return work(event)


def batch(event: dict[str, Any], _context: object) -> dict[str, Any]:
    return {"results": [work(json.loads(record["body"])) for record in event["Records"]]}


if __name__ == "__main__":
    with open(os.environ["RESULT_FILE"], "w") as result:
        json.dump(work(json.load(sys.stdin)), result)
