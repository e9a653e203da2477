"""Calls Python handlers for the events of the Lambda Runtime API. Needs Python 3.7 or later.

Each event names its handler, so the functions of one package can share this process.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import logging
import os
import socket
import sys
import time
import traceback
import warnings
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any

# The log has the whole text.
MESSAGE_LENGTH_MAX = 40_000
NEXT = b"GET /2018-06-01/runtime/invocation/next HTTP/1.1\r\n\r\n"


class RuntimeApi:
    """One connection. `http.client` would cost more CPU time than a short handler does."""

    def __init__(self) -> None:
        host, port = os.environ["AWS_LAMBDA_RUNTIME_API"].split(":")
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def next(self, post: bytes) -> tuple[dict[str, str], bytes]:
        """Sends `post`, if there is one, in the same write as the request for the next event."""
        self.socket.sendall(post + NEXT)
        if post:
            self.receive()
        status, headers, body = self.receive()
        if status != "HTTP/1.1 200 OK":
            sys.exit(f"The Runtime API refused the request: {status}")
        return headers, body

    def receive(self) -> tuple[str, dict[str, str], bytes]:
        lines = list(iter(lambda: self.reader.readline().decode().rstrip(), ""))
        if not lines:
            sys.exit("The Runtime API closed the connection")
        headers = dict(line.split(": ", 1) for line in lines[1:])
        return lines[0], headers, self.reader.read(int(headers["Content-Length"]))


def post_request(path: str, body: bytes) -> bytes:
    head = f"POST /2018-06-01/runtime/{path} HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n"
    return head.encode() + body


class Context:
    """The context object of Lambda, and `task_id`, `attempt` and `token`."""

    def __init__(self, headers: dict[str, str]) -> None:
        custom = json.loads(headers["Lambda-Runtime-Client-Context"])["custom"]
        self.aws_request_id = headers["Lambda-Runtime-Aws-Request-Id"]
        self.invoked_function_arn = headers["Lambda-Runtime-Invoked-Function-Arn"]
        self.function_name = custom["AWS_LAMBDA_FUNCTION_NAME"]
        self.function_version = custom["AWS_LAMBDA_FUNCTION_VERSION"]
        self.memory_limit_in_mb = os.environ.get("AWS_LAMBDA_FUNCTION_MEMORY_SIZE")
        self.log_group_name = os.environ.get("AWS_LAMBDA_LOG_GROUP_NAME")
        self.log_stream_name = os.environ.get("AWS_LAMBDA_LOG_STREAM_NAME")
        self.identity = SimpleNamespace(cognito_identity_id=None, cognito_identity_pool_id=None)
        self.client_context = SimpleNamespace(custom=custom, env=None, client=None)
        self.tenant_id = None
        self.task_id = custom["TASK_ID"]
        self.attempt = int(custom["TASK_ATTEMPT"])
        self.token = custom.get("BESSEMER_TOKEN")
        self._deadline_ms = int(headers["Lambda-Runtime-Deadline-Ms"])

    def get_remaining_time_in_millis(self) -> int:
        return max(0, self._deadline_ms - int(time.time() * 1000))

    def log(self, message: object) -> None:
        sys.stdout.write(str(message))


class Handlers:
    def __init__(self) -> None:
        self.loaded: dict[str, Callable[[Any, Context], Any]] = {}
        self.variables: dict[str, str] = {}
        self.loop: Any = None
        self.module = ""
        self.loops: dict[str, Any] = {}

    def load(self, name: str) -> Callable[[Any, Context], Any]:
        module, _, attribute = name.rpartition(".")
        if module != self.module and "asyncio" in sys.modules:
            # Each module of a shared instance may have set its own loop.
            self.loops[self.module] = self.event_loop()
            sys.modules["asyncio"].set_event_loop(self.loops.get(module, self.loop))
        self.module = module
        if name not in self.loaded:
            found = importlib.import_module(module.replace("/", "."))
            if not hasattr(found, attribute):
                # Its path shows when a module of the standard library has the same name.
                raise AttributeError(f"{found!r} has no function {attribute}")
            function = getattr(found, attribute)
            if not callable(function):
                raise TypeError(f"the handler {name} is not a function")
            self.loaded[name] = function
        return self.loaded[name]

    def export(self, custom: dict[str, str]) -> None:
        """Leaves out the token, so that a thread of an earlier task cannot pick it up."""
        variables = {name: value for name, value in custom.items() if name != "BESSEMER_TOKEN"}
        for name in self.variables.keys() - variables.keys():
            os.environ.pop(name, None)
        os.environ.update(variables.items() - self.variables.items())
        self.variables = variables

    def invoke(self, headers: dict[str, str], body: bytes) -> bytes:
        context = Context(headers)
        self.export(context.client_context.custom)
        event = json.loads(body) if headers["Content-Type"] == "application/json" else body
        function = self.load(self.variables["_HANDLER"])
        if "asyncio" in sys.modules:
            self.event_loop()
        result = function(event, context)
        if isinstance(result, Awaitable):
            result = self.event_loop().run_until_complete(result)
        if isinstance(result, bytes):
            return result
        text = json.dumps(result, default=encode_decimal, ensure_ascii=False, allow_nan=False)
        return text.encode(errors="backslashreplace")

    def event_loop(self) -> Any:
        """One loop for all events, so that connection pools stay usable."""
        asyncio = importlib.import_module("asyncio")
        # A module may have set its own loop, and `asyncio.run` leaves none.
        with contextlib.suppress(RuntimeError):
            current = asyncio.get_event_loop()
            self.loop = self.loop if current.is_closed() else current
        if self.loop is None or self.loop.is_closed():
            self.loop = asyncio.new_event_loop()
        asyncio.set_event_loop(self.loop)
        return self.loop


def encode_decimal(value: Any) -> float:
    if isinstance(value, importlib.import_module("decimal").Decimal):
        return float(value)
    raise TypeError(f"the result has a {type(value).__name__}, which is not JSON serializable")


def report(error: BaseException) -> bytes:
    """Prints the traceback without the loader's frames, and returns the error as JSON."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals is globals():
        frames = frames.tb_next
    sys.stderr.write("".join(traceback.format_exception(type(error), error, frames)))
    message = str(error)[:MESSAGE_LENGTH_MAX].encode(errors="backslashreplace").decode()
    fields = {"errorType": type(error).__name__, "errorMessage": message}
    return json.dumps({**fields, "bessemerRetry": retry_hint(error)}).encode()


