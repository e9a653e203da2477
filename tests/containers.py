"""Tasks in containers, on an engine of this test's own.

Starts a Docker engine with its own data, socket and network name space, gives it an image of a shell that needs
nothing else, and runs the tests of the runner, then tasks on a cluster whose nodes share the engine. Whatever else
runs on this machine is not touched.
"""

import argparse
import json
import os
import pathlib
import re
import subprocess
import sys

import testkit as clusters
from testkit import skips
import workers
from testkit.engine import IMAGE, Engine, NoEngine, Registry, emptied, missing

# The test in crates/runner/tests/containers that must fail with each mutant.
DETECTED_BY = {
    "container-of-another-project": "projects_do_not_reach_each_other",
    "container-of-old-revision": "reuse::a_container_that_is_used_again_has_nothing_of_before",
    "used-container-not-cleared": "reuse::a_container_that_is_used_again_has_nothing_of_before",
    "capabilities-kept": "a_worker_in_a_container_has_what_others_have_and_no_more",
    "processes-unbounded": "each_end_in_a_container_is_told_apart",
    "worker-is-root": "a_worker_in_a_container_has_what_others_have_and_no_more",
    "health-check-runs": "images::the_health_check_of_an_image_does_not_run",
    "metadata-reachable": "escape::a_container_has_no_route_to_metadata_services",
    "network-removed-under-worker": "left::a_worker_in_a_container_outlives_its_runner",
    "others-containers-removed": "left::what_a_runner_left_is_removed_and_nothing_of_others",
}
# The tests in crates/runner/tests/containers that `--short` leaves out, by a part of their names.
# It keeps those of isolation, of limits, and of a runner that restarts.
LONG_TESTS = [
    "troubles::",
    "left::a_bridge_",
    "left::a_link_",
    "_engine_forgot_",
    "images::an_image_",
    "images::who_waits_",
    "tasks_that_leave_nothing_to_the_first_process",
    "a_task_that_finds_a_container",
    "two_containers_for_each_core",
    "a_worker_that_hears_no_request_to_end",
    "images::what_an_image_lacks",
]


def private_images(cluster, registry):
    """What is wrong with images that need a password, or an empty text."""
    run = cluster.run
    run("code", "upload", "private", "--image", registry.image, "--command", "echo private").check_returncode()
    login = ["registry", "login", registry.ADDRESS, "--username", registry.USER]
    for password in ("", "wrong"):
        if password:
            run(*login, input=password).check_returncode()
        done = run("task", "submit", "private", "--wait")
        if done.returncode == 0 or "for this project" not in done.stdout + done.stderr:
            return f"with the password {password!r}: {done}"
    run(*login, input=registry.PASSWORD + "\n").check_returncode()
    # A part of it is missing at first: the pull breaks off, and the task waits for another one.
    layer = registry.layer()
    whole = layer.read_bytes()
    layer.write_bytes(whole[:1000])
    task = json.loads(run("task", "submit", "private", "--json").stdout)["id"]
    look = lambda: json.loads(run("task", "info", task, "--json").stdout)  # noqa: E731
    clusters.wait_until("a pull has broken off", 60, lambda: len(look().get("attempts", [])) > 1)
    layer.write_bytes(whole)
    clusters.wait_until("the next one has not", 60, lambda: look()["state"] == "complete")
    # It is there now. Others have it by none of its names.
    other = run("project", "create", "other").stdout.strip()
    token = run("token", "create", "--project", other, "--token", cluster.info["admin_token"]).stdout.strip()
    known = registry.engine.docker("inspect", "--format", "{{.Id}}", registry.image)[0]
    for name in (registry.image, registry.image.replace(":1", "@" + known), known, known.split(":")[1][:12]):
        own = ["--project", other, "--token", token]
        run("code", "upload", "stolen", "--image", name, "--command", "echo stolen", *own).check_returncode()
        done = run("task", "submit", "stolen", "--wait", *own)
        if done.returncode == 0 or "stolen" in done.stdout:
            return f"another project has {name}: {done}"
    return ""


