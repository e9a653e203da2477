"""Runs the examples of README.md and the manual from their own text, against a fresh cluster.

Every shell or Python block says after its language how it is tested:

    ```sh run                          executed as it stands, by bash or by this Python
    ```sh no-run: needs three machines not executed, for that reason
    ```python file: tasks.py           written to that file; in any language
    ```sh background: ready            runs until the next such block or the end of the page, which
                                       continues when the block has printed that text

A block without either mark fails the test. A block marked `output` must be the whole standard
output of the `run` block before it; `…` in it stands for any text within one line.

Blocks get the environment of `eval "$(./dev env)"`, and the checkout's SDKs. Those of one page run
in order, in one empty directory, on a cluster of their own. `test_manual_pages.py` has a test for
each page.
"""

import contextlib
import dataclasses
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator

import testkit as clusters

ROOT = pathlib.Path(__file__).resolve().parent.parent
PAGES = ["README.md", "docs/**/*.md"]
# Their blocks show formats and syntax, or are generated.
UNTESTED = ("docs/decisions/", "docs/errors/", "docs/reference/")
TESTED_REFERENCES = ("docs/reference/manifest.md",)
# Only their marks are checked here: tests/operations/test_examples.py runs them.
EXAMPLE_PAGES = ["examples/README.md", "examples/*/README.md"]
BLOCK_S = 60
FENCE = re.compile(r"^( *)```(\w*) *(.*)\n((?:.*\n)*?)\1```$", re.MULTILINE)
INTERPRETERS = {"sh": ["bash", "-euo", "pipefail", "-c"], "python": [sys.executable, "-c"]}
MUST_BE_MARKED = {*INTERPRETERS, "bash", "shell", "console", "zsh", "fish", ""}


@dataclasses.dataclass
class Example:
    place: str
    language: str
    code: str
    expected: str | None = None
    ready: str | None = None


def parse(name: str, text: str) -> tuple[list[Example], list[str]]:
    """The examples to run, and a message for each block that is not marked correctly."""
    examples: list[Example] = []
    errors = []
    follows_run = False
    for fence in FENCE.finditer(text):
        indent, language, mark, body = fence.groups()
        body = re.sub(f"^{indent}", "", body, flags=re.MULTILINE)
        line = text.count("\n", 0, fence.start()) + 1
        place = f"{name}:{line}"
        is_run = mark == "run" and language in INTERPRETERS
        if is_run:
            examples.append(Example(place, language, body))
        elif mark.startswith("background: ") and language == "sh":
            examples.append(Example(place, language, body, ready=mark.removeprefix("background: ")))
        elif mark.startswith("file: "):
            path = shlex.quote(mark.removeprefix("file: "))
            examples.append(Example(place, "sh", f"printf %s {shlex.quote(body)} > {path}"))
        elif mark == "output" and follows_run:
            examples[-1].expected = body
        elif mark == "output":
            errors.append(f"{place}: an `output` block must follow a `run` block")
        elif language == "output":
            errors.append(f"{place}: write `text output`, or the output is not checked")
        elif (mark or language in MUST_BE_MARKED) and not re.fullmatch(r"no-run: \S.*", mark):
            errors.append(f"{place}: mark this block `sh run`, `python run` or `… no-run: REASON`")
        follows_run = is_run
    return examples, errors


def read(patterns: list[str]) -> tuple[dict[str, list[Example]], list[str]]:
    """The examples of each page that has any, and the errors of all pages."""
    paths = [path for pattern in patterns for path in sorted(ROOT.glob(pattern))]
    names = [str(path.relative_to(ROOT)) for path in paths]
    names = [name for name in names if name in TESTED_REFERENCES or not name.startswith(UNTESTED)]
    pages = {name: parse(name, (ROOT / name).read_text()) for name in names}
    errors = [error for _, errors in pages.values() for error in errors]
    return {name: found for name, (found, _) in pages.items() if found}, errors


def matches(expected: str, output: str) -> bool:
    pattern = ".*?".join(re.escape(part) for part in expected.strip().split("…"))
    return re.fullmatch(pattern, output.strip()) is not None


