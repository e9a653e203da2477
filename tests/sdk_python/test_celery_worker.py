"""`bessemer worker --celery`: flags, registration, startup checks, schedules and `app.control`."""

import functools
import json
import os
import random
import signal
import sys
import time
from datetime import UTC, datetime
from typing import Any

import pytest

from bessemer.celery import _beat
from celery import Celery
from celery.schedules import crontab
from testkit import spawn, wait_until
from worker_command_support import Worker, WorkerTest

APP = """
import os, pathlib, time
from celery import Celery, bootsteps, schedules, signals
from celery.schedules import crontab
import bessemer.celery

app = Celery(__name__)
bessemer.celery.install(app)

@app.task
def add(a, b):
    return a + b

@app.task(bind=True)
def record(self, word):
    print(f"recorded {word} {self.request.delivery_info['routing_key']} {self.request.headers}")

@app.task
def hold():
    print("holding")
    time.sleep(600)
"""
CONFIGURED = """
app.conf.update(worker_max_tasks_per_child=2, worker_prefetch_multiplier=1)

@app.task(acks_late=True, time_limit=90, rate_limit="1.5/m", bessemer={"max_concurrency": 3})
def limited():
    pass

@app.task(bessemer={"limit": bessemer.Limit("api", rate="9/s"), "keep_failures": "30d"})
def shared():
    bessemer.current().back_off("1800")

@app.task
def pid():
    return os.getpid()

@signals.heartbeat_sent.connect
def alive(**_):
    pass

@signals.worker_process_shutdown.connect
@signals.worker_shutdown.connect
def note(signal, **_):
    pathlib.Path(signal.name).touch()

for number in range(300):
    app.task(name=f"many.{number}")(add.run)
"""
UNSUPPORTED = """
from celery.beat import BeatLazyFunc

class Probe(bootsteps.Step):
    requires = ["celery.worker.components:Pool"]

class Lunar(crontab):
    pass

app.steps["worker"].add(Probe)
app.conf.update(task_protocol=1, worker_pool="gevent", beat_scheduler="redbeat.RedBeatScheduler")
app.task(name="typo", bessemer={"rates": "1/s"})(add.run)
app.conf.beat_cron_starting_deadline = 3600

class Locked(app.Task):
    def apply_async(self, *args, **options): ...

@signals.beat_init.connect
def add_entries(**_): ...

@signals.beat_init.connect
@signals.celeryd_init.connect
def start_tracing(**_): ...

app.task(name="locked", base=Locked)(add.run)
app.task(name="daily", rate_limit="1/day")(add.run)
entries = {
    "fast": {"schedule": 2},
    "rounded": {"relative": True},
    "lunar": {"schedule": Lunar()},
    "clock": {"schedule": crontab(nowfun=app.now)},
    "lazy": {"args": [BeatLazyFunc(time.time), 1]},
    "locked": {"task": "locked"},
    "short": {"args": [1]},
    "fixed": {"options": {"task_id": "a"}},
}
for name, entry in entries.items():
    app.conf.beat_schedule[name] = {"task": "shop.add", "schedule": 60, "args": [1, 2], **entry}
"""
SLOW_RESTART = """
@signals.worker_process_init.connect
def wait_for_the_test(**_):
    if os.path.exists("started"):
        pathlib.Path("restarting").touch()
        while not os.path.exists("gate"):
            time.sleep(0.01)
        time.sleep(0.5)  # As a slow import, it outlasts a worker that does not wait for it.
    pathlib.Path("started").touch()

@signals.worker_process_shutdown.connect
@signals.worker_shutdown.connect
def note(signal, **_):
    pathlib.Path(signal.name).touch()
"""
STARTUP = """
import billiard, sys

@signals.celeryd_after_setup.connect
def configure(instance, conf, **_):
    instance.app.amqp.queues.select_add("own")
    conf.task_time_limit = 60

@signals.worker_process_init.connect
def identify(**_):
    pathlib.Path(f"{sys.argv[0]}-{sys.argv[-1]}-{billiard.current_process().index}").touch()
"""
USER_OPTIONS = """
from click import Option

app.user_options["preload"].add(Option(["--profile"], default="small"))
app.user_options["worker"].add(Option(["--zone"], envvar="ZONE", required=True))

@signals.user_preload_options.connect
def configure(app, options, **_):
    app.conf.task_default_queue = options["profile"]

class Announce(bootsteps.Step):
    def __init__(self, worker, zone, **_):
        pathlib.Path(zone).touch()

app.steps["worker"].add(Announce)
"""
YEARLY = """
app.conf.timezone = "Asia/Tokyo"
app.conf.task_routes = {"*.record": {"queue": "mail"}}
app.conf.beat_schedule["leap"] = {
    "task": f"{__name__}.record",
    "schedule": crontab(30, 7, "mon", 29, 2),
    "args": ["leap"],
    "options": {"expires": 600, "headers": {"tenant": 7}},
}
app.conf.beat_schedule["leap"]["options"]["bessemer"] = {
    "unique": "u", "replace": True, "delay_max": 60, "cost": 2
}
"""
DAILY = """
@app.on_after_finalize.connect
def periodic(sender, **_):
    sender.add_periodic_task(86400, add.s(1, 2), name="daily")
"""