def moved_tag(cluster, registry):
    """What is wrong with tasks whose tag is moved to another image, or an empty text. Their project has the password."""
    name, said = f"{registry.ADDRESS}/team/moved:1", []

    def submit():
        said.append(cluster.run("task", "submit", "moved", "--follow").stdout.strip())
    upload = ["code", "upload", "moved", "--image", name, "--command", "echo $SAYS"]
    old = registry.push(name, "ENV PATH=/bin SAYS=old")
    cluster.run(*upload).check_returncode()
    submit()
    registry.push(name, "ENV PATH=/bin SAYS=new")
    # This machine has not heard of it.
    registry.engine.docker("tag", old, name)
    submit()
    cluster.run(*upload).check_returncode()
    submit()
    if said != ["old", "old", "new"]:
        return f"tasks of a moved tag said {said}"
    cluster.run("registry", "login", registry.ADDRESS, "--username", registry.USER, input="expired").check_returncode()
    cluster.run(*upload).check_returncode()
    done = cluster.run("task", "submit", "moved", "--wait")
    return "" if done.returncode and "registry login" in done.stdout + done.stderr else f"with an expired password: {done}"


def full_disk(options):
    """What is wrong with a task whose engine has no room for its container, or an empty text."""
    with Engine(options.dir, disk_mib=64) as engine, Nodes(options, engine, 1) as cluster:
        cluster.run("code", "upload", "full", "--image", IMAGE, "--command", "true").check_returncode()
        filler = engine.data / "filler"
        with open(filler, "wb", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(4096))
            except OSError:
                pass
        task = json.loads(cluster.run("task", "submit", "full", "--json").stdout)["id"]
        look = lambda: json.loads(cluster.run("task", "info", task, "--json").stdout)  # noqa: E731
        clusters.wait_until("its user reads why", 60, lambda: "no space left" in look()["message"])
        filler.unlink()
        clusters.wait_until("it runs when there is room", 90, lambda: look()["state"] == "complete")
    return ""


def refused(options):
    """What is wrong with an engine that copies images, or an empty text."""
    with Engine(options.dir, driver="vfs") as engine:
        env = {**clusters.own_environment(), "BESSEMER_CONTAINER_ENGINE": str(engine.socket)}
        done = subprocess.run([options.binary, "run", "--image", IMAGE, "--command", "true"], env=env, capture_output=True, text=True, timeout=60)
    return "" if done.returncode != 0 and "Use overlay2" in done.stderr else f"an engine with vfs: {done}"


def restarted(cluster, engine):
    """What is wrong with a task whose engine is stopped and started under it, or an empty text."""
    # Longer than a stopped engine waits for its containers.
    command = "echo attempt $TASK_ATTEMPT; test $TASK_ATTEMPT != 1 || sleep 60"
    cluster.run("code", "upload", "naps", "--image", IMAGE, "--command", command).check_returncode()
    task = json.loads(cluster.run("task", "submit", "naps", "--json").stdout)["id"]
    clusters.wait_until("it runs", 30, lambda: "attempt 1" in cluster.run("task", "logs", task).stdout)
    engine.stop()
    engine.start()
    look = lambda: json.loads(cluster.run("task", "info", task, "--json").stdout)  # noqa: E731
    clusters.wait_until("it has run again", 60, lambda: look()["state"] == "complete")
    log = cluster.run("task", "logs", task).stdout
    return "" if log.startswith("attempt 1\nattempt ") else f"its log is {log!r}"


def labelled(engine):
    """What is wrong with what containers say of whose they are, or an empty text."""
    told = '{{.Label "bessemer.cluster"}},{{.Label "bessemer.machine"}}'
    found = engine.docker("ps", "--filter", "label=bessemer.cluster", "--format", told)
    is_well = found and all(re.fullmatch(r"dev-\w+,node-[123]", one) for one in found)
    return "" if is_well else f"containers have the labels {found}"


def odd_workers(cluster):
    """What is wrong with workers that misbehave in containers, or an empty text. The image has no Python."""
    suite = workers.Workers(cluster)
    for name, program, *expected in workers.WORKERS:
        wrong = "python3" not in program and suite.check(name, program, *expected)
        if wrong:
            return f"a worker that {name}: {wrong}"
    return ""


class Nodes(clusters.Cluster):
    """A cluster whose nodes have containers of one engine."""

    def __init__(self, options, engine, nodes):
        super().__init__(options.binary, options.dir / f"cluster-{nodes}", nodes=nodes, fresh=True)
        self.extra_environment = {"BESSEMER_CONTAINER_ENGINE": str(engine.socket),
                                  "BESSEMER_CONTAINER_IMAGES_DIR": str(options.dir / "images"), **workers.LIMITS}

    def run(self, *words, input=""):
        return self.cli(*words, status=None, stdin=input)


