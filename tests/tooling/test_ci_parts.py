"""`.ci/run` with a stand-in for `./dev`: which parts run, and when a pass may be reused."""

import os
import pathlib
import re
import shutil
import subprocess

import pytest

import yaml
from testkit import ROOT, execute, process_is, wait_until

ALL = {"rust", "python", "tooling", "faults", "clippy", "lint"}
ALWAYS = {"tooling", "lint"}
# Runs the script `PART.sh` of the control directory, if there is one.
DEV = """#!/bin/sh
case $1 in test) part=$3 ;; check) part=clippy ;; *) part=$1 ;; esac
echo "$part" >>"$CONTROL/ran"
echo "<== test tools, after the build: done"
[ ! -e "$CONTROL/$part.sh" ] || . "$CONTROL/$part.sh"
"""
# The start of a version manager's shim takes longer than a whole run of these tests.
TOOLS = ["rustc", "cargo-nextest", "python3", "node", "docker"]


class Checkout:
    def __init__(self, directory):
        self.root, self.control = directory / "checkout", directory / "control"
        self.control.mkdir()
        (self.root / ".ci").mkdir(parents=True)
        for name in "run", "inputs.sh":
            shutil.copy(ROOT / ".ci" / name, self.root / ".ci")
        self.write("dev", DEV).chmod(0o755)
        for tool in TOOLS:
            self.install(tool, "1")
        execute("git", "init", self.root)
        self.env = {
            "CONTROL": str(self.control),
            "XDG_CACHE_HOME": str(directory / "cache"),
            "PATH": f"{self.control}:{os.environ['PATH']}",
        }

    def write(self, name, text="text"):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def install(self, tool, version):
        (self.control / tool).write_text(f"#!/bin/sh\necho {version}\n")
        (self.control / tool).chmod(0o755)

    def during(self, part, script):
        (self.control / f"{part}.sh").write_text(script)

    def run(self, *arguments, status=0, **variables):
        """The parts that ran. Their summary is in `results`."""
        (self.control / "ran").write_text("")
        env = self.env | variables
        self.output = execute(self.root / ".ci/run", *arguments, status=status, env=env).stdout
        self.results = dict(re.findall(r"^  (\w+) +(.*)", self.output.split("Parts:")[-1], re.M))
        return set((self.control / "ran").read_text().split())


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def read_by(part, paths):
    script = f"source .ci/inputs.sh; read_by {part}"
    return set(execute("bash", "-c", script, cwd=ROOT, stdin="\n".join(paths)).stdout.splitlines())


def test_a_cold_run_skips_nothing_and_the_next_is_cached(checkout):
    assert checkout.run() == ALL
    assert all(checkout.results[part].startswith("passed") for part in ALL)
    assert checkout.run() == set()
    assert all(checkout.results[part].startswith("cached") for part in ALL)
    checkout.write("docs/new.md")
    assert checkout.run() == ALWAYS | {"python"}
    checkout.write("unclaimed/file")
    assert checkout.run() == ALL


def test_only_named_parts_run_and_an_unknown_one_is_refused(checkout):
    assert checkout.run("lint", "rust") == {"lint", "rust"} == set(checkout.results)
    assert checkout.run("lint", "rusty", status=2) == set()


def test_a_failure_fails_the_run_and_revokes_an_earlier_pass(checkout):
    checkout.run("rust")
    checkout.during("rust", "echo the reason; exit 3")
    assert checkout.run("--again", "rust", "lint", status=1) == {"rust", "lint"}
    assert checkout.results["rust"].startswith("FAILED with status 3")
    assert "the reason" in checkout.output.split("The end of each failed step")[1]
    assert checkout.run("rust", "lint", status=1) == {"rust"}


def test_any_change_of_an_input_runs_the_part_again(checkout):
    source = checkout.write("crates/a/src/größe .rs")
    execute("git", "add", ".", cwd=checkout.root)
    checkout.run("rust")
    for change in [
        lambda: source.write_text("other text"),
        lambda: source.chmod(0o755),
        lambda: source.rename(source.with_name("b.rs")),
        lambda: source.with_name("b.rs").unlink(),
        lambda: checkout.install("rustc", "2"),
    ]:
        change()
        assert [checkout.run("rust"), checkout.run("rust")] == [{"rust"}, set()]
    assert checkout.run("rust", PYTEST_ADDOPTS="-k some") == {"rust"}


def test_a_pass_expires(checkout):
    checkout.run("rust")
    [record] = pathlib.Path(checkout.env["XDG_CACHE_HOME"]).glob("*/ci-passed/*")
    execute("touch", "--date=8 days ago", record)
    assert checkout.run("rust") == {"rust"}


