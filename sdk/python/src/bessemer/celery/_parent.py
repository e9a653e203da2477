"""Celery's main process for a preloaded application: its signals, its bootsteps and its forks.

The order follows `celery.apps.worker.Worker` and `celery.concurrency.prefork`.
"""

from __future__ import annotations

import atexit
import importlib
import multiprocessing
import os
from collections.abc import Mapping
from typing import Any

from billiard.process import current_process
from celery import bootsteps, signals

from .. import _preload
from .._preload.parent import Lifecycle
from . import _checks, _internals
from ._process import Worker


def is_wanted(app: Any, flags: dict[str, Any]) -> bool:
    """Bootsteps select a parent with any pool, because they need one."""
    if not _preload.offered:
        return False
    is_forking = _checks.pool(app, flags) in _checks.FORKING_POOLS
    return _preload.is_selected or is_forking or bool(app.steps["worker"] or app.steps["consumer"])


class ParentWorker(Worker, Lifecycle):
    """The sender of signals, and the `parent` of bootsteps."""

    # As in Celery, a thread must not delay `worker_process_shutdown`, whose receiver may stop it.
    joins_threads = False
    # Celery's bootstep Timer reads these, and sets `timer`.
    use_eventloop = False
    timer_cls = "celery.utils.timer2:Timer"
    timer: Any = None

    def __init__(self, app: Any, options: Mapping[str, Any], is_prefork: bool) -> None:
        super().__init__(app, options)
        if is_prefork:
            # Django's fixup then closes connection pools, which threads would still be using.
            self.pool_cls = "prefork"
        self.timer_precision = app.conf.worker_timer_precision
        self.steps: list[Any] = []
        self.blueprint: Any = None
        self.consumer_steps: list[Any] = []
        self.forks = 0

    def initialize(self) -> None:
        """It precedes the registration, so that receivers can change queues and limits."""
        app, hostname = self.app, self.hostname
        _internals.prepare_worker(app, hostname)
        signals.celeryd_init.send(hostname, instance=self, conf=app.conf, options=self.options)
        signals.worker_init.send(self)
        self.set_up_logging()
        # `describe` reports refused steps, together with the application's other problems.
        is_refused = any(_checks.refused_steps(app, has_parent=True))
        steps = [] if is_refused else app.steps["worker"]
        self.blueprint = bootsteps.Blueprint(
            [*steps, _checks.TIMER_STEP], name="Worker", on_close=app.loader.shutdown_worker
        )
        self.blueprint.apply(self, **self.options)
        if not is_refused:
            # These are appended to `self.steps`, so they start last and stop first, as in Celery.
            first = len(self.steps)
            bootsteps.Blueprint(app.steps["consumer"], name="Consumer").apply(self, **self.options)
            self.consumer_steps = self.steps[first:]
        signals.celeryd_after_setup.send(hostname, instance=self, conf=app.conf)

    def start(self) -> None:
        # Otherwise each process would import it for its first task.
        importlib.import_module("celery.worker.request")
        _internals.announce_forks(self.app)
        self.blueprint.start(self)

    def connect(self) -> Any:
        """Celery's bootstep Connection calls this, and sets `connection`."""
        return self.app.connection_for_read()

    def ready(self) -> None:
        signals.worker_ready.send(self)

    def stopping(self, signal_name: str) -> None:
        exitcode = int(signal_name == "SIGINT")
        signals.worker_shutting_down.send(
            self.hostname, sig=signal_name, how="Warm", exitcode=exitcode
        )

    def stop(self) -> None:
        self.blueprint.stop(self)
        self.timer.stop()
        for step in reversed(self.consumer_steps):
            if hasattr(step, "shutdown"):
                step.shutdown(self)
        signals.worker_shutdown.send(self)

    def before_fork(self) -> None:
        self.forks += 1
        signals.worker_before_create_process.send(self)

    def start_process(self) -> None:
        for process in current_process(), multiprocessing.current_process():
            process.name = f"ForkPoolWorker-{self.forks}"
        current_process().index = self.claim_index()
        _internals.forbid_waiting()
        self.app.loader.init_worker_process()
        self.app.set_current()
        self.app.set_default()
        signals.worker_process_init.send(self.hostname)
        atexit.register(self.stop_process, os.getpid())

    def stop_process(self, pid: int) -> None:
        if os.getpid() == pid:  # A task may have forked.
            signals.worker_process_shutdown.send(self.hostname, pid=pid, exitcode=0)