def on_a_cluster(options, engine):
    """What is wrong with tasks whose nodes have containers, or an empty text."""
    stacks = pathlib.Path(__file__).parent.parent / ".ci/stacks.py"
    subprocess.run([sys.executable, stacks, "sh", "--dir", options.dir / "images"], check=True, stdout=subprocess.DEVNULL)
    script = options.dir / "hello.sh"
    script.write_text('echo "hello, $(cat "$PAYLOAD_FILE"), of $(id -u) in $PWD"; exit 3\n')
    said = []
    with Nodes(options, engine, 3) as cluster:
        for upload in (["zipped", script], ["named", "--image", IMAGE, "--command", "echo in $PWD"]):
            cluster.run("code", "upload", *upload).check_returncode()
            done = cluster.run("task", "submit", upload[0], "world", "--follow")
            said.append((done.returncode, done.stdout))
        wrong = labelled(engine) or ("" if options.short else odd_workers(cluster) or restarted(cluster, engine))
        if wrong:
            return wrong
    wanted = [(3, "hello, world, of 65533 in /mnt/task\n"), (0, "in /app\n")]
    if said != wanted:
        return f"{said} instead of {wanted}"
    if options.short:
        return ""
    registry = Registry(options.dir, engine)
    if not registry.program():
        skips.report("images that need a password", "there is no docker-registry")
        return ""
    with registry, Nodes(options, engine, 1) as cluster:
        return private_images(cluster, registry) or moved_tag(cluster, registry)


def planted():
    """Names of the bugs that can be planted where workers have containers."""
    text = (pathlib.Path(__file__).parent.parent / "crates/seam/src/mutants.rs").read_text()
    return re.findall(r'^    \w+ "([^"]+)" "runner/containers/', text, flags=re.M)


def environment(options, engine):
    """Of the runner's tests."""
    return {**os.environ, "BESSEMER_TEST_ENGINE": str(engine.socket), "BESSEMER_TEST_SHIM": str(options.shim)}


def runner_tests(options):
    """They are marked as ignored, since they need an engine."""
    left_out = LONG_TESTS if options.short else []
    return [*options.tests, "--", "--ignored", *(f"--skip={name}" for name in left_out)]


def outcome(options, test, mutant=None):
    """Runs one test on a new engine, because a failed test leaves its networks behind."""
    with Engine(options.dir) as engine:
        env = environment(options, engine) | ({"BESSEMER_TEST_MUTANT": mutant} if mutant else {})
        command = [*runner_tests(options), "--exact", test]
        return subprocess.run(command, env=env, timeout=300, capture_output=True, text=True).stdout


def hunt(options):
    """Returns the mutants whose test passes. Exits if a test does not pass without its mutant."""
    tests = {name: DETECTED_BY[name] for name in ([options.only] if options.only else planted())}
    for test in sorted(set(tests.values())):
        if " 1 passed;" not in (output := outcome(options, test)):
            sys.exit(f"{test} does not pass without a mutant:\n{output}")
    survivors = []
    for name, test in tests.items():
        failure = re.search(r"panicked at (\S+):$.* 1 failed;", outcome(options, test, name), re.M | re.S)
        print(f"    found    {name}: {failure[1]}" if failure else f"    SURVIVED {name}", flush=True)
        survivors += [] if failure else [name]
    return survivors


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--shim", type=pathlib.Path, help="static program of crates/shim, for the tests of the runner")
    parser.add_argument("--short", action="store_true", help="without registries, misbehaving workers, faults of the engine and full disks")
    parser.add_argument("--planted", action="store_true", help="run the tests with each planted bug, which they must find")
    parser.add_argument("--only", help="this planted bug alone")
    parser.add_argument("tests", nargs="*", help="the `cargo test` command for the runner's tests")
    options = parser.parse_args()
    lacking = missing()
    if lacking:
        skips.stop("tasks in containers", lacking)
    emptied(options.dir)
    if options.planted:
        sys.exit(1 if hunt(options) else 0)
    failures = 0
    with Engine(options.dir) as engine:
        if options.tests:
            env = environment(options, engine)
            failures += subprocess.run(runner_tests(options), env=env, timeout=1200).returncode != 0
        try:
            wrong = on_a_cluster(options, engine) or ("" if options.short else full_disk(options) or refused(options))
        except NoEngine:
            wrong = "a second engine, though the first could be started"
        if wrong:
            print(f"    FAILED {wrong}")
            failures += 1
        # A test that failed has not tidied up.
        if not failures:
            clusters.wait_until("no container and no network is left", 60, lambda: not engine.left())
    print(f"containers: {failures} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
