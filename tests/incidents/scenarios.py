"""The incidents. Each is a function of a `Run`, and is the same for both systems."""

import collections
import functools
import signal
import threading
import time

import testkit
from testkit.processes import family, signal_all

# Longer than a lease and its margin, so that an expired lease finds these jobs running.
LONG_S = 20
BURST = 20
# Longer than the lease and the shortest grace together.
BEYOND_GRACE_S = 90
# Enough for a dead worker's grace and a long job, or for a job that outlasts the grace.
SETTLE_S = 130


class Run:
    def __init__(self, system):
        self.system, self.accepted, self.submits = system, [], 0
        self.ledger = system.directory / "ledger"
        self.ledger.touch()
        self.killed_at = None

    def lines(self):
        return [line.split() for line in self.ledger.read_text().splitlines()]

    def events(self):
        return collections.Counter((event, job) for event, job, *_ in self.lines())

    def submit(self, count, seconds, kinds=None, has_child=False):
        """Returns the jobs that were accepted."""
        before = len(self.accepted)
        for kind in (kinds or self.system.kinds) * count:
            self.submits += 1
            job = f"{kind}:{self.submits}"
            try:
                self.system.submit(kind, job, seconds, has_child)
                self.accepted.append(job)
            except Exception as error:
                print(f"{job} was refused: {error!r}", flush=True)
        return self.accepted[before:]

    def burst(self):
        self.submit(BURST, 0.2)

    def burst_while_frozen(self, pids, seconds):
        """The time that the submits take does not lengthen the incident."""
        signal_all(pids, signal.SIGSTOP)
        thaw = threading.Timer(seconds, signal_all, [pids, signal.SIGCONT])
        thaw.start()
        self.burst()
        thaw.join()

    def start(self, seconds=LONG_S, age_s=0):
        """Starts both machines, and two long jobs of each kind. Machine 0 has at least one.

        It returns when they have run for `age_s`, and have `seconds` left.
        """
        self.ledger.with_suffix(".hold").touch()
        for number in 0, 1:
            self.system.start_machine(number)
            self.wait_for("start", self.submit(1, seconds))
        time.sleep(age_s)
        self.ledger.with_suffix(".hold").unlink()

    def start_idle(self, prefix=""):
        for number in 0, 1:
            self.system.start_machine(number, prefix)

    def wait_for(self, event, jobs, seconds=60):
        def has_happened():
            events = self.events()
            return all(events[event, job] for job in jobs)

        testkit.wait_until(f"the {event} of the jobs", seconds, has_happened, 0.2)

    def victim(self):
        return family(*self.system.machines[0])

    def kill_victim(self):
        self.killed_at = time.time()
        self.system.kill(self.system.machines[0])

    def rerun_times(self):
        """By kind, the seconds from the kill of a worker until the last job started again."""
        started, times = set(), {}
        for event, job, _, at in self.lines() if self.killed_at else []:
            if event == "start" and job in started:
                times[job.partition(":")[0]] = round(float(at) - self.killed_at)
            started.add(job)
        return times

    def counts(self):
        """Waits for the remaining jobs, and counts by kind."""
        try:
            self.wait_for("end", self.accepted, SETTLE_S)
            # A job that has ended may still be run again.
            time.sleep(15)
            self.wait_until_quiet()
        except testkit.Failed:
            pass
        events, counts = self.events(), collections.defaultdict(collections.Counter)
        for job in self.accepted:
            starts, ends = events["start", job], events["end", job]
            counts[job.partition(":")[0]].update(
                accepted=1,
                never_ran=starts == 0,
                cut_short=ends < starts,
                ran_twice=ends > 1,
                unfinished=ends == 0,
            )
        for kind, seconds in self.rerun_times().items():
            counts[kind]["rerun_s"] = seconds
        return {kind: {name: int(n) for name, n in one.items()} for kind, one in counts.items()}

    def wait_until_quiet(self):
        """A second run that is in progress must not count as cut short."""

        def is_quiet():
            running = {job: int(pid) for event, job, pid, _ in self.lines() if event == "start"}
            ended = {(job, int(pid)) for event, job, pid, _ in self.lines() if event == "end"}
            return not any(testkit.process_is(pid) for _, pid in running.items() - ended)

        testkit.wait_until("no job runs", LONG_S + 10, is_quiet, 0.5)


