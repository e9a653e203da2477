"""Runs Celery's integration tests for tasks and canvas on Redis and on Bessemer, and compares.

Celery's source package is downloaded into `--cache`. The tests run unmodified, in a network
namespace that has only loopback. Fails if a test passes on Redis and not on Bessemer, unless
`differences.toml` gives the reason, or if less than 95 % of Redis's passes pass.
"""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tomllib

from testkit import ROOT, ClusterTest, execute, free_ports, own_environment, skips, spawn
from testkit.plugin import private_network

HERE = pathlib.Path(__file__).resolve().parent
# The newest two minor versions of Celery, each with the kombu of its time.
VERSIONS = {"5.7.0": "5.7.0", "5.6.3": "5.6.2"}
TOOLS = ["pytest==9.1.1", "pytest-timeout==2.4.0", "pydantic==2.14.4"]
FILES = ["t/integration/test_tasks.py", "t/integration/test_canvas.py"]
SHARE_MIN = 0.95
SHARD_SECONDS_MAX = 1200

Outcomes = dict[str, str]


def download(cache: pathlib.Path, version: str) -> pathlib.Path:
    """Returns the unpacked source, with a virtual environment in `venv`."""
    source = cache / f"celery-{version}"
    wanted = [f"celery=={version}", f"kombu[redis]=={VERSIONS[version]}", *TOOLS]
    installed = source / "installed.txt"
    if not installed.exists() or installed.read_text().split() != wanted:
        shutil.rmtree(source, ignore_errors=True)
        pip = [sys.executable, "-m", "pip"]
        execute(*pip, "download", "--no-deps", "--no-binary=celery", "--dest", cache, wanted[0])
        execute("tar", "-xf", f"{source}.tar.gz", "-C", cache)
        execute(sys.executable, "-m", "venv", "--without-pip", source / "venv")
        execute(*pip, "--python", source / "venv/bin/python3", "install", *wanted, timeout=900)
        # The tests then import the installed package.
        shutil.rmtree(source / "celery")
        installed.write_text("\n".join(wanted))
    return source


def kill_group(process: subprocess.Popen[bytes]) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def run_suite(source: pathlib.Path, broker: str, options: argparse.Namespace) -> Outcomes:
    """Each shard has a worker, a project and a Redis, in which the tasks record their effects."""
    work = options.dir / f"{source.name}-{broker}"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(parents=True)
    with private_network(), contextlib.ExitStack() as stack:
        cluster = ClusterTest()
        stack.callback(cluster.doCleanups)
        if broker == "bessemer":
            cluster.start_cluster(1)
        shards = []
        for index in range(options.shards):
            port = free_ports(1)
            listen = ["--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", work]
            redis = stack.enter_context(spawn("redis-server", *listen, log=work / "redis.log"))
            stack.callback(redis.kill)
            env = own_environment() | {
                "PATH": f"{source}/venv/bin:{os.environ['PATH']}",
                "VIRTUAL_ENV": f"{source}/venv",
                "PYTHONPATH": f"{HERE}:{ROOT}/tests:{ROOT}/sdk/python/src",
                "REDIS_HOST": "127.0.0.1",
                "REDIS_PORT": str(port),
                "TEST_BROKER": f"redis://127.0.0.1:{port}",
                "TEST_BACKEND": f"redis://127.0.0.1:{port}",
                "WORKER_LOGLEVEL": "INFO",
                "SUITE_SHARD": f"{index}/{options.shards}",
                "SUITE_OUTPUT": str(work / str(index)),
            }
            if broker == "bessemer":
                env |= {
                    "SUITE_BINARY": str(options.binary),
                    "BESSEMER_URL": cluster.nodes[0].url,
                    "BESSEMER_PROJECT": f"shard-{index}",
                    "BESSEMER_TOKEN": cluster.create_project(f"shard-{index}"),
                }
                created = cluster.cli("token", "create", "--worker", env=env, status=0)
                env["BESSEMER_TOKEN"] = created.stdout.strip()
            command = ["python3", "-m", "pytest", "-p", "suite_plugin", "-p", "no:cacheprovider"]
            command += ["-p", "celery.contrib.pytest", "-v", "--tb=short", "--show-capture=no"]
            command += ["-k", options.k, *FILES]
            with open(work / f"{index}.log", "wb") as log:
                shard = subprocess.Popen(
                    command, cwd=source, env=env, stdout=log, stderr=log, start_new_session=True
                )
            stack.callback(kill_group, shard)
            shards.append(shard)
        for index, shard in enumerate(shards):
            if shard.wait(SHARD_SECONDS_MAX) not in (0, 1, 5):
                sys.exit(f"pytest did not finish. See {work}/{index}.log.")
    return read_outcomes(work)


def read_outcomes(work: pathlib.Path) -> Outcomes:
    shards = (json.loads(path.read_text()) for path in work.glob("*.json"))
    return {name: outcome for shard in shards for name, outcome in shard.items()}


def compare(version: str, redis: Outcomes, ours: Outcomes) -> dict[str, int]:
    listed = tomllib.loads((HERE / "differences.toml").read_text())["difference"]
    reasons = {test: entry["reason"] for entry in listed for test in entry["tests"]}
    expected = sorted(name for name, outcome in redis.items() if outcome == "passed")
    different = [name for name in expected if ours.get(name) != "passed"]
    for name in different:
        print(f"  {name} {ours.get(name, 'did not run')}: {reasons.get(name, 'NOT LISTED')}")
    passed = len(expected) - len(different)
    share = passed / max(1, len(expected))
    print(
        f"Celery {version}: {len(expected)} of {len(redis)} tests pass on Redis, "
        f"and {passed} of those on Bessemer ({share:.1%})",
        flush=True,
    )
    # A broken Redis run would leave nothing to compare with.
    has_baseline = 2 * len(expected) > len(redis)
    is_ok = has_baseline and share >= SHARE_MIN and reasons.keys() >= set(different)
    return {"tests": len(redis), "redis": len(expected), "bessemer": passed, "ok": is_ok}


def main() -> None:
    def path(text: str) -> pathlib.Path:
        return pathlib.Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=path, required=True)
    parser.add_argument("--cache", type=path, required=True, help="directory for downloads")
    parser.add_argument("--dir", type=path, required=True, help="directory for logs")
    parser.add_argument("--result", type=path, help="write the counts here, as JSON")
    parser.add_argument("--version", choices=VERSIONS, action="append")
    parser.add_argument("--shards", type=int, default=4)
    parser.add_argument("--only", choices=["redis", "bessemer"], help="reuse the other's last run")
    parser.add_argument("-k", default="", help="select tests, as in pytest")
    options = parser.parse_args()
    if os.geteuid() != 0:
        skips.stop("Celery's tests", "their network namespace needs root")
    os.environ["BESSEMER_BINARY"] = str(options.binary)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))

    figures = {}
    for version in options.version or VERSIONS:
        source = download(options.cache, version)
        redis, ours = (
            run_suite(source, broker, options)
            if options.only in (None, broker)
            else read_outcomes(options.dir / f"{source.name}-{broker}")
            for broker in ("redis", "bessemer")
        )
        figures[version] = compare(version, redis, ours)
    if options.result:
        options.result.write_text(json.dumps(figures))
    if not all(counts["ok"] for counts in figures.values()):
        sys.exit(f"A difference is not listed, or too few tests pass. See {options.dir}.")


if __name__ == "__main__":
    main()
