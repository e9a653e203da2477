"""The pytest plugin: tiers, order, isolation of parallel workers, and the report of skips."""

import argparse
import collections
import contextlib
import ctypes
import fcntl
import functools
import os
import pathlib
import shutil
import tempfile
from collections.abc import Iterator

import pytest
from xdist.scheduler import LoadScopeScheduling

from testkit import ROOT, durations, execute, skips

# Tests fork only to start programs. gRPC would restart its threads in such a child, where they
# abort it when its descriptors are closed.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
CONSOLE, TOOLING = "tests/console/", "tests/tooling/"
# Groups with these markers share the host's network, so one worker runs them all in a row.
HOST_MARKERS = ("docker", "online")
# Workers lock this file while a group runs. It also lists the groups with `HOST_MARKERS`, because
# the scheduler sees no markers.
LOCK_FILE = pytest.StashKey[str]()


def group_of(nodeid: str) -> str:
    """The tests that one worker runs in a row: a class, a function, or the console's folder."""
    if nodeid.startswith(CONSOLE):
        return CONSOLE
    return "::".join(nodeid.split("::")[:2])


def marked(item: pytest.Item, *names: str) -> bool:
    return any(item.get_closest_marker(name) for name in names)


def part_of(test: pytest.Item | pytest.TestReport) -> str:
    """The part of `.ci/run` that runs the test. Each test is in exactly one."""
    if test.nodeid.startswith(TOOLING):
        return "tooling"
    return "faults" if "serial" in test.keywords else "python"


def nightly_step_of(item: pytest.Item) -> str | None:
    """The step of `./dev nightly` that runs the test, or None if CI runs it.

    The marker of a test overrides that of its class, which overrides that of its module. But an
    inherited test is not kept in CI by its own marker, which is meant for the other subclasses.
    """
    is_inherited = item.cls is not None and item.originalname not in vars(item.cls)
    for node in reversed(item.listchain()):
        markers = {marker.name: marker for marker in node.own_markers}
        if nightly := markers.get("nightly"):
            if len(nightly.args) != 1:
                raise pytest.UsageError(f'{item.nodeid}: name its step, as in nightly("long-sdks")')
            return nightly.args[0]
        if markers.keys() & {"slow", "quick"} and not (is_inherited and node is item):
            return None
    # A browser test takes much CPU time, so it runs in CI only if a marker asks for that.
    return "long-console" if item.nodeid.startswith(CONSOLE) else None


def is_selected(item: pytest.Item, options: argparse.Namespace) -> bool:
    step = nightly_step_of(item)
    if options.nightly is not None:
        return step == options.nightly
    if options.quick:
        needs_all = marked(item, "slow", "root", "docker", "serial")
        return step is None and (not needs_all or marked(item, "quick"))
    return not (options.ci and step) and options.part in (None, part_of(item))


class Scheduler(LoadScopeScheduling):
    @functools.cached_property
    def host_groups(self) -> set[str]:
        return set(pathlib.Path(self.config.stash[LOCK_FILE]).read_text().splitlines())

    def _split_scope(self, nodeid: str) -> str:
        return "host" if group_of(nodeid) in self.host_groups else group_of(nodeid)


class Recorder:
    """Writes the duration of each group, on the scale of `tests/durations.txt`."""

    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.parts: dict[str, dict[str, float]] = collections.defaultdict(collections.Counter)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        # The report of a subtest is a subclass, and its time is part of its test's.
        if type(report) is pytest.TestReport:
            self.parts[part_of(report)][group_of(report.nodeid)] += report.duration

    def pytest_sessionfinish(self, exitstatus: int) -> None:
        if exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
            recorded, seconds = durations.read(), {}
            # Each part has its own ratio, because a faster CPU hardly shortens a fault test.
            for measured in self.parts.values():
                seconds |= durations.scaled(measured, recorded)
            self.path.write_text(durations.as_text(seconds))