def idle_worker_dies(run):
    run.start_idle()
    run.system.kill(run.system.machines[0])
    time.sleep(1)
    run.burst()


def idle_worker_freezes(run):
    run.start_idle()
    run.burst_while_frozen(run.victim(), 30)


def busy_worker_dies(run):
    run.start()
    run.kill_victim()
    run.burst()


def busy_worker_restarts(run):
    run.start()
    run.kill_victim()
    run.system.start_machine(0)
    run.burst()


def outage(seconds, run, left_s=LONG_S, age_s=0):
    run.start(left_s, age_s)
    run.system.stop_service()
    time.sleep(seconds)
    run.system.restore_service()
    run.burst()


def silent_follower(run):
    run.start(2 * LONG_S)
    for node in run.system.followers():
        node.process.send_signal(signal.SIGSTOP)
        run.submit(BURST // 2, 0.2)
        time.sleep(15)
        node.process.send_signal(signal.SIGCONT)
        testkit.wait_until("the node serves", 60, node.serves)
    if not run.system.followers():
        run.burst()


def leader_dies(run):
    run.start()
    run.system.kill_leader()
    run.burst()
    run.system.restore_service()


def rolling_upgrade(run):
    run.start()
    run.system.restart_servers()
    run.burst()
    for number in 0, 1:
        run.system.stop_machine(number)
        run.system.start_machine(number)


def worker_partition(run):
    run.start()
    run.burst_while_frozen([run.system.balancers[0].pid], 30)


def sigterm_to_every_process(run):
    run.start()
    signal_all(run.victim(), signal.SIGTERM)
    run.burst()


def oom_kill(run):
    """The kernel's OOM killer sends SIGKILL to a job's process, and so does this."""
    run.start()
    first = set(run.accepted[: len(run.system.kinds)])
    signal_all([int(pid) for _, job, pid, _ in run.lines() if job in first], signal.SIGKILL)
    run.burst()


def web_is_deployed_first(run):
    run.start_idle("old_")
    run.burst()
    time.sleep(5)
    for number in 0, 1:
        run.system.stop_machine(number)
        run.system.start_machine(number)


def child_fails(run):
    """Celery has no steps, so only the SDKs take part. `ran_twice` counts a repeated step."""
    kinds, system = run.system.sdk_kinds, run.system
    if not kinds:
        return

    def wait_for_all(state):
        def is_reached():
            return all(system.count(kind, state) == 5 for kind in kinds)

        testkit.wait_until(f"the parents are in the state {state}", 60, is_reached, 0.5)

    run.start_idle()
    run.submit(5, 0, kinds, has_child=True)
    wait_for_all("error")
    run.ledger.with_suffix(".fixed").touch()
    system.retry_failed()
    wait_for_all("complete")


# A job that has just begun gives up after a minute, while Celery on Redis lets it run on.
BEYOND_GRACE = "outage of 5 min, a long job has just begun"
# The longest come first.
INCIDENTS = {
    "outage of 5 min, a job has run for 6 min": functools.partial(
        outage, 300, left_s=300 + LONG_S, age_s=360
    ),
    BEYOND_GRACE: functools.partial(outage, 300, left_s=BEYOND_GRACE_S),
    "busy worker dies": busy_worker_dies,
    "busy worker is killed and restarted": busy_worker_restarts,
    "OOM kill": oom_kill,
    "web deployed before worker": web_is_deployed_first,
    "SIGTERM to every process": sigterm_to_every_process,
    "outage of 30 s": functools.partial(outage, 30),
    "outage of 5 s": functools.partial(outage, 5),
    "worker partitioned for 30 s": worker_partition,
    "idle worker dies": idle_worker_dies,
    "idle worker freezes for 30 s": idle_worker_freezes,
    "follower goes silent": silent_follower,
    "leader dies": leader_dies,
    "rolling upgrade": rolling_upgrade,
    "child fails, then a retry": child_fails,
}
