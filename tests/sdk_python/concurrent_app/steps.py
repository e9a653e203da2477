"""What threaded.py and awaiting.py have in common."""

import logging
import os
import subprocess
import sys
import threading
from pathlib import Path

import bessemer

STARTS = []
bessemer.hooks.on_start(lambda: STARTS.append(1))
# A worker takes it from --threads.
SHARED = {} if "BESSEMER_WORKER" in os.environ else {"instance_concurrency": 8}


def refuse_thread(_):
    raise RuntimeError("can't start new thread")


def begin(action, gate):
    attempt = bessemer.current()
    print("printed", attempt.task_id, attempt._variables["BESSEMER_TOKEN"])
    logging.warning("logged %s", attempt.task_id)
    if action == "raw":
        os.write(1, b"unattributed\n")
    if action == "crash":
        os._exit(3)
    if action == "exit":
        sys.exit(3)
    if action == "exhaust":
        threading.Thread.start = refuse_thread
    if action == "child":
        subprocess.Popen(["sleep", "120"])
    Path(f"{gate}-{attempt.task_id}").write_text(str(os.getpid()))
    while action == "spin":
        pass
    if action == "block":
        os.read(os.pipe()[0], 1)


def facts():
    attempt = bessemer.current()
    return {
        "id": attempt.task_id,
        "pid": os.getpid(),
        "token": attempt._variables["BESSEMER_TOKEN"],
        "exported": os.environ.get("TASK_ID"),
        "color": os.environ.get("COLOR"),
        "starts": len(STARTS),
    }
