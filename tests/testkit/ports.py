"""Loopback ports that no other test process takes, even while their node is down.

A process reserves a block of ports by binding an abstract Unix socket that is named after it. The
kernel scopes these names to a network namespace, like ports, and frees them when the process exits.
"""

import collections
import contextlib
import random
import socket

from testkit.wait import Failed

BLOCK = 10
# Below the ports that `bessemer dev` chooses for itself, and below the ephemeral ports.
BASES = range(10_000, 19_900, BLOCK)
# Beyond this many, a process gives up its oldest reservation.
RESERVATIONS_MAX = 50
_reservations: collections.deque[contextlib.ExitStack] = collections.deque()


def free_ports(count: int, first: int | None = None) -> int:
    """Reserves `count` consecutive ports and returns the lowest: `first`, if it is available."""
    bases = random.SystemRandom().sample(BASES, len(BASES))
    for base in bases if first is None else [first, *bases]:
        with contextlib.suppress(OSError), contextlib.ExitStack() as held:
            for block in range(base, base + count, BLOCK):
                held.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0bessemer-ports-{block}")
            if all(map(port_is_free, range(base, base + count))):
                _reservations.append(held.pop_all())
                if len(_reservations) > RESERVATIONS_MAX:
                    _reservations.popleft().close()
                return base
    raise Failed("no free ports on 127.0.0.1")


def port_is_free(port):
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
