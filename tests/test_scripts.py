"""The short form of each test that is a script. `./dev nightly` runs the long forms."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import pytest
from pytest import mark

import workloads
from testkit import ROOT, binary, die_with_parent, skips

# One fault of each family, in a fixed order. Each leaves a trace that does not depend on luck.
FAULTS = """kill-leader kill-all pause-leader leader-alone bridge delay clock-jump power-of-majority
    disk-errors no-processor empty-disk engine-killed""".split()
SCRIPT_S_MAX = 1500


def run(script: str, *arguments: str, status: int = 0) -> str:
    """Returns the output. If the script skipped any check, the test counts as skipped."""
    work = pathlib.Path(tempfile.mkdtemp(prefix="script-", dir=os.environ.get("TEST_WORK_DIR")))
    work.chmod(0o755)
    log, skipped = work / "output", work / "skips"
    command = [sys.executable, ROOT / script, "--binary", binary(), "--dir", work / "run"]
    # A file instead of a pipe, which a process that the script left behind would keep open.
    with open(log, "wb") as file:
        done = subprocess.run(
            ["timeout", "--kill-after=60", str(SCRIPT_S_MAX), *command, *arguments],
            cwd=work,
            env={**os.environ, "TEST_SKIPS_FILE": str(skipped)},
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=file,
            preexec_fn=die_with_parent,
        )
    print(output := log.read_text(errors="replace"))
    if done.returncode not in (status, skips.STATUS):
        # CI viewers keep only the summary, so it repeats what a history checker has found.
        found = re.findall(r"VIOLATED.*(?:\n {13}.*)?", output)
        summary = "; ".join([*(" ".join(it.split()) for it in found), f"its files are in {work}"])
        pytest.fail(f"{script} exited with {done.returncode}: {summary}", False)
    reasons = skipped.read_text().replace("\t", ": ").splitlines() if skipped.exists() else []
    shutil.rmtree(work, ignore_errors=True)
    if reasons or done.returncode == skips.STATUS:
        pytest.skip("; ".join(reasons) or "no reason given")
    return output


def script(command: str, *marks: pytest.MarkDecorator):
    path, *arguments = command.split()
    name = pathlib.Path(path).stem + ("_tls" if "--tls" in arguments else "")
    return pytest.param(path, arguments, id=name, marks=marks)


@mark.parametrize(
    ("path", "arguments"),
    [
        script("tests/main_job.py --fresh --once"),
        script("tests/clients/python_iron_mq.py", mark.slow),
        script("tests/clients/python_iron_mq.py --tls", mark.nightly("long-python")),
        script("tests/clients/python_iron_worker.py", mark.slow),
        script("tests/parity.py", mark.nightly("long-workers")),
        script("tests/queue_workers.py", mark.slow),
        script("tests/remote.py", mark.slow),
        script("tests/workers.py", mark.nightly("long-workers")),
        script("jepsen/tasks.py --tasks 100 --kills 3 --pauses 1 --cuts 1", mark.slow),
        script("jepsen/egress.py --short", mark.serial),
        script("jepsen/kill.py --rounds 2", mark.serial),
        script("jepsen/catchup.py --small", mark.serial),
        script("jepsen/names.py", mark.serial),
        script("jepsen/full_disk.py --short --result result.json", mark.serial),
    ],
)
def test_script(path: str, arguments: list[str]) -> None:
    run(path, *arguments)


@mark.docker
def test_containers() -> None:
    target = pathlib.Path(os.environ["CARGO_TARGET_DIR"])
    [shim] = target.glob("test-shim/*/release/bessemer-shim")
    # In the checkout, where cargo finds the flags of the other builds.
    tests = ["env", "-C", str(ROOT), *"cargo test --workspace --locked --test containers".split()]
    run("tests/containers.py", "--short", f"--shim={shim}", "--", *tests)


@mark.nightly("long-docker")
@mark.docker
def test_egress_without_snat_finds_wrong_sources() -> None:
    output = run("jepsen/egress.py", "--without-snat", status=1)
    assert re.search(r", [1-9]\d* wrong sources$", output, re.M)


@mark.nightly("long-docker")
@mark.docker
def test_egress_of_workers() -> None:
    assert "jobs are complete" in run("jepsen/egress.py", "--only", "workers", "--short")


@mark.serial
def test_chaos() -> None:
    chosen = [f"--workload={name}" for name in workloads.kinds() if name != "beanstalkd"]
    chosen += [f"--fault={name}" for name in FAULTS]
    run("jepsen/chaos.py", "--seed=1", "--each-once", *chosen)
