"""Checks that every connection of a project leaves from one of its egress addresses, under faults.

Three nodes with their own Docker engines, a router and an echo server run in network namespaces
with no link to the outside. The last line gives the connections made and the wrong sources.
`--only workers` checks `bessemer worker` instead, on other nodes. It takes --short or --bench.
Exit status: 0 all checks passed, 1 a violation, 2 the harness failed, 77 skipped.
"""

import argparse
import functools
import json
import os
import pathlib
import shutil
import sys
import time

import testkit as clusters
from egress_lab import (
    access,
    bad_input,
    bench,
    checker,
    faults,
    fencing,
    isolation,
    moves,
    network,
    providers,
)
from egress_lab.load import Load, note_attempts
from egress_lab.site import Site, Violation, wait
from testkit import engine as containers
from testkit import skips

CONNECTIONS_MIN = 2000
PROGRAMS = ("nft", "iptables", "conntrack", "arping", "ss", "wg", "wireguard-go", "openssl", "curl")
SHOWN_MAX = 10


def policy(*names):
    """A step that sets the FORWARD policy of each node."""
    policies = dict(zip(network.NODES, names, strict=True))
    return f"FORWARD policy {', '.join(names)}", lambda site, load: site.set_policies(policies)


def start_load(site, load):
    load.start()
    load.recover("the start")


def stop_load(site, load):
    def connections():
        return len({seen.connection for seen in site.history.sightings})

    wait(f"{CONNECTIONS_MIN} connections", lambda: connections() >= CONNECTIONS_MIN)
    load.stop()


START, STOP = ("start the load", start_load), ("stop the load", stop_load)
# Node 1's scenarios run under DROP, and the tunnel too. The single address has a node of each kind.
MIXED = policy("DROP", "ACCEPT", "DROP")
UNDER_LOAD = {
    "host": access.host_and_ipv6,
    "rules": access.destination_rules,
    "vpn": access.private_networks,
    "verify": access.verification,
    "reassign": faults.reassign_and_back,
    "foreign-nat": faults.foreign_nat,
    "delete-tables": faults.delete_tables,
    "flush": faults.flush_ruleset,
    "engines": faults.restart_engines,
    "kill": faults.kill_nodes,
    "failover": faults.fail_over,
    "partition": faults.partition,
    "freeze": faults.freeze,
}
WITHOUT_LOAD = {
    "fencing": fencing.buffered_data,
    "move": moves.planned,
    "echo-outage": moves.echo_outage,
    "broken-path": moves.broken_path,
    "forwarding-off": moves.forwarding_off,
    "bad-input": bad_input.bad_input,
    "local": providers.local_failover,
    "external": providers.external,
}
ACCESS = ["host", "rules", "vpn", "verify"]
FAULTS = [name for name in UNDER_LOAD if name not in ACCESS]


def named(*names):
    return [(name, (UNDER_LOAD | WITHOUT_LOAD)[name]) for name in names]


def together(*sequences):
    """A step that runs these sequences of scenarios at the same time."""

    def step(site, load):
        site.each(lambda names: [scenario(site, load) for _, scenario in named(*names)], sequences)

    return ", ".join(name for names in sequences for name in names), step


def steps(options):
    if options.without_snat:
        return [MIXED, ("disable SNAT", faults.disable_snat)]
    if options.only:
        loaded = named(*(name for name in options.only if name in UNDER_LOAD))
        rest = named(*(name for name in WITHOUT_LOAD if name in options.only))
        return [MIXED, *([START, *loaded, STOP] if loaded else []), *rest]
    if options.short:
        # The standby's engine restarts while the holder's lease runs out.
        failover = functools.partial(faults.fail_over, with_engine_restart=True)
        return [
            MIXED,
            START,
            together(["host", "vpn"], ["rules"], ["verify"]),
            ("reassign", faults.reassign),
            *named("flush"),
            ("failover and engine restart", failover),
            STOP,
        ]
    return [
        policy("DROP", "DROP", "DROP"),
        START,
        *named(*ACCESS, *FAULTS),
        policy("ACCEPT", "ACCEPT", "ACCEPT"),
        *named(*FAULTS),
        STOP,
        *named(*WITHOUT_LOAD),
    ]


def run_steps(site, options):
    """Stops after the first step that shows a wrong source."""
    load = Load(site, tasks_period_s=20 if options.short else 5)
    load.set_up()
    for name, step in steps(options):
        began = time.monotonic()
        try:
            step(site, load)
        finally:
            site.history.untranslated = site.router.untranslated()
            print(f"    {time.monotonic() - began:5.1f} s  {name}", flush=True)
        if checker.wrong_sources(site.history):
            return


