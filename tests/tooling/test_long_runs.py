"""`./dev nightly` and `./dev bench`: what they select, and that what they name still loads."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import pytest

from testkit import ROOT

PRELUDE = """
source ./dev
setup() { :; }
add_servers() { :; }
build_optimized() { BINARY=optimized; }
build_dist() { BINARY=dist; }
build_released() { RELEASED=built-${1:-last}; }
"""
# Each step advances the clock by its expected time.
FAKE_STEPS = """
NIGHTLY_STEPS="a 100 optimized work a
b 500 optimized work b
c 100 dist work c
d 100 optimized work d"
work() {
  echo "$1:$BINARY"
  [ "$1" != "${SKIP:-}" ] || skipped "$1" "no tool"
  [ "$1" != "${FAIL:-}" ]
}
version() { echo "${COMMIT:-one}"; }
eval "real_$(declare -f step)"
step() { real_step "$@"; SECONDS=$((SECONDS + $2)); }
"""
# With an empty PATH, every program is printed instead of started, as is every undefined function.
DRY_RUN = r"""
mkdir -p "$WORK" "$FIGURES"
exec 3>&1 >/dev/null
PATH=$CACHE/empty
hash -r
set +e
command_not_found_handle() { local IFS=$'\t' line; line=$*; echo "${line//$'\n'/ }" >&3; }
have() { :; }
can_cut_power() { :; }
can_install() { :; }
require_rust() { :; }
require_packages() { :; }
find_nats() { echo nats; }
uname() { echo x86_64; }
TEST_SKIPS_FILE=/dev/null
while read -ra row; do (NIGHTLY_STEP=${row[0]}; "${row[@]:3}") </dev/null; done <<<"$NIGHTLY_STEPS"
while read -r name _; do (run_bench 1 "$name") </dev/null; done <<<"$BENCHMARKS"
train true
"""
OPTIONAL_PROGRAMS = {"cargo", "debootstrap", "docker", "dpkg-deb", "micromamba", "rustc"}
OPTIONAL_PROGRAMS |= {"aarch64-linux-gnu-ar"}
# Runs a script until it has parsed its arguments.
PARSE_ONLY = """
import argparse, os, runpy, sys
parse = argparse.ArgumentParser.parse_args
def stop(*arguments):
    parse(*arguments)
    print("parsed")
    sys.exit()
