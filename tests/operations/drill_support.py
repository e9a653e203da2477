"""A `bessemer cluster drill` that runs in the background of a test."""

import json
import pathlib
import re
import signal
import subprocess
import unittest
from collections.abc import Mapping
from typing import Any

from testkit import die_with_parent, own_environment, temporary_directory, under_load, wait_until


class Drill:
    """Runs until the test ends at the latest. `env` selects the cluster."""

    def __init__(
        self, test: unittest.TestCase, program: object, env: Mapping[str, str], *flags: object
    ) -> None:
        directory = test.enterContext(temporary_directory())
        self.html, self.output, self.errors = (directory / name for name in ("html", "out", "err"))
        command = [program, "cluster", "drill", "--json", "--report", self.html, *flags]
        with self.output.open("wb") as output, self.errors.open("wb") as errors:
            self.process = subprocess.Popen(
                list(map(str, command)),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
                env={**own_environment(), **env},
                preexec_fn=die_with_parent,
            )
        test.addCleanup(self.kill)
        self.project = self.wait_for(r"running for .* in project (\S+);")[1]

    def progress(self) -> str:
        return self.errors.read_text()

    def wait_for(self, pattern: str, after: int = 0) -> re.Match[str]:
        """Waits for progress that matches, behind its first `after` characters."""

        def find() -> re.Match[str] | None:
            has_exited = self.process.poll() is not None
            found = re.compile(pattern).search(self.progress(), after)
            assert found or not has_exited, f"no {pattern!r} in:\n{self.progress()}"
            return found

        return wait_until(f"the drill prints {pattern!r}", 90, find)

    def interrupt(self) -> None:
        self.process.send_signal(signal.SIGINT)
        self.wait_for("interrupted")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def report(self, status: int) -> dict[str, Any]:
        """Waits for the drill to exit with `status`, and returns its JSON."""
        self.process.wait(under_load(300))
        text = self.output.read_text()
        assert self.process.returncode == status, f"{self.progress()}\n{text[:4000]}"
        return json.loads(text)


def checks(report: Mapping[str, Any], status: str) -> set[str]:
    return {check["id"] for check in report["checks"] if check["status"] == status}


def environment(urls: list[str], token: str, temporary: pathlib.Path) -> dict[str, str]:
    """Drills with different temporary directories are as if on different machines."""
    return {"BESSEMER_URL": ",".join(urls), "BESSEMER_TOKEN": token, "TMPDIR": str(temporary)}
