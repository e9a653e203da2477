"""The built-in loader, which runs deployed handlers and the modules of `bessemer worker`.

Each event names its handler, so the functions of one package can share this process.
"""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import socket
import sys
import warnings
from collections.abc import Callable
from typing import Any

from .connection import Connection, Disconnected
from .context import CURRENT
from .functions import Functions
from .handlers import Handlers
from .outcomes import report
from .patches import confine_context, make_sleep_interruptible
from .session import Session
from .signals import SigtermShield, print_stacks_at_timeout


def configure_logging() -> None:
    """The root logger has a handler, as on Lambda. Unlike there, `basicConfig` replaces it."""
    basic_config = logging.basicConfig
    basic_config()
    default = logging.root.handlers[0]
    default.name = "bessemer.default"  # Shows the SDK that logging is not configured.

    def replace_default(**options: Any) -> None:
        logging.root.removeHandler(default)
        basic_config(**options)

    vars(logging)["basicConfig"] = replace_default


def prints(handler: logging.Handler, record: logging.LogRecord) -> bool:
    """Whether the handler writes the record to the task's log. Rich's handler has a console."""
    stream = getattr(handler, "stream", None) or getattr(vars(handler).get("console"), "file", None)
    is_standard = stream in (sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__)
    return is_standard and record.levelno >= handler.level and bool(handler.filter(record))


def log_once(handlers: Handlers) -> None:
    """Makes the default handler skip what the application prints itself, except as on Lambda."""
    # A preloaded application may already have replaced it.
    default = next((one for one in logging.root.handlers if one.name == "bessemer.default"), None)

    def is_unprinted(record: logging.LogRecord) -> bool:
        # `getLogger` would create a logger for the name of a record from another process.
        logger = logging.root.manager.loggerDict.get(record.name)
        logger = logger if isinstance(logger, logging.Logger) else logging.root
        while logger and handlers.has_task_functions:
            if any(one is not default and prints(one, record) for one in logger.handlers):
                return False
            logger = logger.parent
        return True

    if default:
        default.addFilter(is_unprinted)


def log_request_ids(handlers: Handlers) -> None:
    """Provides `aws_request_id` to the root handler, as on Lambda, and to any format that has it.

    With a record factory, `extra={"aws_request_id": ...}` would raise a KeyError.
    """
    format_message = logging.Formatter.formatMessage

    def add_id(record: logging.LogRecord) -> bool:
        task = CURRENT.get()
        vars(record).setdefault("aws_request_id", task.id if task else handlers.request_id)
        return True

    def format_with_id(self: logging.Formatter, record: logging.LogRecord) -> str:
        if "aws_request_id" in str(self._style._fmt):
            add_id(record)
        return format_message(self, record)

    for handler in logging.root.handlers[:1]:
        handler.addFilter(add_id)
    formatter: Any = logging.Formatter
    formatter.formatMessage = format_with_id


def main(
    is_forked: bool = False,
    around_start: Callable[[], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
) -> None:
    """A fork of a preloaded application has its logging and patches, and has SIGTERM blocked."""
    worker_modules = os.environ.pop("_BESSEMER_MODULES", "").splitlines()
    vars(sys)["_bessemer_modules"] = worker_modules  # `bessemer.django.setup` reads them.
    root = os.environ.get("LAMBDA_TASK_ROOT", os.getcwd())
    if not is_forked:
        sys.path[:] = dict.fromkeys([os.getcwd(), root, *sys.path])
        configure_logging()
    no_loop = "There is no current event loop"
    warnings.filterwarnings("ignore", no_loop, module=Functions.__module__)
    undo = contextlib.ExitStack()  # The loader owns its process, so it never unwinds this stack.
    shield = SigtermShield(undo)
    if is_forked:
        shield.mask(signal.SIG_UNBLOCK)
    # The connection precedes the imports, because a module may replace the sockets with gevent's.
    variable = "BESSEMER_WORKER_ADDRESS" if worker_modules else "AWS_LAMBDA_RUNTIME_API"
    host, port = os.environ[variable].split(":")
    connection = Connection(socket.create_connection((host, int(port))))
    handlers = Handlers(worker_modules)
    log_request_ids(handlers)
    log_once(handlers)
    confine_context(undo)
    print_stacks_at_timeout(undo, handlers.print_awaited)
    if not is_forked and (worker_modules or "AWS_LAMBDA_MAX_CONCURRENCY" in os.environ):
        make_sleep_interruptible(undo)
    session = Session(connection, handlers, undo)
    try:
        with around_start():
            handlers.start()
    except Exception as error:
        connection.send("error", "-", report(error))
        # The other side closes the connection. An earlier exit could overtake the report.
        with contextlib.suppress(Disconnected):
            connection.receive()
        sys.exit(1)
    # The other side already knows the functions, from the package or from `bessemer.describe`.
    session.greet({})
    shield.notice_own_sigterm(undo, connection)
    try:
        session.run()
    except Disconnected as error:
        sys.exit(str(error))
    shield.deliver_deferred()
