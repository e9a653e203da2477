"""The same worker by `bessemer run` and on a node: the same output, the same exit status.

Run by the shell on one machine, or with `--containers` in those of an engine of this test's own. Each case is one command line of a worker; what must differ, as the id of
the task and where its directory lies without name spaces, is written as a word before the two are compared.
"""

import argparse
import concurrent.futures
import contextlib
import os
import pathlib
import re
import subprocess
import sys

import testkit as clusters
from testkit import engine as containers

PAYLOAD = '{"name": "world"}'
# Only a task of a cluster has a credential.
VARIABLES = "env | cut -d= -f1 | grep -vxE 'BESSEMER_(URL|PROJECT|TOKEN)' | sort"
CASES = [
    # Ends and outputs.
    "true", "false", "exit 3", "exit 77", "exit 255", "kill -9 $$", "kill -TERM $$",
    "echo out; echo err >&2", "echo err >&2; echo out", "printf 'no line end'", "printf 'a\\0b'",
    "printf '\\303\\251\\n'", "seq 1 2000", "head -c 300000 /dev/zero | tr '\\0' x",
    "exec 1>&-; echo nobody hears this", "exec no-such-program", "no-such-program", "(exit 4); echo $?",
    # What a task is given.
    "cat", "cat \"$PAYLOAD_FILE\"", "wc -c <\"$PAYLOAD_FILE\"", "cat \"$CONFIG_FILE\"", "echo \"$GREETING\"",
    VARIABLES, "echo \"$TASK_ATTEMPT\"", "test -n \"$TASK_ID\" && echo has an id",
    "test \"$PWD\" = \"$TASK_DIR\" && echo at home", "echo \"$HOME-$USER-$BESSEMER_DIR\"", "echo $#",
    "ls", "cat data.txt", "cat lib/inner.txt", "ls -l data.txt | cut -c1-10", "sh ./data.sh",
    # What it may do.
    "echo new >file; cat file", "mkdir -p a/b && rmdir a/b a && echo gone", "rm data.txt; ls",
    "ulimit -c", "ulimit -n", "umask", "id -u", "pwd -P | wc -l",
    "sleep 0.1 & wait; echo waited", "sleep 60 & echo left one behind", "setsid sleep 60 & echo left another",
    "trap 'echo asked' TERM; kill -TERM $$; echo goes on", "ps -e 2>/dev/null | wc -l | grep -c '^[0-9]*$'",
    "python3 -c 'import sys; print(sys.stdin.read())'", "python3 -c 'x = bytearray(300 << 20); print(len(x))'",
    "i=0; while [ $i -lt 200 ]; do sleep 9 & i=$((i+1)); done; wait",
]
# Of an image alone, which has its own directory and environment.
IMAGE_CASES = ["pwd; id", VARIABLES, "echo $HOME $PATH $TMPDIR", "ls /; ls -la", "touch here || echo may not",
               "cat \"$PAYLOAD_FILE\"; exit 3", "mount | cut -d' ' -f3,5 | sort", "ulimit -a", "echo $#; no-such-program"]
# Of `bessemer run`, and of the nodes.
LIMITS = {"BESSEMER_TASK_MEMORY_BYTES_MAX": str(100 << 20), "BESSEMER_TASK_PROCESSES_MAX": "40"}


def package(folder):
    """Files that every case finds."""
    (folder / "lib").mkdir(parents=True, exist_ok=True)
    (folder / "data.txt").write_text("data\n")
    (folder / "data.sh").write_text("echo from a file\n")
    (folder / "lib/inner.txt").write_text("inner\n")
    (folder / "config").write_text("a: 1\n")
    files = [str(folder / name) for name in ("data.txt", "data.sh", "lib")]
    return [*files, "--env", "GREETING=hello", "--config", str(folder / "config")]


def alike(text):
    """Without what must differ."""
    text = re.sub(r"7461736b[0-9a-f]{16}", "TASK", text)
    return re.sub(r"/\S*/mnt/", "/mnt/", text)


class Suite:
    def __init__(self, cluster, folder):
        self.binary = cluster.binary
        self.what = package(folder)
        self.env = {**clusters.own_environment(), **cluster.extra_environment, "BESSEMER_DIR": str(cluster.directory)}

    def call(self, *words):
        done = subprocess.run([self.binary, *words], env=self.env, capture_output=True, timeout=60)
        return done.returncode, alike(done.stdout.decode("utf-8", "backslashreplace"))

    def check(self, number):
        """What differs, or an empty text."""
        is_packed = number < len(CASES)
        what = self.what if is_packed else ["--image", containers.IMAGE]
        command = ["--command", CASES[number] if is_packed else IMAGE_CASES[number - len(CASES)]]
        here = self.call("run", *what, *command, "--payload", PAYLOAD)
        name = f"parity-{number}"
        status, _ = self.call("code", "upload", name, *what, *command)
        if status != 0:
            return f"the upload ended with {status}"
        there = self.call("task", "submit", name, PAYLOAD, "--wait")
        cut = lambda one: (one[0], one[1][:200])  # noqa: E731
        return "" if here == there else f"here {cut(here)}, there {cut(there)}"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True)
    parser.add_argument("--containers", action="store_true")
    options = parser.parse_args()
    cluster = clusters.Cluster(options.binary, options.dir, nodes=1, fresh=True, stable=True)
    cluster.extra_environment = dict(LIMITS)
    failures = 0
    with contextlib.ExitStack() as stack:
        if options.containers:
            engine = stack.enter_context(containers.Engine(f"{options.dir}-engine"))
            cluster.extra_environment |= {
                "BESSEMER_CONTAINER_ENGINE": str(engine.socket), "BESSEMER_CONTAINER_IMAGES": f"={containers.IMAGE}"}
        stack.enter_context(cluster)
        suite = Suite(cluster, cluster.directory / "files")
        with concurrent.futures.ThreadPoolExecutor(2 * (os.cpu_count() or 1)) as pool:
            cases = CASES + (IMAGE_CASES if options.containers else [])
            for case, wrong in zip(cases, pool.map(suite.check, range(len(cases)))):
                if wrong:
                    failures += 1
                    print(f"    FAILED {case!r}: {wrong}", flush=True)
    print(f"parity: {len(cases)} cases, {failures} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
