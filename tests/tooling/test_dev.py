"""The summary and exit status of `./dev`, with stubs for steps; and what `./dev lint` selects."""

import os
import pathlib
import subprocess
import sys
import tempfile
import unittest

import pytest

from testkit import ROOT, free_ports

PRELUDE = """
set -euo pipefail
FAILED=() SKIPPED=() LEFT_OUT=() TIMES=() CACHE=unused TARGET=unused BINARY=unused WORK=.
source "$ROOT/.ci/steps.sh"
source "$ROOT/.ci/lint.sh"
source "$ROOT/.ci/tests.sh"
py() { python3 -c "from testkit import skips; $1"; }
"""
PYTEST = "step s 1 run_pytest 60 --rootdir ."
ALL_PASSED = "All steps passed"
# Each side of the setup waits for the other to start, so it ends only if they overlap.
SETUP = """
source "$ROOT/.ci/setup.sh"
meet() { touch "$1"; until [ -e "$2" ]; do sleep 0.05; done; }
can_install() { :; }
setup() { :; }
claim_target() { :; }
add_packages() { meet installing building; echo "installed packages"; }
make_venv() { :; }
add_test_tools() { touch installed; }
build() { meet building installing; }
"""


@pytest.mark.slow
class DevTest(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def shell(self, script, ci=False):
        environment = {**os.environ, "ROOT": str(ROOT), "CI": "true" if ci else ""}
        environment["VENV"] = sys.prefix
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
        self.write(
            "suite/test_sub.py",
            "import unittest\n"
            "class T(unittest.TestCase):\n"
            "    def test_a(self):\n"
            "        with self.subTest(): self.skipTest('no tool')\n",
        )
        scripts = {
            "skipped check 'no tool'": "check: no tool",
            "step s 1 skipped check 'no tool'": "check: no tool",
            "step s 1 py 'skips.report(\"check\", \"no tool\")'": "check: no tool",
            "step s 1 py 'skips.stop(\"check\", \"no tool\")'": "check: no tool",
            "step s 1 exit 77": "s: no reason given",
            f"{PYTEST} suite/test_one.py": "suite/test_one.py::T::test_a: no tool",
            f"{PYTEST} -n 1 suite/test_sub.py": "suite/test_sub.py::T::test_a: no tool",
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
        script = "step a 1 true; step b 1 true; left_out c nightly; finish"
        done = self.shell(script, ci=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn(ALL_PASSED, done.stderr)

    def test_a_failure_inside_a_step_fails_once_and_later_steps_run(self):
        body = "half() { echo ran; false; echo continued; }"
        done = self.shell(f"{body}; step s 1 half; step t 1 echo later; finish")
        words = (done.stdout + done.stderr).split()
        self.assertEqual(done.returncode, 1)
        self.assertIn("Failed:\n  - s\n", done.stderr)
        self.assertEqual([words.count(w) for w in ("ran", "continued", "later")], [1, 0, 1])

    def test_tools_are_installed_during_the_build_and_a_failure_of_either_stops_the_tier(self):
        for change, status, said in [
            (":", 0, "installed packages"),
            ("add_test_tools() { say 'no servers'; }", 0, "no servers"),
            ("make_venv() { false; echo continued; }", 1, "Failed:\n  - test tools\n"),
            ("make_venv() { cannot_install 'apt-get install jq'; }", 3, "apt-get install jq"),
            ("build() { meet building installing; false; }", 1, "Failed:\n  - build\n"),
        ]:
            with self.subTest(change):
                for file in self.directory.iterdir():
                    file.unlink()
                done = self.shell(f"{SETUP}{change}; setup_and_build test 1 build; echo tested")
                self.assertEqual(done.returncode, status, done.stderr)
                self.assertIn(said, done.stderr)
                self.assertNotIn("continued", done.stderr)
                self.assertEqual(done.stdout, "" if status else "tested\n")
        self.assertTrue((self.directory / "installed").exists(), "a failed build did not wait")

    def test_a_folder_without_tests_fails(self):
        done = self.shell(f"{PYTEST} .; finish")
        self.assertEqual(done.returncode, 1)

    def test_processes_have_their_own_ports(self):
        base = free_ports(15)
        for taken in base, base + 10:
            other = f"py 'import testkit; print(testkit.free_ports(1, first={taken}))'"
            self.assertNotIn(int(self.shell(other).stdout), range(base, base + 15))

    def test_a_failed_subtest_fails_the_step(self):
        self.write(
            "test_sub.py",
            "import unittest\n"
            "class T(unittest.TestCase):\n"
            "    def test_a(self):\n"
            "        with self.subTest(object(), key=object()): self.fail('as intended')\n",
        )
        done = self.shell(f"{PYTEST} -n 1 .; finish")
        self.assertEqual(done.returncode, 1)
        self.assertIn("AssertionError: as intended", done.stdout)

    @pytest.mark.nightly("long-operations")
    def test_serial_tests_run_alone_and_not_in_the_quick_tier(self):
        self.write(
            "test_two.py",
            "import os, pytest, time\n"
            "@pytest.mark.parametrize('n', range(3))\n"
            "@pytest.mark.serial\n"
            "def test_alone(n): test_shared()\n"
            "def test_shared(): os.mkdir('busy'); time.sleep(0.2); os.rmdir('busy')\n",
        )
        self.assertIn("= 4 passed in", self.shell(f"{PYTEST} -n 2 .").stdout)
        self.assertIn("= 1 passed, 3 deselected", self.shell(f"{PYTEST} --quick .").stdout)

    @pytest.mark.nightly("long-operations")
    def test_docker_tests_exclude_each_other_but_run_beside_the_rest(self):
        self.write(
            "test_host.py",
            "import os, pytest, time, testkit\n"
            "def meet(own, other):\n"
            "    open(own, 'w').close()\n"
            "    testkit.wait_until(other, 30, lambda: os.path.exists(other))\n"
            "@pytest.mark.parametrize('n', range(3))\n"
            "@pytest.mark.docker\n"
            "def test_docker(n): meet('docker', 'other'); test_online()\n"
            "@pytest.mark.online\n"
            "def test_online(): os.mkdir('busy'); time.sleep(0.2); os.rmdir('busy')\n"
            "def test_other(): meet('other', 'docker')\n",
        )
        self.assertIn("= 5 passed in", self.shell(f"{PYTEST} -n 2 .").stdout)
        self.assertIn("= 2 passed, 3 deselected", self.shell(f"{PYTEST} --quick .").stdout)

    def test_the_ten_slowest_tests_of_both_languages_are_listed(self):
        for name, times in {"rust": range(0, 12, 2), "python": range(1, 12, 2)}.items():
            cases = (f'<testcase classname="{name}" name="t{n}" time="{n}"/>' for n in times)
            self.write(f"reports/{name}.xml", f"<testsuite>{''.join(cases)}</testsuite>")
        listed = [line.split()[-1] for line in self.shell("say_slowest").stderr.splitlines()[2:]]
        self.assertEqual(listed, [f"t{n}" for n in range(11, 1, -1)])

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
        self.write("tests/bench/new.py")
        self.write("script", "#!/usr/bin/env bash\n", 0o755)
        expected = {
            "new_python": ["tests/bench/new.py", "tests/new.py", "tool.py", "x/test_a.py"],
            "new_python_tools": ["tests/bench/new.py", "tool.py"],
            "new_shell": ["script", "x/new.sh"],
        }
        for function, files in expected.items():
            self.assertEqual(self.shell(function).stdout.split(), files, function)
