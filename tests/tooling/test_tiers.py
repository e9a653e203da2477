"""Each Python test runs in CI, where the budget counts it, or in a nightly step that suits it."""

import json
import re
import sys

import pytest

from testkit import ROOT, durations, execute

# A plugin that prints where each collected test runs.
LISTER = """
import json
from testkit.plugin import group_of, marked, nightly_step_of
def pytest_collection_finish(session):
    for item in session.items:
        row = group_of(item.nodeid), nightly_step_of(item), marked(item, "rust_examples")
        print("\\nTEST", json.dumps(row))
"""
# Prints the name, the build and the arguments of pytest for each step that selects marked tests.
STEPS = """
source ./dev
add_haproxy() { :; }
run_pytest() { echo "$NIGHTLY_STEP $build $*"; }
while read -r NIGHTLY_STEP _ build command _; do
  if [[ $(declare -f "$command") = *marked_tests* ]]; then "$command"; fi
done <<<"$NIGHTLY_STEPS"
"""
MARKED = """
from pytest import mark
def test_plain(): pass
@mark.slow
class TestSlow:
    def test_slow(self): pass
    @mark.nightly("a")
    def test_moved(self): pass
@mark.nightly("b")
class TestNightly:
    def test_long(self): pass
    @mark.slow
    def test_kept(self): pass
    @mark.quick
    def test_quick(self): pass
class Cases:
    @mark.slow
    def test_inherited(self): pass
@mark.nightly("b")
class TestVariant(Cases): pass
"""


def collect(*options, **keywords):
    command = [sys.executable, "-m", "pytest", "-c", ROOT / "pytest.ini", "--collect-only", "-q"]
    return execute(*command, *options, **keywords)


@pytest.mark.slow
def test_each_test_is_in_the_budget_or_in_a_step_that_has_what_it_needs(tmp_path):
    (tmp_path / "lister.py").write_text(LISTER)
    env = {"PYTHONPATH": f"{tmp_path}:{ROOT / 'tests'}"}
    output = collect("-p", "lister", cwd=ROOT, env=env).stdout
    tests = [json.loads(row) for row in re.findall("^TEST (.*)", output, re.M)]
    listed = execute("bash", "-c", STEPS, cwd=ROOT).stdout
    # `cmd_nightly` installs the tools of CI for every step, so only the builds differ.
    builds = dict(re.findall(r"^(\S+) (\S+) .*--nightly \1(?: |$)", listed, re.M))
    assert {step for _, step, _ in tests if step} == set(builds)
    for group, step, needs_examples in tests:
        assert not (step and needs_examples) or builds[step] == "debug", group
    guide = (ROOT / "CONTRIBUTING.md").read_text()
    assert [step for step in builds if not re.search(f"[` ]{step}`", guide)] == []
    files = {durations.file_of(group) for group, step, _ in tests if not step}
    missing = files - set(map(durations.file_of, durations.read()))
    assert not missing, "add a row with the estimated seconds of each to tests/durations.txt"


@pytest.mark.slow
def test_the_closest_marker_selects_the_tier(tmp_path):
    (tmp_path / "test_marked.py").write_text(MARKED)
    for option, expected in {
        "--quick": {"plain", "quick"},
        "--ci": {"plain", "quick", "slow", "kept"},
        "--nightly=a": {"moved"},
        "--nightly=b": {"long", "inherited"},
    }.items():
        output = collect(option, "--rootdir=.", ".", cwd=tmp_path).stdout
        assert set(re.findall(r"::test_(\w+)", output)) == expected, option
    (tmp_path / "test_marked.py").write_text(MARKED.replace('("a")', ""))
    assert "name its step" in collect("--rootdir=.", ".", cwd=tmp_path, status=4).stderr


def test_a_recording_is_independent_of_the_machine_and_shows_growth():
    recorded = {"a": 10, "b": 20, "grown": 30, "deleted": 50}
    expected = {"a": 10, "b": 20, "grown": 90, "new": 8}
    for speed in 0.5, 2:
        measured = {group: seconds / speed for group, seconds in expected.items()}
        assert durations.scaled(measured, recorded) == expected
    assert durations.scaled({"new": 8}, recorded) == {"new": 8}


def test_short_groups_count_in_the_row_of_their_file():
    text = durations.as_text({"a.py::Long": 12, "a.py::Short": 9, "a.py::test[x::y]": 0.26})
    assert text.splitlines()[1:] == ["  9.3 a.py", " 12.0 a.py::Long"]