def retry_hint(error: Any) -> bool | str | None:
    """`error.bessemer_retry`: False, seconds, or a timedelta."""
    try:
        hint = error.bessemer_retry
        if hint is None or isinstance(hint, bool):
            return hint
        return str(hint.total_seconds() if hasattr(hint, "total_seconds") else hint)[:64]
    except Exception:
        # A custom `__getattr__` may raise anything.
        return None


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


def main() -> None:
    if sys.path[0] == os.path.dirname(os.path.realpath(__file__)):
        del sys.path[0]
    sys.path[:0] = dict.fromkeys([os.getcwd(), os.environ["LAMBDA_TASK_ROOT"]])
    configure_logging()
    warnings.filterwarnings("ignore", "There is no current event loop", module="__main__")
    api, handlers = RuntimeApi(), Handlers()
    try:
        handlers.load(os.environ["_HANDLER"])
    except Exception as error:
        api.socket.sendall(post_request("init/error", report(error)))
        api.receive()
        sys.exit(1)
    post = b""
    while True:
        headers, body = api.next(post)
        try:
            outcome, body = "response", handlers.invoke(headers, body)
        except (SystemExit, KeyboardInterrupt):
            raise
        except BaseException as error:
            outcome, body = "error", report(error)
        sys.stdout.flush()
        sys.stderr.flush()
        request_id = headers["Lambda-Runtime-Aws-Request-Id"]
        post = post_request(f"invocation/{request_id}/{outcome}", body)


if __name__ == "__main__":
    main()