def run(options, cgroup):
    site = Site(options.binary, options.dir, cgroup, 1 if options.bench else options.groups)
    failures, result = [], {}
    try:
        site.start()
        if options.bench:
            result = bench.measure(site, options.starts)
        else:
            run_steps(site, options)
    except clusters.Failed as failure:
        failures.append(failure)
    # The load may still be running.
    history = site.history
    history.sightings = list(history.sightings)
    try:
        note_attempts(site)
    except clusters.Failed as failure:
        failures.append(failure)
    is_whole = not (options.bench or options.only or failures or checker.wrong_sources(history))
    verdict = checker.check(history, CONNECTIONS_MIN if is_whole else 0)
    problems = [*map(str, failures), *verdict.problems, *site.wrongs]
    if options.result:
        result |= {"connections": verdict.connections, "wrong_sources": len(verdict.wrong_sources)}
        options.result.write_text(json.dumps(result, indent=2) + "\n")
    for label, lines in (("FAILED", problems), ("WRONG SOURCE", verdict.wrong_sources)):
        for line in lines[:SHOWN_MAX]:
            print(f"    {label}: {line}")
    if problems or verdict.wrong_sources:
        print(f"    the logs of nodes and engines are in {options.dir}")
    print(f"{verdict.connections} connections made, {len(verdict.wrong_sources)} wrong sources")
    is_violated = any(isinstance(one, Violation | clusters.NotRecovered) for one in failures)
    if verdict.wrong_sources or verdict.problems or site.wrongs or is_violated:
        return 1
    return 2 if failures else 0


def run_workers(options, cgroup):
    # It needs the packages of tests/requirements.txt, unlike the other scenarios.
    from egress_lab.workers import scenarios

    return scenarios.run(options, cgroup)


def lacking():
    """What this machine lacks for the lab, or an empty text."""
    absent = [name for name in PROGRAMS if not shutil.which(name)]
    absent += [path for path in ("/dev/net/tun", "/proc/sys/net/ipv6") if not os.path.exists(path)]
    return containers.missing() or (f"there is no {', '.join(absent)}" if absent else "")


def at_least(minimum):
    def number(text):
        if int(text) < minimum:
            raise argparse.ArgumentTypeError(f"must be at least {minimum}")
        return int(text)

    return number


def main():
    parser = argparse.ArgumentParser(
        prog="./dev egress", usage="%(prog)s [OPTIONS]", description=__doc__, allow_abbrev=False
    )
    parser.add_argument("--binary", required=True, type=pathlib.Path, help="default: a new build")
    parser.add_argument("--dir", required=True, type=pathlib.Path, help="for data and logs")
    parser.add_argument("--result", type=pathlib.Path, help="write the figures to this JSON file")
    parser.add_argument("--groups", type=at_least(1), default=2, help="Raft groups (default: 2)")
    parser.add_argument("--short", action="store_true", help="run the form of ./dev test --all")
    parser.add_argument("--starts", type=at_least(4), default=60, help="with --bench (default: 60)")
    form = parser.add_mutually_exclusive_group()
    form.add_argument(
        "--without-snat", action="store_true", help="disable the translation: the run must fail"
    )
    form.add_argument("--bench", action="store_true", help="compare speeds with and without egress")
    scenarios = [*UNDER_LOAD, *WITHOUT_LOAD, "workers"]
    parser.add_argument("--only", action="append", choices=scenarios, help="run these scenarios")
    options = parser.parse_args()
    options.binary, options.dir = options.binary.absolute(), options.dir.absolute()
    if not os.access(options.binary, os.X_OK):
        parser.error(f"{options.binary} is not an executable file")
    if options.only and len(set(options.only)) < len(options.only):
        parser.error("--only names a scenario twice")
    is_of_workers = "workers" in (options.only or [])
    if is_of_workers and len(options.only) > 1:
        parser.error("--only workers excludes other scenarios")
    if options.only and (options.without_snat or (options.bench and not is_of_workers)):
        parser.error("--only excludes --without-snat, and --bench unless it names workers")
    if reason := lacking():
        skips.stop("egress", reason)
    try:
        status = isolation.run(functools.partial(run_workers if is_of_workers else run, options))
    except isolation.Unavailable as reason:
        skips.stop("egress", reason)
    # Each runner lists its own cgroups.
    for listing in options.dir.glob("node-*/data/runner/*/groups"):
        isolation.remove_cgroups(map(pathlib.Path, listing.read_text().splitlines()))
    sys.exit(status)


if __name__ == "__main__":
    main()