argparse.ArgumentParser.parse_args = stop
del sys.argv[0]
sys.path[0] = os.path.dirname(sys.argv[0])
runpy.run_path(sys.argv[0], run_name="__main__")
"""


@pytest.mark.slow
class LongRunsTest(unittest.TestCase):
    def setUp(self):
        self.cache = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def execute(self, *command, status=0, **variables):
        env = {"PATH": os.environ["PATH"], "HOME": str(self.cache), **variables}
        done = subprocess.run(
            command, env=env, cwd=ROOT, capture_output=True, text=True, timeout=120
        )
        self.assertEqual(done.returncode, status, done.stderr)
        self.stderr = done.stderr
        return done.stdout.splitlines()

    def shell(self, script, **options):
        return self.execute("bash", "-c", PRELUDE + script, **options)

    def nightly(self, arguments="", **options):
        """The names of the steps that ran."""
        lines = self.shell(f"{FAKE_STEPS} main nightly {arguments}", **options)
        return "".join(line[0] for line in lines)

    def test_nightly_resumes_with_what_has_not_passed_on_this_commit(self):
        self.assertEqual(self.nightly(FAIL="a", SKIP="c", status=1), "abcd")
        self.assertEqual(self.nightly(), "ac")
        self.assertEqual(self.nightly(), "")
        self.assertEqual(self.nightly("--again"), "abcd")
        self.assertEqual(self.nightly(COMMIT="two"), "abcd")

    def test_a_named_step_always_runs_and_a_failure_revokes_its_pass(self):
        self.assertEqual(self.nightly("d b"), "db")
        self.assertEqual(self.nightly("b", FAIL="b", status=1), "b")
        listed = self.shell(f"{FAKE_STEPS} main nightly --list")[1:]
        self.assertEqual([line.split()[-1] for line in listed], ["never", "-", "never", "one"])
        self.assertEqual(self.nightly(), "abc")

    def test_a_step_resumes_with_the_parts_that_have_not_passed(self):
        def parts(arguments="", **options):
            script = f"""{FAKE_STEPS}
            NIGHTLY_STEPS="s 1 none parts"
            piece() {{ work "$1"; [ "$1" != "${{ABSENT:-}}" ] || exit 77; }}
            parts() {{ for name in a b c d; do part "$name" piece "$name"; done; }}
            main nightly s {arguments}"""
            return "".join(line[0] for line in self.shell(script, **options))

        self.assertEqual(parts(FAIL="a", SKIP="b", ABSENT="c", status=1), "abcd")
        self.assertIn("Skipped:\n  - b: no tool\n  - c: no reason given", self.stderr)
        self.assertEqual(parts(), "abc")
        self.assertEqual(parts(FAIL="d", status=1), "abcd")
        self.assertEqual(parts("--again", FAIL="d", status=1), "abcd")
        self.assertEqual(parts(COMMIT="two"), "abcd")

    def test_each_step_gets_its_own_build(self):
        lines = self.shell(f"{FAKE_STEPS} main nightly a c d")
        self.assertEqual(lines, ["a:optimized", "c:dist", "d:optimized"])

    def test_minutes_runs_the_least_recently_passed_steps_that_fit(self):
        passed = self.cache / ".cache/bessemer/nightly/passed"
        passed.mkdir(parents=True)
        (passed / "a").write_text("1000 old\n")
        (passed / "b").write_text("900 old\n")
        # c has never passed, but its build does not fit.
        self.assertEqual(self.nightly("--minutes 11"), "db")
        self.assertIn("a: needs about 1 min 40 s", self.stderr)
        self.assertEqual(self.nightly("--minutes 5", COMMIT="two"), "ad")
        self.assertEqual(self.nightly("--minutes 95", COMMIT="two"), "cb")
        self.assertEqual(self.nightly("c --minutes 3", COMMIT="two"), "c")

    def test_a_run_in_which_nothing_fits_is_skipped(self):
        self.assertEqual(self.nightly("--minutes 1"), "")
        self.assertIn("Skipped:\n  - nightly: no step fits", self.stderr)

    def test_wrong_usage_runs_nothing(self):
        for command in [
            "nightly a missing",
            "nightly --minutes",
            "nightly --minutes 0",
            "bench missing",
            "bench --secs 1",
            "bench push --binary README.md",
            "bench push --released dev",
            "bench release --released no-such-commit",
        ]:
            with self.subTest(command):
                self.assertEqual(self.shell(f"{FAKE_STEPS} main {command}", status=2), [])

    def test_bench_selects_the_binary_and_passes_options_on(self):
        stub = 'RELEASED=-; run_bench() { echo "${BINARY##*/} ${RELEASED##*/} ${*:2}"; }'
        for command, expected in {
            "bench tls --dist": ["dist - tls"],
            "bench release": ["optimized built-last release"],
            "bench release --released HEAD": ["optimized built-HEAD release"],
            "bench push --waiting 5": ["optimized - push --waiting 5"],
            "bench backup --binary dev": ["dev - backup"],
            "bench fleet --binary=dev --slots 1": ["dev - fleet --slots 1"],
            "bench console": ["optimized - console"],
            "bench egress": ["optimized - egress"],
            "bench hotspots": ["dist - hotspots"],
            "bench peers --rounds 1": ["dist - peers --rounds 1"],
            "bench release tls protocols --binary dev --released .ci/run --secs 1": [
                f"dev run {name} --secs 1" for name in ("release", "tls", "protocols")
            ],
        }.items():
            with self.subTest(command):
                self.assertEqual(self.shell(f"{stub}; main {command}"), expected)

    def test_deploy_test_builds_and_packs_only_for_tests_that_need_it(self):
        stub = """
        setup_package() { :; }
        build_optimized() { echo build; }
        make_packages() { echo pack; }
        deploy_unittest() { echo "$1"; }
        require_packages() { :; }
        """
        for names, expected in {
            "cargo-install": ["cargo_install"],
            "packages cargo-install": ["build", "pack", "packages", "cargo_install"],
        }.items():
            with self.subTest(names):
                self.assertEqual(self.shell(f"{stub} main deploy-test {names}"), expected)

    @pytest.mark.nightly("long-operations")
    def test_every_step_and_benchmark_loads(self):
        lines = sorted(set(self.shell(DRY_RUN)))
        self.assertNotIn("unbound variable", self.stderr)
        called = {line.split("\t")[0] for line in lines} - OPTIONAL_PROGRAMS
        self.assertEqual([name for name in called if not shutil.which(name)], [], "undefined")
        text, root = "\n".join(lines), re.escape(str(ROOT))
        for path in re.findall(rf"{root}/([\w/]+\.(?:py|toml))", text):
            self.assertTrue((ROOT / path).exists(), path)
        for name in re.findall(r"\t--test\t(\w+)", text):
            found = [*ROOT.glob(f"*/*/tests/{name}.rs"), *ROOT.glob(f"*/*/tests/{name}/main.rs")]
            self.assertTrue(found, f"no test binary is named {name}")
        scripts = [line.split("\t") for line in set(re.findall(rf"python3\t({root}/.*)", text))]
        for path in ROOT.glob("tests/bench/*.py"):
            if "driver.run(" in path.read_text():
                self.assertIn(str(path), [script[0] for script in scripts], "nothing runs it")
        for script in scripts:
            with self.subTest(" ".join(script)):
                bench_path = "tests:jepsen:tests/console:sdk/python/src"
                path = bench_path if "/tests/bench/" in script[0] else "tests"
                output = self.execute(sys.executable, "-c", PARSE_ONLY, *script, PYTHONPATH=path)
                self.assertEqual(output, ["parsed"])
