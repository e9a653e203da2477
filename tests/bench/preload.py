"""CPU time and memory of pretalx's worker while it recycles processes, relative to Celery's worker.

Each side starts with four processes and `--max-tasks-per-child=1`, runs 20 empty tasks, and stops.
The CPU time is that of all its processes, without the cluster and Redis. The memory is their
proportional set size (PSS) after the last replacement. It needs root for a network namespace.
"""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import tempfile

import driver
from testkit import dev_cluster, spawn, wait_until
from testkit.plugin import private_network

PROCESSES, TASKS = 4, 20
SETTINGS = """
import os
from pretalx.settings import *

CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
if "BESSEMER_URL" in os.environ:
    import bessemer.celery

    bessemer.celery.install_all()
"""
APP = """
import os, pathlib
from celery import signals
from pretalx.celery_app import app

@app.task(name="empty")
def empty():
    pass

@signals.worker_process_init.connect
def count(**_):
    pathlib.Path("started", str(os.getpid())).touch()
"""
SEND = f"""
from pretalx.celery_app import app

for result in [app.send_task("empty") for _ in range({TASKS})]:
    result.get(300)
"""


def pss_mib(pid: int) -> float:
    """The memory of the process and all its descendants."""
    process = pathlib.Path(f"/proc/{pid}")
    with contextlib.suppress(OSError, IndexError):  # It may have exited.
        own = int((process / "smaps_rollup").read_text().split("\nPss:")[1].split()[0]) / 1024
        children = " ".join(path.read_text() for path in process.glob("task/*/children"))
        return own + sum(pss_mib(int(child)) for child in children.split())
    return 0


def measure(command: list[str], env: dict[str, str], python: str) -> dict[str, float]:
    started = pathlib.Path("started")
    started.mkdir()
    flags = ["-c", str(PROCESSES), "--max-tasks-per-child=1"]
    worker = spawn(*command, *flags, log=pathlib.Path("worker.log"), env=env)

    def has_started(count: int) -> bool:
        assert worker.poll() is None, pathlib.Path("worker.log").read_text()
        return len([*started.iterdir()]) >= count

    try:
        wait_until("the processes start", 300, lambda: has_started(PROCESSES))
        subprocess.run([python, "-c", SEND], env=env, check=True, timeout=600)
        wait_until("the processes are replaced", 300, lambda: has_started(PROCESSES + TASKS))
        memory = pss_mib(worker.pid)
    finally:
        worker.terminate()
    # The usage includes every descendant, because each one is reaped by its parent.
    usage = os.wait4(worker.pid, 0)[2]
    shutil.rmtree(started)
    return {"cpu_s": usage.ru_utime + usage.ru_stime, "pss_mib": memory}


def compare(options: argparse.Namespace, info: dict[str, str]) -> dict[str, list[dict[str, float]]]:
    here, python = os.getcwd(), str(options.venv / "bin/python")
    pathlib.Path("bench_settings.py").write_text(SETTINGS)
    pathlib.Path("bench_app.py").write_text(APP)
    common = {
        "HOME": here,
        "PYTHONPATH": f"{here}:{os.environ['PYTHONPATH']}",
        "PYTHONPYCACHEPREFIX": f"{here}/bytecode",
        "PYTHONDONTWRITEBYTECODE": "",
        "DJANGO_SETTINGS_MODULE": "bench_settings",
        "PRETALX_DATA_DIR": f"{here}/data",
        "PRETALX_FILESYSTEM_STATIC": f"{here}/static",
        "PRETALX_REDIS_SESSIONS": "False",
        "PRETALX_CELERY_BROKER": "redis://127.0.0.1:6379/0",
        "PRETALX_CELERY_BACKEND": "redis://127.0.0.1:6379/1",
    }
    # With its own copy of the program, the worker shares no memory with the node.
    program = shutil.copy(options.binary, f"{here}/bessemer-copy")
    sides = {
        "celery": ([python, "-m", "celery", "-A", "bench_app:app", "worker"], common),
        "bessemer": ([program, "worker", "--python", python, "-A", "bench_app:app"], common | info),
    }
    # An installed package has bytecode. These two runs write it for both sides.
    modules = "import bessemer.describe, bessemer.celery._parent, bessemer.celery._describe, "
    modules += "bessemer.celery._execute, bessemer.celery._backend, bessemer.celery._aborted"
    subprocess.run([python, "-c", modules], env=common, check=True, timeout=300)
    measure(*sides["celery"], python)
    figures: dict[str, list[dict[str, float]]] = {side: [] for side in sides}
    for side in driver.alternating(sides, options.rounds):
        figures[side].append(measure(*sides[side], python))
    return figures


def table(figures: dict[str, list[dict[str, float]]]) -> driver.Table:
    rows = [["measure", "Celery", "Bessemer", "ratio"]]
    for key, title in ("cpu_s", "CPU time, s"), ("pss_mib", "memory (PSS), MiB"):
        theirs, ours = ([run[key] for run in figures[side]] for side in ("celery", "bessemer"))
        medians = [f"{statistics.median(values):.1f}" for values in (theirs, ours)]
        rows.append([title, *medians, driver.ratio(ours, theirs)])
    return rows


def main() -> None:
    parser = driver.arguments(__doc__, rounds=3)
    parser.add_argument(
        "--venv", type=pathlib.Path, required=True, help="where pretalx is installed"
    )
    parser.add_argument("--redis-server", default="redis-server", help="the program of Redis")
    options = parser.parse_args()
    if not (options.venv / "bin/python").exists():
        parser.error("pretalx is missing. Run ./dev nightly celery-applications, or give --venv")
    options.venv = options.venv.absolute()
    options.dir.mkdir(parents=True, exist_ok=True)
    os.environ["BESSEMER_BINARY"] = options.binary = os.path.abspath(options.binary)
    with (
        private_network(),
        tempfile.TemporaryDirectory(dir=options.dir.resolve()) as work,
        dev_cluster(pathlib.Path(work, "cluster"), nodes=1) as cluster,
        contextlib.chdir(work),
    ):
        redis = spawn(
            options.redis_server, "--bind", "127.0.0.1", "--save", "", log=pathlib.Path("redis.log")
        )
        info = {
            "BESSEMER_URL": cluster.info["nodes"][0]["http"],
            "BESSEMER_PROJECT": cluster.info["project_id"],
            "BESSEMER_TOKEN": cluster.info["token"],
        }
        create = [options.binary, "token", "create", "--worker", "--json"]
        try:
            info["BESSEMER_TOKEN"] = json.loads(subprocess.check_output(create, env=info))["token"]
            figures = compare(options, info)
        finally:
            redis.terminate()
            redis.wait()
    driver.report(options, figures, table(figures))


if __name__ == "__main__":
    driver.run(main)
