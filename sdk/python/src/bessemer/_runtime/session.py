"""Answers the frames of a worker or a runner, from `hello` until `retire`.

A task that is alone runs on the session's thread. While tasks share the process, that thread only
reads frames, and the tasks run in a pool.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from typing import TYPE_CHECKING, Any

from .connection import FEATURES, VERSION, Connection, Refused
from .context import OWN_LOG
from .functions import Functions, parse_json
from .outcomes import flush_output, report
from .patches import attribute_output
from .pool import Pool

if TYPE_CHECKING:
    from .connection import Frame

STOP_REASONS = {"timeout": "The task timed out", "cancel": "The task was cancelled"}


class Session:
    def __init__(
        self, connection: Connection, functions: Functions, undo: contextlib.ExitStack
    ) -> None:
        self.connection, self.functions, self.undo = connection, functions, undo
        # Created on first use, because its patches and imports would slow down every cold start.
        self.pool: Pool | None = None
        self.has_separated = False
        # The working directories to return to, best first.
        self.directories = [os.getcwd()]

    def greet(self, hello: dict[str, Any]) -> None:
        vars(sys)["_bessemer_is_serving"] = True  # This ends the import, for `Schedule.set`.
        restore_directory(self.directories)
        self.directories.insert(0, os.getcwd())  # A module may have chosen another one.
        flush_output()  # Otherwise the first task's log would start with the start's output.
        self.connection.send("hello", VERSION, json.dumps({**hello, "features": FEATURES}).encode())

    def run(self) -> None:
        """Returns at `retire`, or raises Disconnected."""
        while True:
            kind, request_id, meta, body = self.receive()
            if kind == "retire":
                return self.pool.pause() if self.pool else None
            if not (self.pool and self.pool.running):
                restore_directory(self.directories)
            fields = parse_json(meta.decode())[0]
            start = self.start_separated if "leftovers" in fields else self.start
            start(request_id, fields, body)

    def receive(self) -> Frame:
        """Returns the next `event` or `retire`, and handles the frames that come before it."""
        while True:
            frame = kind, request_id, meta, body = self.connection.receive()
            if kind in ("event", "retire"):
                return frame
            task = self.pool.running.get(request_id) if self.pool else None
            if task and kind in STOP_REASONS:
                task.interrupt(STOP_REASONS[kind])
            elif kind == "ping" and self.pool:
                self.pool.answer_ping(parse_json(meta.decode())[0])
            elif kind == "ping":
                self.connection.send("pong", "-")
            elif kind == "note":
                print(body.decode(errors="replace").rstrip("\n"), file=sys.stderr, flush=True)
            elif kind == "refused":
                raise Refused(f"The worker refused this process: {body.decode(errors='replace')}")

    def start_separated(self, request_id: str, meta: dict[str, Any], body: bytes) -> None:
        """Sends the task's output in frames, so that the worker can tell it from earlier tasks'."""
        pid = os.getpid()

        def log(data: bytes) -> bool:
            if os.getpid() != pid:
                return False  # A fork must not write to the connection.
            # A soft timeout would otherwise raise its error in the middle of a frame.
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
            try:
                signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM])
                self.connection.send_log(request_id, data)
            finally:
                signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            return True

        if not (self.has_separated or self.pool):
            self.has_separated = True
            attribute_output(self.undo, is_attached=False)
        previous = OWN_LOG.set(log)
        try:
            self.start(request_id, meta, body)
        finally:
            OWN_LOG.reset(previous)

    def start(self, request_id: str, meta: dict[str, Any], body: bytes) -> None:
        try:
            if meta["concurrency"] > 1:
                self.pool = self.pool or Pool(self.connection, self.functions, self.undo)
                return self.pool.start(request_id, meta, body)
            if self.pool:
                self.pool.pause()
            outcome, body = "response", self.functions.invoke(request_id, meta, body)
        except (SystemExit, KeyboardInterrupt):
            raise
        except BaseException as error:
            outcome, body = "error", report(error)
        flush_output()
        self.connection.send(outcome, request_id, body)


def restore_directory(originals: list[str]) -> None:
    """Leaves a working directory that an earlier task has deleted."""
    try:
        os.getcwd()
    except FileNotFoundError:
        os.chdir(next(filter(os.path.isdir, originals), "/"))
