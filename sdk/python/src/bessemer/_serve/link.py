"""Connects a serving process to its worker, and undoes its changes to the process afterwards."""

from __future__ import annotations

import contextlib
import json
import os
import socket
from pathlib import Path
from typing import Any

from .._config import Config, setting
from .._errors import ConfigurationError, Error, Unavailable
from .._runtime.connection import VERSION, Connection, Disconnected, Refused
from .._runtime.patches import confine_context, make_sleep_interruptible
from .._runtime.pool import Pool
from .._runtime.session import Session
from .._runtime.signals import SigtermShield, print_stacks_at_timeout
from .._runtime.threads import is_main_thread
from .announce import Announced

CONNECT_SECONDS_MAX = 10
MANIFEST = "bessemer.app.toml"
NO_WORKER = (
    "This process was not started by a worker. Start it with `bessemer worker -- COMMAND`, as in "
    "`bessemer worker -- python main.py`, or set BESSEMER_ATTACH to the address of "
    "`bessemer dev --attach`."
)


class Link(Session):
    """A session that `serve` has opened. Unwinding `undo` closes it."""

    def __init__(self, functions: Announced, undo: contextlib.ExitStack) -> None:
        address, attach = find_worker()
        self.is_attached = attach is not None
        confine_context(undo)
        functions.run_start_hooks()
        super().__init__(connect(address, self.is_attached), functions, undo)
        self.pid = os.getpid()
        undo.callback(self.disconnect)
        undo.callback(functions.export, {})
        self.shield: SigtermShield | None = None
        # No supervisor signals an attached process, and only the main thread can set handlers.
        if not self.is_attached and is_main_thread():
            self.shield = SigtermShield(undo)
            print_stacks_at_timeout(undo, functions.print_awaited)
        if attach:
            self.connection.send("attach", VERSION, attach)

    def greet(self, hello: dict[str, Any]) -> None:
        super().greet(hello)
        if self.shield:
            self.shield.notice_own_sigterm(self.undo, self.connection)

    def open_pool(self) -> Pool:
        self.pool = Pool(self.connection, self.functions, self.undo, self.is_attached)
        make_sleep_interruptible(self.undo)
        return self.pool

    def run_to_end(self) -> None:
        """Returns at `retire`. However it ends, it stops the tasks that are still running."""
        try:
            self.run()
        except Disconnected as error:
            raise public_error(error) from None
        finally:
            if self.pool and os.getpid() == self.pid:
                self.pool.close()

    def disconnect(self) -> None:
        if os.getpid() == self.pid:  # A child that a task has forked shares the connection.
            self.connection.close()


def find_worker() -> tuple[tuple[str, int], bytes | None]:
    """Its address, and the body of the frame `attach` unless it has started this process."""
    if setting("WORKER_ADDRESS"):
        return parse_address("WORKER_ADDRESS"), None
    return parse_address("ATTACH"), attach_body()


def parse_address(variable: str) -> tuple[str, int]:
    if not (address := setting(variable)):
        raise ConfigurationError(NO_WORKER)
    host, _, port = address.rpartition(":")
    if not (host and "/" not in host and port.isdecimal() and 0 < int(port) < 1 << 16):
        raise ConfigurationError(f"BESSEMER_{variable} is {address!r}. Set it to HOST:PORT.")
    return host.strip("[]"), int(port)


def attach_body() -> bytes:
    fields = {"token": setting("TOKEN") or Config(None, None, None, None).token}
    try:
        fields["manifest"] = Path(MANIFEST).read_text("utf-8-sig")
    except FileNotFoundError:
        pass
    except (OSError, ValueError) as error:
        raise ConfigurationError(f"Cannot read {MANIFEST}: {error}") from None
    return json.dumps(fields).encode()


def connect(address: tuple[str, int], is_attached: bool) -> Connection:
    try:
        connected = socket.create_connection(address, CONNECT_SECONDS_MAX)
    except (OSError, UnicodeError) as error:
        remedy = "Start `bessemer dev --attach`, and check BESSEMER_ATTACH."
        if not is_attached:
            remedy = "Only one process of each copy of the command can serve, and only once."
        place = f"{address[0]}:{address[1]}"
        raise Unavailable(f"Cannot connect to the worker at {place}: {error}. {remedy}") from None
    connected.settimeout(None)
    return Connection(connected)


def public_error(error: Disconnected) -> Error:
    if isinstance(error, Refused):
        return ConfigurationError(str(error))
    return Unavailable(f"{error} Tasks that were running here will run again.")