class Worker:
    """Keeps the tests of one xdist worker apart from those of the others."""

    def __init__(self, lock_file: str) -> None:
        self.lock_file = lock_file
        self.group = contextlib.ExitStack()
        self.is_in_group = False
        # Otherwise a task's mount namespace would keep the disks of another worker busy.
        self.has_namespaces = bool(shutil.which("ip")) and LIBC.unshare(CLONE_NEWNS) == 0
        if self.has_namespaces:
            execute("mount", "--make-rslave", "/")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None):
        if not self.is_in_group:
            lock = self.group.enter_context(open(self.lock_file))
            fcntl.flock(lock, fcntl.LOCK_EX if marked(item, "serial") else fcntl.LOCK_SH)
            if self.has_namespaces and not marked(item, "serial", *HOST_MARKERS):
                self.group.enter_context(private_network())
        self.is_in_group = bool(nextitem) and group_of(nextitem.nodeid) == group_of(item.nodeid)
        try:
            return (yield)
        finally:
            if not self.is_in_group:
                self.group.close()


@contextlib.contextmanager
def private_network() -> Iterator[None]:
    """Only loopback. Chromium, for one, aborts its requests when any interface changes."""
    with open("/proc/thread-self/ns/net") as host:
        if LIBC.unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            execute("ip", "link", "set", "lo", "up")
            yield
        finally:
            if LIBC.setns(host.fileno(), CLONE_NEWNET) != 0:
                raise OSError(ctypes.get_errno(), "cannot return to the host's network")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="only the tests of plain ./dev test")
    parser.addoption("--ci", action="store_true", help="only the tests of ./dev test --all")
    parser.addoption("--nightly", metavar="STEP", help="only the tests of this nightly step")
    parser.addoption("--part", choices=["python", "tooling", "faults"], help="a part of CI")
    parser.addoption("--record", type=pathlib.Path, help="write the durations of groups here")


def pytest_configure(config: pytest.Config) -> None:
    # For the scripts that tests start.
    os.environ["PYTHONPATH"] = str(ROOT / "tests")
    if hasattr(config, "workerinput"):
        config.pluginmanager.register(Worker(config.workerinput["lock_file"]))
    else:
        lock = tempfile.NamedTemporaryFile(prefix="bessemer-test-lock-")
        config.add_cleanup(lock.close)
        config.stash[LOCK_FILE] = lock.name
        if config.option.record:
            config.pluginmanager.register(Recorder(config.option.record))


def pytest_configure_node(node) -> None:
    node.workerinput["lock_file"] = node.config.stash[LOCK_FILE]


def pytest_xdist_make_scheduler(config: pytest.Config, log) -> Scheduler:
    return Scheduler(config, log)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Applies the tier and the part, and orders the groups: longest first, serial ones last."""
    groups: dict[str, list[pytest.Item]] = {}
    for item in items:
        if not is_selected(item, config.option):
            config.hook.pytest_deselected(items=[item])
            continue
        if marked(item, "root") and os.geteuid() != 0:
            item.add_marker(pytest.mark.skip("needs root"))
        groups.setdefault(group_of(item.nodeid), []).append(item)

    seconds = durations.read()

    def rank(name: str) -> tuple[bool, bool, float]:
        kinds = {(marked(item, "serial"), marked(item, *HOST_MARKERS)) for item in groups[name]}
        if len(kinds) > 1:
            raise pytest.UsageError(f"{name}: serial, docker and online apply to a whole class")
        is_serial, is_on_host = kinds.pop()
        return is_serial, not is_on_host, -seconds.get(name, len(groups[name]))

    items[:] = [item for name in sorted(groups, key=rank) for item in groups[name]]
    if hasattr(config, "workerinput"):
        on_host = (name for name, group in groups.items() if marked(group[0], *HOST_MARKERS))
        with open(config.workerinput["lock_file"], "a") as file:
            file.write("".join(f"{name}\n" for name in on_host))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Hands skipped modules, tests and subtests, and expected failures, to the summary of ./dev."""
    if hasattr(terminalreporter.config, "workerinput"):
        return
    for reports in terminalreporter.stats.values():
        for report in reports:
            if hasattr(report, "wasxfail"):
                skips.report(report.nodeid, "marked as an expected failure")
            elif getattr(report, "skipped", False):
                skips.report(report.nodeid, report.longrepr[2].removeprefix("Skipped: "))
