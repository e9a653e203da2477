"""Every client of the worker protocol passes check.py, and a faulty client does not."""

import pathlib
import re
import shutil
import sys

import pytest

from testkit import ROOT, ProjectTest, binary

CHECK = ROOT / "tests/conformance/check.py"
APPS = ROOT / "tests/conformance/apps"


@pytest.mark.nightly("long-sdks")
class Conformance(ProjectTest):
    def setUp(self) -> None:
        super().setUp()
        python_path = f"{ROOT}/sdk/python/src"
        self.environment |= {"BESSEMER_BINARY": binary(), "PYTHONPATH": python_path}

    def require(self, tool: str) -> None:
        if shutil.which(tool) is None:
            self.skipTest(f"{tool} is not installed")

    def check(self, *arguments: object) -> None:
        output = self.execute(sys.executable, CHECK, *arguments).stdout
        self.assertEqual({line.split()[0] for line in output.splitlines()}, {"ok"}, output)

    @pytest.mark.quick
    def test_python_serve(self) -> None:
        self.check("--", sys.executable, APPS / "python.py")

    def test_python_serve_async(self) -> None:
        self.check("--", sys.executable, APPS / "python.py", "async")

    def test_python_loader(self) -> None:
        shutil.copy(APPS / "python.py", self.work / "tasks.py")
        self.check("tasks")

    @pytest.mark.slow
    def test_node_serve(self) -> None:
        self.require("node")
        self.check("--", "node", APPS / "node.mjs")

    def test_node_loader(self) -> None:
        self.require("node")
        shutil.copy(APPS / "node_module.mjs", self.work / "tasks.mjs")
        (self.work / "node_modules").mkdir()
        (self.work / "node_modules/bessemer").symlink_to(ROOT / "sdk/node")
        self.check("tasks.mjs")

    @pytest.mark.slow
    @pytest.mark.rust_examples
    def test_rust_serve(self) -> None:
        example = pathlib.Path(binary()).parent / "examples/conformance"
        if not example.exists():
            self.skipTest("the example is not built: ./dev cargo build --example conformance")
        self.check("--", example)

    def test_go_example(self) -> None:
        self.require("go")
        shutil.copytree(ROOT / "examples/serve-go", self.work, dirs_exist_ok=True)
        shutil.copy(APPS / "main.go", self.work)
        self.execute("go", "build", "-o", "app", ".")
        self.check("--", "./app")

    def test_ruby_example_on_a_temporary_cluster(self) -> None:
        self.require("ruby")
        for name in "BESSEMER_URL", "BESSEMER_PROJECT":
            del self.environment[name]
        self.check("--", "ruby", APPS / "ruby.rb")

    def failed_checks(self, *replacements: tuple[str, str], skip: str) -> list[str]:
        """Returns the checks that the Ruby client fails after these changes to its source."""
        self.require("ruby")
        source = (ROOT / "examples/serve-ruby/serve.rb").read_text()
        source += re.sub("require_relative.*", "", (APPS / "ruby.rb").read_text())
        for correct, faulty in replacements:
            self.assertIn(correct, source)
            source = source.replace(correct, faulty)
        (self.work / "faulty.rb").write_text(source)
        command = [sys.executable, CHECK, "--skip", skip, "--", "ruby", "faulty.rb"]
        output = self.execute(*command, status=1).stdout
        return re.findall(r"^FAILED +(\w+)", output, re.MULTILINE)

    def test_faults_in_results_errors_logs_and_the_exit_are_found(self) -> None:
        failed = self.failed_checks(
            ('payload.except("kwargs").keys == ["args"]', 'payload.key?("args")'),
            ("JSON.generate(result)", "JSON.generate(result)[0, 65_536]"),
            ("e.is_a?(PermanentError)", "e.is_a?(ArgumentError)"),
            ("ENV.update(@exported = variables)", ""),
            ("stream.extend(TaskOutput)", "stream"),
            ("server.run", "server.run; exit 3"),
            skip="timeout",
        )
        expected = "payload large error permanent variables concurrency retire"
        self.assertEqual(failed, expected.split())

    def test_faults_in_stopping_are_found(self) -> None:
        failed = self.failed_checks(
            ("@threads.delete(id)&.raise(Interrupted, kind)", "nil"),
            ('trap("TERM") {}', "nil"),
            # That check would wait 30 seconds for the worker to kill the process.
            skip="cancel",
        )
        self.assertEqual(failed[:2], ["timeout", "sigterm"])