def environment(cluster: clusters.Cluster) -> dict[str, str]:
    """The lines of `./dev env`, on top of an environment that names no other cluster."""
    command = [sys.executable, str(ROOT / "tests/main_job.py"), "--print-env"]
    command += ["--dir", str(cluster.directory)]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    env = clusters.own_environment()
    env["PATH"] = f"{pathlib.Path(cluster.binary).absolute().parent}:{env['PATH']}"
    for line in lines.splitlines():
        name, value = line.removeprefix("export ").split("=", 1)
        env[name] = value.strip("'")
    return env


def failure(example: Example, env: dict[str, str], directory: str) -> str | None:
    """Runs the example, and says what is wrong with its result."""
    # `timeout` signals the whole process group, so no child of the shell outlives the limit.
    seconds = f"{clusters.under_load(BLOCK_S):.0f}"
    command = ["timeout", "--kill-after=5", seconds, *INTERPRETERS[example.language]]
    done = subprocess.run(
        [*command, example.code], env=env, cwd=directory, stdin=subprocess.DEVNULL,
        capture_output=True, text=True, check=False,
    )
    is_expected = example.expected is None or matches(example.expected, done.stdout)
    if done.returncode == 0 and is_expected:
        return None
    return f"status {done.returncode}\n{done.stdout}{done.stderr}expected:\n{example.expected}"


def start(
    example: Example, env: dict[str, str], directory: str, stack: contextlib.ExitStack
) -> str | None:
    """As `failure`, for one command that runs until `stack` closes."""
    log = stack.enter_context(tempfile.NamedTemporaryFile("ab"))
    # A deploy of the page's directory would otherwise pack a worker's changing files.
    env = env | {"TMPDIR": stack.enter_context(tempfile.TemporaryDirectory())}
    process = subprocess.Popen(
        [*INTERPRETERS["sh"], f"exec {example.code}"], env=env, cwd=directory,
        stdin=subprocess.DEVNULL, stdout=log, stderr=log, preexec_fn=clusters.die_with_parent,
    )
    stack.callback(process.kill)
    stack.callback(process.wait, BLOCK_S)
    stack.callback(process.terminate)
    output = pathlib.Path(log.name).read_text
    ready = re.compile(rf"\b{re.escape(example.ready)}")
    with contextlib.suppress(clusters.Failed):
        clusters.wait_until(
            example.place, BLOCK_S, lambda: process.poll() is not None or ready.search(output())
        )
    if process.poll() is None and ready.search(output()):
        return None
    return f"status {process.poll()}\n{output()}expected:\n{example.ready}"


def follow(
    page: list[Example], env: dict[str, str], directory: str
) -> Iterator[tuple[Example, str | None]]:
    """Runs the examples in order, and yields each with what is wrong with it."""
    # Examples must neither read nor change the user's CLI contexts, and leave no files behind.
    env = env | {"HOME": directory, "XDG_CONFIG_HOME": f"{directory}/.config", "TMPDIR": directory}
    if any("--celery" in example.code or "django" in example.code for example in page):
        # The worker needs the environment that has these packages.
        env["PATH"] = f"{pathlib.Path(sys.executable).parent}:{env['PATH']}"
    with contextlib.ExitStack() as background:
        for example in page:
            if example.ready:
                background.close()
                yield example, start(example, env, directory, background)
            else:
                yield example, failure(example, env, directory)


def run(page: list[Example], binary: str, cluster_dir: pathlib.Path) -> list[str]:
    """Runs the page on a new cluster, and returns a message for each example that failed."""
    with (
        clusters.Cluster(binary, cluster_dir, fresh=True, stable=True) as cluster,
        tempfile.TemporaryDirectory() as directory,
    ):
        modules = cluster.directory / "node_modules"
        modules.mkdir()
        (modules / "bessemer").symlink_to(ROOT / "sdk/node")
        sdks = {"PYTHONPATH": str(ROOT / "sdk/python/src"), "NODE_PATH": str(modules)}
        if any(".mjs" in example.code for example in page):
            # ES modules ignore NODE_PATH.
            shutil.copytree(modules, f"{directory}/node_modules")
        results = follow(page, environment(cluster) | sdks, directory)
        return [f"{example.place}: {wrong}" for example, wrong in results if wrong]
