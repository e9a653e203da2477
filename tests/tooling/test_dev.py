"""The summary and exit status of `./dev`, with stubs for steps; and what `./dev lint` selects."""

import os
import pathlib
import subprocess
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
PRELUDE = """
set -euo pipefail
FAILED=() SKIPPED=() LEFT_OUT=() TIMES=() CACHE=unused
source "$ROOT/.ci/steps.sh"
source "$ROOT/.ci/lint.sh"
py() { PYTHONPATH=$ROOT/tests python3 -c "from testkit import skips; $1"; }
"""
ALL_PASSED = "All steps passed"


class DevTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def shell(self, script, ci=False):
        environment = {**os.environ, "ROOT": str(ROOT), "CI": "true" if ci else ""}
        environment.pop("TEST_SKIPS_FILE", None)
        return subprocess.run(
            ["bash", "-c", PRELUDE + script],
            env=environment,
            cwd=self.directory,
            capture_output=True,
            text=True,
            timeout=60,
        )

    def write(self, name, text="", mode=0o644):
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(mode)

    def test_every_kind_of_skip_is_listed_and_fails_ci(self):
        self.write(
            "suite/test_one.py",
            "import unittest\n"
            "class T(unittest.TestCase):\n"
            "    def test_a(self): self.skipTest('no tool')\n",
        )
        scripts = {
            "skipped check 'no tool'": "check: no tool",
            "step s 1 skipped check 'no tool'": "check: no tool",
            "step s 1 py 'skips.report(\"check\", \"no tool\")'": "check: no tool",
            "step s 1 py 'skips.stop(\"check\", \"no tool\")'": "check: no tool",
            "start_step s 1 py 'skips.stop(\"check\", \"no tool\")'; wait_steps": "check: no tool",
            "step s 1 exit 77": "s: no reason given",
            'step s 1 python3 "$ROOT/tests/run_unittest.py" suite': "test_one.T.test_a: no tool",
        }
        for script, listed in scripts.items():
            for ci in (False, True):
                with self.subTest(script=script, ci=ci):
                    done = self.shell(f"{script}; finish", ci)
                    self.assertEqual(done.returncode, int(ci), done.stderr)
                    self.assertIn(f"Skipped:\n  - {listed}\n", done.stderr)
                    self.assertNotIn(ALL_PASSED, done.stderr)

    def test_an_expected_skip_is_listed_and_passes_ci(self):
        done = self.shell("skipped 'security advisories' offline; finish", ci=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("Skipped:\n  - security advisories: offline\n", done.stderr)
        self.assertNotIn(ALL_PASSED, done.stderr)

    def test_steps_that_pass(self):
        script = "start_step a 1 true; step b 1 true; wait_steps; left_out c nightly; finish"
        done = self.shell(script, ci=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn(ALL_PASSED, done.stderr)

    def test_a_failure_inside_a_step_fails_once_and_later_steps_run(self):
        body = "half() { echo ran; false; echo continued; }"
        for script in ("step s 1 half", "start_step s 1 half; wait_steps"):
            with self.subTest(script=script):
                done = self.shell(f"{body}; {script}; step t 1 echo later; finish")
                words = (done.stdout + done.stderr).split()
                self.assertEqual(done.returncode, 1)
                self.assertIn("Failed:\n  - s\n", done.stderr)
                self.assertEqual([words.count(w) for w in ("ran", "continued", "later")], [1, 0, 1])

    def test_a_folder_without_tests_fails(self):
        done = self.shell('step s 1 python3 "$ROOT/tests/run_unittest.py" .; finish')
        self.assertEqual(done.returncode, 1)

    def test_background_steps_have_their_own_ports(self):
        show = 'show() { echo "range ${TEST_PORT_RANGE:-0}"; }'
        done = self.shell(f"{show}; start_step a 1 show; start_step b 1 show; show; wait_steps")
        lines = (done.stdout + done.stderr).splitlines()
        ranges = [line for line in lines if line.startswith("range")]
        self.assertEqual(ranges, ["range 0", "range 1", "range 2"])

    def test_the_egress_control_passes_only_on_wrong_sources(self):
        for status, wrong, listed in [
            (1, 30, ALL_PASSED),
            (0, 0, "Failed:"),
            (0, 30, "Failed:"),
            (1, 0, "Failed:"),
            (2, 30, "Failed:"),
            (77, 0, "Skipped:"),
        ]:
            with self.subTest(status=status, wrong=wrong):
                last = f"10 connections made, {wrong} wrong sources"
                stub = f"WORK=.; egress() {{ echo first; echo {last}; return {status}; }}"
                script = f'source "$ROOT/.ci/egress.sh"; {stub}; step s 1 egress_control; finish'
                self.assertIn(listed, self.shell(script).stderr)

    def test_linters_get_new_files_only(self):
        self.write(".ci/lint-exempt.txt", "old.py\nold.sh\n")
        for name in ("old.py", "old.sh", "tool.py", "tests/new.py", "x/test_a.py", "x/new.sh"):
            self.write(name)
        self.write("script", "#!/usr/bin/env bash\n", 0o755)
        expected = {
            "new_python": ["tests/new.py", "tool.py", "x/test_a.py"],
            "new_python_tools": ["tool.py"],
            "new_shell": ["script", "x/new.sh"],
        }
        for function, files in expected.items():
            self.assertEqual(self.shell(function).stdout.split(), files, function)
