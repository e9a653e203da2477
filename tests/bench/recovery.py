"""How soon a write succeeds at another node when the leader is killed, stands still, or is cut off one way; and at any node
when all have lost their power.

Each fault meets a cluster that is well, and lasts until that write. One client for each node writes again and again. Times are
reported, never judged. Exit status: 0 measured, 2 the harness failed, or the cluster did not come back.
"""

import concurrent.futures
import json
import random
import threading
import time

import check
import faults
import lab as labs
import testkit as clusters
import driver
from testkit import skips

KINDS = ("kill-leader", "pause-leader", "leader-mute", "leader-deaf", "power-of-all")
PATIENCE_S, PAUSE_S, BACK_WITHIN_S = 0.5, 0.01, 60
CALM_S = (0.2, 0.6)


def first_write(lab, machines):
    """When a write was first answered by one of these."""
    done, deadline = threading.Event(), time.monotonic() + BACK_WITHIN_S

    def write(machine):
        while not done.is_set() and time.monotonic() < deadline:
            try:
                if lab.ask(lab.index(machine), "POST", "/writes/messages", {"messages": [{"body": "x"}]}, None, PATIENCE_S).status < 300:
                    done.set()
                    return time.monotonic()
            except (clusters.Unsent, clusters.Unknown):
                pass  # The next one may succeed.
            time.sleep(PAUSE_S)
        return None

    with concurrent.futures.ThreadPoolExecutor(len(machines)) as threads:
        times = list(filter(None, threads.map(write, machines)))
    if not times:
        raise clusters.NotRecovered(f"no write at nodes {[machine.id for machine in machines]} within {BACK_WITHIN_S} s")
    return min(times)


def once(lab, kind, chance):
    """Seconds from the fault to the write; where it meets all, from when they have power again."""
    machines = list(lab.machines.values())
    for machine in machines:
        first_write(lab, [machine])
    time.sleep(chance.uniform(*CALM_S))
    fault = kind(lab, chance)
    fault.begin()
    began, others = time.monotonic(), [machine for machine in machines if machine.id not in fault.nodes]
    try:
        written = first_write(lab, others) if others else None
    finally:
        fault.end()
    seconds = (written or first_write(lab, machines)) - began
    fault.shown()
    return seconds


def main():
    parser = driver.arguments(__doc__)
    parser.add_argument("--times", type=int, default=200, help="of each kind")
    parser.add_argument("--fault", action="append", choices=KINDS, help="this kind alone; repeat it for more")
    options = parser.parse_args()
    if labs.lacking():
        skips.stop("failover times", labs.lacking())
    labs.with_own_mounts()
    kinds, chance = faults.kinds(), random.Random()
    with labs.Lab(options.binary, options.dir) as lab:
        times = {name: [once(lab, kinds[name], chance) for _ in range(options.times)] for name in options.fault or KINDS}
    lab.remove()
    figures = check.recovery(times)
    print(json.dumps(figures, indent=1))
    if options.result:
        known = json.loads(options.result.read_text())["recovery"] if options.result.exists() else {}
        driver.report(options, {"recovery": known | figures})


if __name__ == "__main__":
    driver.run(main)
