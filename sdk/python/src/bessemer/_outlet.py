"""An attempt's way to its job's stream. The writer is imported and created by the first `emit`."""

from __future__ import annotations

import math
import os
import time
from typing import TYPE_CHECKING

from ._io import Io

if TYPE_CHECKING:
    from ._stream_writer import Writer

# The worker waits 2 seconds for the answer to `timeout` or `cancel`.
INTERRUPTED_SECONDS_MAX = 0.5


class Outlet:
    """The messages of one queue trigger share it, because the cluster counts items per attempt."""

    writer: Writer | None = None
    is_closed = False

    def __init__(self) -> None:
        self.pid = os.getpid()

    def __getstate__(self) -> dict[str, int]:
        """A copy cannot write, because its offsets would repeat those of the original."""
        return {"pid": 0}

    async def flush(self, io: Io, until: float = math.inf) -> None:
        """Waits until the items so far are stored or have become a gap."""
        if self.writer and self.pid == os.getpid():
            await self.writer.flush(io, until)

    async def close(self, io: Io, error: BaseException | None) -> None:
        """Stores the last items. Call it before the attempt's result or its `error` leaves."""
        self.is_closed = True
        if error is None or isinstance(error, (Exception, SystemExit)):
            await self.flush(io)
        elif not isinstance(error, GeneratorExit):
            await self.flush(io, time.monotonic() + INTERRUPTED_SECONDS_MAX)


# For a script, which has the attempt's process to itself.
PROCESS_OUTLET = Outlet()
