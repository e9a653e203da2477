"""The short form of each test that is a script. `./dev nightly` runs the long forms."""

import os
import pathlib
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
SCRIPT_S_MAX = 900


def run(script: str, *arguments: str) -> None:
    """If the script skipped any check, the test counts as skipped."""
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
    print(log.read_text(errors="replace"))
    if done.returncode not in (0, skips.STATUS):
        pytest.fail(f"{script} exited with {done.returncode}; its files are in {work}", False)
    reasons = skipped.read_text().replace("\t", ": ").splitlines() if skipped.exists() else []
    shutil.rmtree(work, ignore_errors=True)
    if reasons or done.returncode == skips.STATUS:
        pytest.skip("; ".join(reasons) or "no reason given")


def script(command: str, seconds: int, *marks: pytest.MarkDecorator):
    path, *arguments = command.split()
    name = pathlib.Path(path).stem + ("_tls" if "--tls" in arguments else "")
    return pytest.param(path, arguments, id=name, marks=[mark.seconds(seconds), *marks])


@mark.parametrize(
    ("path", "arguments"),
    [
        script("tests/main_job.py --fresh --once", 10),
        script("tests/readme.py", 45),
        script("tests/clients/python_iron_mq.py", 25),
        script("tests/clients/python_iron_mq.py --tls", 25, mark.nightly),
        script("tests/clients/python_iron_worker.py", 50),
        script("tests/parity.py", 10),
        script("tests/queue_workers.py", 20, mark.slow),
        script("tests/remote.py", 35, mark.slow),
        script("tests/workers.py", 20, mark.slow),
        script("jepsen/tasks.py --tasks 100 --kills 3 --pauses 1 --cuts 1", 50, mark.slow),
        script("jepsen/egress.py --short", 85, mark.serial),
        script("jepsen/kill.py --rounds 2", 30, mark.serial),
        script("jepsen/catchup.py --small", 50, mark.serial, mark.nightly),
        script("jepsen/names.py", 15, mark.serial),
        script("jepsen/full_disk.py --short --result result.json", 40, mark.serial, mark.nightly),
    ],
)
def test_script(path: str, arguments: list[str]) -> None:
    run(path, *arguments)


@mark.serial
def test_chaos() -> None:
    chosen = [f"--workload={name}" for name in workloads.kinds() if name != "beanstalkd"]
    chosen += [f"--fault={name}" for name in FAULTS]
    run("jepsen/chaos.py", "--seed=1", "--each-once", *chosen)
