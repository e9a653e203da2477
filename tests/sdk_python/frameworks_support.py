"""Applications on disk, and their workers."""

import pathlib
import subprocess
import unittest

from testkit import Failed, die_with_parent, own_environment, wait_until


def write_files(directory: pathlib.Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def start(test: unittest.TestCase, log: pathlib.Path, ready: str, command, env, **options):
    """Runs a command until the test ends. Returns when its output has the text `ready`."""
    with open(log, "wb") as file:
        streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
        options = {**streams, "env": own_environment() | env, **options}
        process = subprocess.Popen(command, preexec_fn=die_with_parent, **options)
    test.addCleanup(lambda: print(f"{log.name}:\n{log.read_text()[-3000:]}"))
    test.addCleanup(process.wait, 60)
    test.addCleanup(process.kill)

    def is_ready():
        if process.poll() is not None:
            raise Failed(f"{command} exited with {process.returncode}")
        return ready in log.read_text()

    wait_until(f"{log.name} has {ready!r}", 120, is_ready)
    return process