@pytest.mark.nightly("long-celery")
class CeleryWorker(WorkerTest):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PATH"] = f"{os.path.dirname(sys.executable)}:{self.environment['PATH']}"

    def write(self, more: str = "", module: str = "shop") -> None:
        (self.work / f"{module}.py").write_text(APP + more)

    def evaluate(self, expression: str, module: str = "shop") -> Any:
        source = f"import json; from {module} import *; print(json.dumps(({expression})))"
        return json.loads(self.execute(sys.executable, "-Bc", source, status=0).stdout)

    def celery(self, words: str, status: int = 0) -> str:
        done = self.execute(
            sys.executable, "-Bm", "celery", "-Ashop", *words.split(), status=status
        )
        return done.stdout + done.stderr

    def refusal(self, words: str) -> str:
        return self.bessemer("worker", *words.split(), token=self.worker_token, status=2).stderr

    def schedules(self) -> dict[str, Any]:
        listed = self.ok(self.call("GET", f"{self.v1}/schedules"))["schedules"]
        return {one["name"]: one for one in listed if one["state"] == "active"}

    def test_300_tasks_are_registered_with_their_settings(self) -> None:
        (self.work / "shop").mkdir()
        (self.work / "shop/__init__.py").touch()
        self.write(CONFIGURED, "shop/celery")
        worker = self.start("-A", "shop", "-l", "INFO", "-Ofair").ready()
        for name in "--optimization", "worker_prefetch_multiplier", "celery.alive", "rate_limit":
            self.assertRegex(worker.output(), f"warning: .*{name}")
        plain, limited = self.code("many.299"), self.code("shop.celery.limited")
        self.assertEqual((plain["timeout_ms"], plain["at_most_once"]), (86_400_000, True))
        self.assertEqual((limited["timeout_ms"], limited["concurrency_max"]), (90_000, 3))
        self.assertEqual(limited["limits"]["rate"], "3/2m")
        self.assertFalse(limited.get("at_most_once"))
        pids = self.evaluate("[pid.delay().get(120) for _ in range(3)]", "shop.celery")
        self.assertEqual([pids.index(pid) for pid in pids], [0, 0, 2])
        worker.prints("succeeded in")
        wait_until("the first process exits", 60, (self.work / "worker_process_shutdown").exists)
        limits = {"limit": "api", "keep_failures_ms": 30 * 86_400_000}
        self.assertEqual(self.code("shop.celery.shared")["limits"], limits)
        self.evaluate("[task.delay().get(120) for task in (shared, pid)]", "shop.celery")
        self.assertIn("backoff_until_ms", self.ok(self.call("GET", f"{self.v1}/limits/api")))
        self.assertFalse((self.work / "worker_shutdown").exists())
        self.assertEqual(worker.stop(), 0)
        self.assertTrue((self.work / "worker_shutdown").exists())

    def test_worker_shutdown_is_sent_after_a_stop_while_the_only_process_restarts(self) -> None:
        self.write(SLOW_RESTART)
        worker = self.start("-A", "shop", "--max-tasks-per-child=1").ready()
        self.assertEqual(self.ended(self.submit("shop.add", 1, 2))["state"], "complete")
        for name in "worker_process_shutdown", "restarting":
            wait_until(f"the file {name}", 60, (self.work / name).exists)
        worker.process.terminate()
        worker.prints("waiting for running tasks")
        (self.work / "gate").touch()
        self.assertEqual(worker.process.wait(60), 0)
        self.assertTrue((self.work / "worker_shutdown").exists())

    @pytest.mark.quick
    def test_everything_unsupported_is_named_and_nothing_is_registered(self) -> None:
        self.write(UNSUPPORTED)
        text = self.refusal("-A shop --beat")
        for name in "shop.Probe", "task_protocol", "gevent", "beat_scheduler", "'rates'", "1/day":
            self.assertIn(name, text)
        for name in "fast", "rounded", "lunar", "clock", "lazy", "locked", "short", "fixed":
            self.assertIn(f"beat_schedule['{name}']: ", text)
        self.assertIn("beat_cron_starting_deadline = 3600", text)
        self.assertEqual(("shop.add_entries" in text, "start_tracing" in text), (True, False))
        self.assertIn("Set task_time_limit", self.refusal("-A shop --time-limit 5"))
        self.assertIn("--celery", self.refusal("tasks -Q mail"))
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/codes"))["codes"], [])

    def test_the_applications_own_flags_have_their_defaults(self) -> None:
        self.write(USER_OPTIONS)
        self.assertIn("Missing option '--zone'", self.refusal("-A shop"))
        output = self.start("-A", "shop", ZONE="north").ready().output()
        self.assertRegex(output, r"pools? small")
        self.assertNotIn("warning", output)
        self.assertTrue((self.work / "north").exists())

    def test_celerys_log_file_is_not_taken_for_a_manifest(self) -> None:
        self.write()
        (self.work / "old.log").write_text("[2026-01-01 10:00:00: INFO/MainProcess] ready")
        for name in "worker.log", "old.log", "/dev/stdout":
            self.assertIn("Celery's --logfile (-f)", self.refusal(f"-A shop -f {name}"))
        self.assertIn("bessemer init", self.refusal("-A shop -f missing.toml"))

    def test_a_worker_refuses_the_broker_of_a_test_suite(self) -> None:
        self.write('app.conf.broker_url = "memory://"')
        self.assertIn("memory:// keeps tasks in the process", self.refusal("-A shop"))

    def test_a_wrong_application_is_explained(self) -> None:
        self.write('plain = Celery()\napp.conf.beat_schedule["a"] = dict(task="ad", schedule=60)')
        self.assertIn("bessemer.celery.install(app)", self.refusal("-A shop:plain"))
        self.assertIn("not a Celery application", self.refusal("-A shop:os"))
        self.assertIn("beat_schedule['a']: there is no function", self.refusal("-A shop -B"))
        (self.work / "shop.py").write_text(f"import celery; celery.VERSION = (5, 2, 7){APP}")
        self.assertIn("5.6", self.refusal("-A shop"))

    def test_startup_signals_identify_the_process_and_need_a_parent_to_change_queues(self) -> None:
        self.write(STARTUP)
        refused = self.start("-A", "shop", "-Psolo")
        self.assertNotEqual(refused.process.wait(120), 0)
        self.assertRegex(refused.output(), "changes task_time_limit .* Give -Q celery,own")
        self.start("-A", "shop", "--processes", "2").ready()
        names = sorted(path.name for path in self.work.glob("celery-worker-*"))
        self.assertEqual(names, ["celery-worker-0", "celery-worker-1"])

    def test_control_inspects_revokes_and_purges(self) -> None:
        self.write()
        worker = self.start("-A", "shop:app", "-n", "w1@%h").ready()
        node = f"w1@{os.uname().nodename}"
        self.assertIn("pong", self.celery(f"inspect ping -d {node}"))
        self.assertIn("1 node online", self.celery("status"))
        self.assertIn("Send SIGTERM", self.celery("control shutdown", status=69))
        held, queues = self.evaluate("hold.delay().id, app.control.inspect().active_queues()")
        self.assertEqual(queues, {node: [{"name": "celery"}]})
        worker.prints("holding")
        active, names, absent, _, purged = self.evaluate(
            "app.control.inspect().active(), app.control.inspect().registered(),"
            "app.control.inspect(['w2@a']).ping(), add.delay(1, 2).id, app.control.purge()"
        )
        self.assertEqual([(one["id"], one["name"]) for one in active[node]], [(held, "shop.hold")])
        self.assertEqual(names, {node: ["shop.add", "shop.hold", "shop.record"]})
        self.assertEqual((absent, purged), (None, 1))
        self.celery(f"control terminate TERM {held}")
        last = self.submit("shop.hold")
        worker.prints(" cancelled in ").prints("holding", 2).process.terminate()
        self.assertEqual(worker.prints("waiting for running tasks").stop(), 0)
        self.assertIn(f"{last} interrupted: it runs at most once", worker.output())
        self.assertEqual(self.ended(last)["state"], "error")
        self.celery("status", status=69)

    def test_beat_follows_the_entries_of_each_application(self) -> None:
        self.write(YEARLY + DAILY)
        self.write(YEARLY, "blog")
        workers = [self.start("-A", name, "--beat") for name in ("shop", "shop", "blog")]
        for worker in workers:
            worker.ready()
            self.assertNotIn("warning", worker.output())
        first = self.schedules()
        self.assertEqual(sorted(first), ["beat.blog.leap", "beat.shop.daily", "beat.shop.leap"])
        leap, daily = first["beat.shop.leap"], first["beat.shop.daily"]
        self.assertEqual(
            leap["next_at_ms"], datetime(2044, 2, 28, 22, 30, 0, 0, UTC).timestamp() * 1000
        )
        options = {"unique": "u", "replace": True, "delay_max_ms": 60_000, "cost": 2}
        self.assertLessEqual(options.items(), leap["task"].items())
        self.assertGreater(daily["next_at_ms"] - daily["created_at_ms"], 80_000_000)
        self.assertEqual(self.evaluate("add.starmap([(1, 2)]).delay().get(120)", "blog"), [3])

        self.write(YEARLY)
        self.start("-A", "shop", "-Q", "other").ready()
        self.assertEqual(self.schedules(), first)
        self.start("-A", "shop", "--beat").ready()
        del first["beat.shop.daily"]
        self.assertEqual(self.schedules(), first)
        self.bessemer("schedule", "run", "beat.shop.leap")
        # The duplicate of a scheduled run gets that run's result.
        duplicate = self.evaluate('record.apply_async(["again"], bessemer={"unique": "u"}).id')
        mail = self.start("-A", "shop", "-Q", "mail").ready()
        mail.prints("recorded leap mail").prints("'tenant': 7")
        self.assertIsNone(self.evaluate(f"app.AsyncResult({duplicate!r}).get(120)"))

    def test_applications_with_the_same_tasks_start_at_once(self) -> None:
        library = "for number in range(100): app.task(name=f'library.{number}')(add.run)"
        names = "shop", "blog", "wiki"
        for name in names:
            self.write(library, name)
        workers = [self.start("-A", name, "--app", name, "-Q", name) for name in names]

        def has_started(worker: Worker) -> bool:
            return worker.process.poll() is not None or " is ready: " in worker.output()

        wait_until("the workers start", 120, lambda: all(map(has_started, workers)))
        for worker in workers:
            self.assertIsNone(worker.process.poll(), worker.output())
            self.assertNotIn("warning", worker.output())
        sums = "[app.send_task('library.7', (1, 2), queue=name).get(120) for name in {}]"
        self.assertEqual(self.evaluate(sums.format(names)), [3, 3, 3])

    @pytest.mark.nightly("long-python")
    def test_an_application_waits_for_a_slow_registration(self) -> None:
        library = "for number in range(900): app.task(name=f'library.{number}')(add.run)"
        for name in "shop", "blog":
            self.write(library, name)
        first = self.start("-A", "shop", "--app", "shop").prints("create code library")
        second = self.start("-A", "blog", "--app", "blog", "-Q", "blog")
        # The first keeps making progress for longer than the 10 seconds that one claim may take.
        for _ in range(130):
            first.process.send_signal(signal.SIGSTOP)
            time.sleep(0.1)
            first.process.send_signal(signal.SIGCONT)
            time.sleep(0.01)
        self.assertNotIn("warning", second.ready().output())

    def test_a_worker_serves_17_queues(self) -> None:
        self.write("app.conf.task_queues = {f'queue{number}': {} for number in range(17)}")
        self.start("-A", "shop").ready()
        sums = "[add.apply_async((1, 2), queue=name).get(120) for name in app.conf.task_queues]"
        self.assertEqual(self.evaluate(sums), [3] * 17)

    def test_celery_beat_runs_unchanged(self) -> None:
        self.write("app.add_periodic_task(0.2, record.s('tick'))")
        worker = self.start("-A", "shop").ready()
        command = ["env", "-C", self.work, sys.executable, "-m", "celery", "-A", "shop", "beat"]
        beat = spawn(*command, log=self.work / "beat.log", env=self.environment)
        self.addCleanup(beat.wait)
        self.addCleanup(beat.kill)
        worker.prints("recorded tick celery", 2)

    @pytest.mark.quick
    def test_a_crontab_runs_when_celery_would_run_it(self) -> None:
        choices = [
            ["0", "*/25", "50-10/7", [5, 6, 7]],
            ["*/7", "22-0", "9"],
            ["*", "*", "sun", "fri-mon", "*/2"],
            ["*", "*", "1-7", "*/10", "31", "1-31"],
            ["*", "*", "*/3", "11-2"],
        ]
        generator = random.Random(1)
        for zone in ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata"] * 15:
            app = Celery(set_as_current=False)
            app.conf.timezone = zone
            when = crontab(*map(generator.choice, choices), app=app)
            table = _beat.timetable(app, {"schedule": when})
            now = datetime(2090, generator.choice([3, 10]), 9, 0, 0, 30, tzinfo=UTC)
            body = {key: table[key] for key in ("cron", "time_zone")}
            body |= {"count": 30, "start_at_ms": int(now.timestamp() * 1000)}
            runs = self.ok(self.call("POST", f"{self.v1}/schedules/preview", body))["runs"]
            self.assertEqual(len(runs), 30)
            for run in runs:
                when.nowfun = functools.partial(now.astimezone, app.timezone)
                now += when.remaining_estimate(when.now())
                self.assertEqual(datetime.fromtimestamp(run["at_ms"] / 1000, UTC), now, table)
