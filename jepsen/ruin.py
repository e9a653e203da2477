"""Damage on the disks of all nodes at once, each at a place of its own: the cluster serves again with all that it has
acknowledged, or it refuses and says why. Never does it lie.

Each trial has new nodes, in a `lab.Lab`. Exit status: 0 all valid, 1 violation, 2 the harness itself failed. The history and the
nodes' directories of a violation stay in DIR.
"""

import argparse
import collections
import json
import pathlib
import random
import signal
import sys
import time
import types

import check
import harness
import history as histories
import lab as labs
from clients import clusters
from faults import damage, wait
from faults.disk import end_of

from testkit import skips

LOADED_S = (1.0, 4.0)
# For a majority to lead, or to have refused: what is damaged may be read late.
DECIDED_S = 60


class Refused(Exception):
    """Too few nodes take their disks for whole."""


def harm(chance, machine, place, places):
    """Flips bits in a part of a file that no other node loses, as far as their files are alike. Gives what it did."""
    data = machine.dir / "data"
    part = data / chance.choice(["log", "state"])
    files = [file for file in damage.kept_files(machine) if file.is_relative_to(part) and end_of(file) > places]
    file = chance.choices(files, [end_of(file) for file in files])[0]
    end = end_of(file)
    begin = end * place // places
    spots = [begin + chance.randrange(max(1, end // places)) for _ in range(chance.randint(1, 5))]
    damage.flip(file, spots, chance)
    return f"{len(spots)} bits of {file.relative_to(data)}"


def ruin(lab, chance):
    """Stops all, harms all, starts all, and waits for what they make of it."""
    machines = list(lab.machines.values())
    for machine in machines:
        machine.hold()
    for machine in machines:
        machine.kill_all()
    done = [harm(chance, machine, place, len(machines)) for place, machine in enumerate(machines)]
    ends = {machine.id: len(machine.exits) for machine in machines}
    for machine in machines:
        machine.let_go()
    # One that ended and was started again has ended again.
    refusing = lambda: [machine for machine in machines if len(machine.exits) > ends[machine.id] + 2]  # noqa: E731
    too_many = len(machines) // 2 + 1

    def is_decided():
        if len(refusing()) >= too_many:
            return True
        # One that leads may still come upon what is damaged.
        leads = lab.leader()
        time.sleep(2 if leads else 0)
        return leads and lab.leader()

    wait(DECIDED_S, is_decided)
    print(f"    {', '.join(done)}: {len(refusing())} nodes refuse", flush=True)
    if len(refusing()) >= too_many:
        silent = [machine.id for machine in refusing() if "error" not in machine.log.read_text(errors="replace").lower()]
        lab.wrongs += [f"node {node} refuses without a word" for node in silent]
        raise Refused
    if not lab.leader():
        lab.wrongs.append(f"nobody leads, and only {len(refusing())} refuse")
        raise Refused
    for machine in machines:
        machine.suspect = True
    lab.mend()


def trial(options, seed, path):
    """Gives the outcome: served, refused, or violation."""
    chance, recorder = random.Random(seed), histories.Recorder(path)
    one = types.SimpleNamespace(seed=seed, rounds=1, seconds=600)

    def one_round(run, _):
        time.sleep(chance.uniform(*LOADED_S))
        ruin(run.cluster, chance)

    outcome, lab = "served", labs.Lab(options.binary, options.dir)
    try:
        with lab:
            harness.run_all(lab, recorder, one, one_round)
    except Refused:
        outcome = "refused"
    finally:
        recorder.close()
    result = check.judge(histories.load(path))
    if result["verdict"] == "violation" or lab.wrongs:
        check.show(result)
        for wrong in lab.wrongs:
            print(f"    VIOLATED: {wrong}", flush=True)
        return "violation"
    lab.remove()
    return outcome


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", type=pathlib.Path, required=True)
    parser.add_argument("--dir", type=pathlib.Path, required=True)
    parser.add_argument("--trials", type=int, default=50)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().getrandbits(32))
    parser.add_argument("--result", type=pathlib.Path)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    lacking = labs.lacking()
    if lacking:
        skips.stop("damage on all disks", lacking)
    labs.with_own_mounts()
    path, outcomes = options.dir.absolute().with_suffix(".history.jsonl"), collections.Counter()
    path.parent.mkdir(parents=True, exist_ok=True)
    for seed in range(options.seed, options.seed + options.trials):
        try:
            outcomes[trial(options, seed, path)] += 1
        except clusters.NotRecovered as failure:
            print(f"    VIOLATED: no recovery: {failure}", flush=True)
            outcomes["violation"] += 1
        except clusters.Failed as failure:
            print(f"    seed {seed}: harness: {failure}", flush=True)
            outcomes["broken off"] += 1
        if outcomes["violation"]:
            print(f"    seed {seed}: violation; history: {path}", flush=True)
            break
    print(f"    {dict(outcomes)}")
    if options.result:
        options.result.write_text(json.dumps({"seed": options.seed, **outcomes}) + "\n")
    sys.exit(1 if outcomes["violation"] else 2 if outcomes["broken off"] else 0)


if __name__ == "__main__":
    main()
