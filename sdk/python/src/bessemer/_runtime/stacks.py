"""Stack traces of running tasks, and the places at which a task may be interrupted."""

from __future__ import annotations

import traceback
from types import FrameType, TracebackType
from typing import Any

OWN_PREFIX = __name__.rpartition(".")[0] + "."
# An exception at an arbitrary point in these modules, or in this package, could leave a lock held
# that all tasks need.
UNINTERRUPTIBLE = ("logging", "threading", "importlib._bootstrap")
# The packages through which the SDK calls a function.
CALLERS = ("bessemer", "asyncio", "concurrent", "contextlib", "threading")


def is_own(frame: FrameType) -> bool:
    """Whether the frame belongs to this package. Tracebacks omit such frames."""
    return str(frame.f_globals.get("__name__")).startswith(OWN_PREFIX)


def format_error(error: BaseException) -> str:
    """The traceback from the user's function on, or from the SDK if it failed before the call."""
    first = error.__traceback__
    while first and is_own(first.tb_frame):
        first = first.tb_next
    frames: TracebackType | None = first
    while frames and (is_own(frames.tb_frame) or package_of(frames.tb_frame) in CALLERS):
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames or first))


def package_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def is_interruptible(frame: FrameType) -> bool:
    is_protected = is_own(frame) or frame.f_globals.get("__name__") in UNINTERRUPTIBLE
    return not is_protected or frame.f_code.co_name == "wait"


def is_safe_point(frame: FrameType) -> bool:
    """Whether the SDK is waiting for a socket here, which is as safe to interrupt as a sleep."""
    return (frame.f_globals.get("__name__"), frame.f_code.co_name) == ("bessemer._io", "poll")


def thread_stack(top: FrameType) -> bytes:
    frames = [one for one in traceback.walk_stack(top) if not is_own(one[0])]
    return format_stack("Thread", frames[::-1])


def coroutine_stack(awaited: Any) -> bytes:
    """A suspended coroutine is in no thread's stack."""
    frames = []
    frame = getattr(awaited, "cr_frame", None)
    while frame:
        frames.append((frame, frame.f_lineno))
        awaited = awaited.cr_await
        frame = getattr(awaited, "cr_frame", None)
    return format_stack("Coroutine", frames)


def format_stack(title: str, frames: list[tuple[FrameType, int]]) -> bytes:
    known = (one for one in frames if one[1] is not None)
    stack = "".join(traceback.StackSummary.extract(known).format())
    return printable(stack and f"{title} (most recent call last):\n{stack}").encode()


def printable(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()
