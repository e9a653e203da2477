"""Failures of real interpreters are shown and grouped by the exception's own line."""

import shlex
import shutil

import pytest

from testkit import ProjectTest


@pytest.mark.nightly("long-operations")
class ExceptionLines(ProjectTest):
    def check(self, program: str, flag: str, source: str, line: str) -> None:
        if not (found := shutil.which(program, path="/usr/local/bin:/usr/bin")):
            self.skipTest(f"{program} is not installed")
        self.put_code("job", f'cat "$PAYLOAD_FILE"; echo; {found} {flag} {shlex.quote(source)}')
        for output in ("Ada", "Grace"):
            task = self.ended(self.output("task", "submit", "job", output).strip())
        [group] = self.ok(self.call("GET", f"{self.v1}/task-failures"))["groups"]
        self.assertEqual(group["count"], 2)
        self.assertEqual([task["summary"], group["summary"]], [f"exit code 1: {line}"] * 2)
        self.assertIn(f"exit code 1: {line}", self.output("task", "failures"))

    def test_python_with_a_chain(self) -> None:
        source = "try: {}['sku']\nexcept KeyError: raise ValueError('no sku')"
        self.check("python3", "-c", source, "ValueError: no sku")

    def test_node_with_a_trace_longer_than_a_message(self) -> None:
        source = "Error.stackTraceLimit = 200; (function deep() { deep() })()"
        self.check("node", "-e", source, "RangeError: Maximum call stack size exceeded")