def test_nothing_is_cached_if_the_inputs_are_unknown(checkout):
    checkout.during("rust", "echo edited >Cargo.toml")
    checkout.run("rust")
    checkout.during("rust", "")
    assert checkout.run("rust") == {"rust"}
    (checkout.root / "Cargo.toml").unlink()
    assert checkout.run("rust") == {"rust"}
    shutil.rmtree(checkout.root / ".git")
    assert [checkout.run("rust"), checkout.run("rust")] == [{"rust"}, {"rust"}]


def test_an_expected_skip_is_reported_with_a_cached_pass_too(checkout):
    checkout.during("clippy", r"printf 'Skipped:\n  - security advisories: offline\n\n'")
    for result in "passed", "cached":
        checkout.run("clippy")
        assert re.match(f"{result}.*skipped security advisories", checkout.results["clippy"])


def test_checks_run_beside_the_fault_tests_and_their_failure_counts(checkout):
    checkout.during("faults", 'until grep -q clippy "$CONTROL/ran"; do sleep 0.05; done')
    checkout.during("clippy", "chrt --pid $$; exit 1")
    checkout.run("faults", "clippy", status=1)
    assert "SCHED_IDLE" in checkout.output
    assert checkout.results["faults"].startswith("passed")


def test_the_linters_run_once_and_start_beside_the_python_tests(checkout):
    checkout.during("python", 'until grep -q lint "$CONTROL/ran"; do sleep 0.05; done')
    checkout.during("lint", 'until grep -q clippy "$CONTROL/ran"; do sleep 0.05; done')
    checkout.run("python", "faults", "clippy", "lint")
    assert (checkout.control / "ran").read_text().split() == ["python", "lint", "faults", "clippy"]


def test_tooling_runs_beside_the_python_tests_and_not_at_idle_priority(checkout):
    checkout.during("python", 'until grep -q tooling "$CONTROL/ran"; do sleep 0.05; done')
    checkout.during("tooling", "chrt --pid $$; exit 1")
    checkout.run("python", "tooling", status=1)
    assert "SCHED_OTHER" in checkout.output
    assert checkout.results["python"].startswith("passed")


def test_stopping_the_run_stops_its_parts(checkout):
    files = [checkout.control / part for part in ("faults", "clippy")]
    for file in files:
        checkout.during(file.name, f"echo $$ >{file}.new; mv {file}.new {file}; exec sleep 600")
    command = [checkout.root / ".ci/run", "faults", "clippy"]
    with subprocess.Popen(command, env=os.environ | checkout.env) as run:
        try:
            wait_until("both parts run", 60, lambda: all(file.exists() for file in files))
        finally:
            run.terminate()
    assert run.returncode == 1
    pids = [int(file.read_text()) for file in files]
    wait_until("both parts stop", 60, lambda: not any(map(process_is, pids)))


def test_the_workflow_runs_every_part():
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    parts = re.search(r"^PARTS=\((.*)\)", (ROOT / ".ci/run").read_text(), re.M)[1].split()
    assert set(workflow["jobs"]["ci"]["strategy"]["matrix"]["part"]) == set(parts) == ALL


def test_paths_select_the_parts_that_read_them():
    expected = {
        "crates/engine/src/lib.rs": ALL,
        "crates/cli/src/a/tests/b.rs": ALL,
        "crates/console/assets/main.js": ALL,
        "tools/simulator/Cargo.toml": ALL,
        "tests/fuzz/Cargo.toml": ALL,
        "tests/new-folder/test_a.py": ALL,
        "tests/compat/format-4/rows.txt": ALL,
        ".ci/setup.sh": ALL,
        "crates/engine/tests/engine/main.rs": ALWAYS | {"clippy", "rust"},
        "sdk/python/src/bessemer/__init__.py": ALWAYS | {"python", "faults"},
        "docs/jobs/retries.md": ALWAYS | {"python"},
        "CONTRIBUTING.md": ALWAYS,
    }
    for part in ALL:
        assert read_by(part, expected) == {path for path in expected if part in expected[path]}


def test_every_file_that_rust_code_names_selects_the_rust_parts():
    """Otherwise a change to such a file could break a test that is reported as cached."""
    named = set()
    for source in [*ROOT.glob("crates/**/*.rs"), *ROOT.glob("tools/**/*.rs")]:
        crate = ROOT.joinpath(*source.relative_to(ROOT).parts[:2])
        # The project rules read every file, and belong to `tooling`.
        if crate.name == "xtask":
            continue
        for text in set(re.findall(r'"([./]*\w[\w.-]*/[\w./-]{1,100})"', source.read_text())):
            for base in source.parent, crate, ROOT:
                path = pathlib.Path(os.path.normpath(base / text.lstrip("/")))
                if path.is_relative_to(ROOT) and path.exists():
                    named.add(str(path.relative_to(ROOT)) + "/" * path.is_dir())
    assert {"docs/reference/manifest.md", "tests/fuzz/corpus/"} <= named
    assert read_by("rust", named) == read_by("clippy", named) == named
