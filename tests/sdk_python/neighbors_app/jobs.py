"""Jobs that disturb the other jobs of their process. `jobs.mjs` and `test_app.rs` have the same."""

import os
import subprocess
import sys
import threading
import time

import bessemer


@bessemer.task(at_most_once=True, instance_concurrency=50)
def once(file: str, name: str) -> None:
    if name == "crash":
        os._exit(1)
    if name.startswith("kill"):
        run(name)
    with open(file, "a") as marks:
        marks.write(f"{name}\n")


def run(script: str) -> None:
    print("first")
    subprocess.run(["sh", "-c", script], check=True)
    print("last", file=sys.stderr)


@bessemer.task(instance_concurrency=50)
def shared(script: str) -> None:
    run(script)


@bessemer.task(instance_concurrency=1)
def alone(script: str) -> None:
    run(script)


@bessemer.task(instance_concurrency=1)
def chatter(file: str) -> None:
    def repeat() -> None:
        for _ in range(3000):
            print("noise\n" * 50_000, end="")
            with open(file, "a") as marks:
                marks.write("\n")
            time.sleep(0.02)

    threading.Thread(target=repeat, daemon=True).start()
