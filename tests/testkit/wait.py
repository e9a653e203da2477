"""Bounded waits, and the errors that they raise."""

import time


class Failed(Exception):
    """The cluster did not do what it must."""


class NotRecovered(Failed):
    """A node or the cluster does not serve again after a fault: a violation of liveness."""


def wait_until(what, seconds, check, pause_s=0.05, error=Failed):
    """Asks `check` until it gives something true; raises `error` after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        found = check()
        if found:
            return found
        if time.monotonic() > deadline:
            raise error(f"{what}: not within {seconds} s")
        time.sleep(pause_s)


def wait_recovered(what, seconds, check, pause_s=0.05):
    """As `wait_until`, for what must hold again after a fault; raises `NotRecovered`."""
    return wait_until(what, seconds, check, pause_s, NotRecovered)


def exit_failed(failure):
    """Ends a script with status 1 for a cluster that did not recover, else with 2."""
    is_violation = isinstance(failure, NotRecovered)
    print(f"    {'VIOLATED: no recovery' if is_violation else 'harness'}: {failure}", flush=True)
    raise SystemExit(1 if is_violation else 2)
