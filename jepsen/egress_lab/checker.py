"""Decides from a history whether every connection had a source that its project was entitled to.

It does no I/O. Times are seconds of one clock. An address is a project's from the start of the
command that assigns it until the return of the one that releases it; there is no grace period.
"""

import collections
import dataclasses
import math
import typing


class Sighting(typing.NamedTuple):
    """Data that reached the echo server. A long connection has many."""

    at: float
    connection: int
    source: str
    project: str
    kind: str
    task: str
    attempt: int

    @property
    def has_task(self):
        return self.kind not in ("push", "idle")


@dataclasses.dataclass
class Grant:
    project: str
    address: str
    since: float
    until: float = math.inf
    # It is a machine's own address, which attempts do not record.
    is_host: bool = False


class Change(typing.NamedTuple):
    """A command that changed a project's addresses, and so those of its running tasks."""

    project: str
    since: float
    until: float


class Attempt(typing.NamedTuple):
    assigned_at: float
    address: str | None


class Recovery(typing.NamedTuple):
    """After `fault`, each (project, kind or source) in `expected` must connect in this time."""

    fault: str
    since: float
    until: float
    expected: tuple


class Silence(typing.NamedTuple):
    """A time in which nothing may come from `address`, since its holder's lease had ended."""

    address: str
    since: float
    until: float


@dataclasses.dataclass
class History:
    sightings: list = dataclasses.field(default_factory=list)
    grants: list = dataclasses.field(default_factory=list)
    changes: list = dataclasses.field(default_factory=list)
    recoveries: list = dataclasses.field(default_factory=list)
    silences: list = dataclasses.field(default_factory=list)
    # By (task, attempt number), as the API reports them.
    attempts: dict = dataclasses.field(default_factory=dict)
    # Packets that reached the router with a container's address, by that address.
    untranslated: dict = dataclasses.field(default_factory=dict)
    # Of handlers, by (task, number of the attempt that completed it).
    results: dict = dataclasses.field(default_factory=dict)
    # Messages of batches as (posted, acked), by project.
    acks: dict = dataclasses.field(default_factory=dict)
    # Processes of instances that remained after their code packages were paused.
    leftovers: list = dataclasses.field(default_factory=list)


class Verdict(typing.NamedTuple):
    connections: int
    wrong_sources: list
    problems: list


def check(history, connections_min):
    connections = len({sighting.connection for sighting in history.sightings})
    problems = [*stalls(history), *misrecorded(history), *mishandled(history)]
    if connections < connections_min:
        problems.append(f"only {connections} of {connections_min} connections were made")
    return Verdict(connections, wrong_sources(history), problems)


def wrong_sources(history):
    """One text for each connection with a wrong source, and for each untranslated address."""
    grants = collections.defaultdict(list)
    for grant in history.grants:
        grants[grant.address].append(grant)
    wrong = {}
    for seen in history.sightings:
        if why := objection(seen, grants[seen.source], history.silences):
            who = f"{seen.project} ({seen.kind}, task {seen.task}, attempt {seen.attempt})"
            wrong.setdefault(seen.connection, f"{who} came from {seen.source}, {why}")
    leaks = history.untranslated.items()
    return [*wrong.values(), *(f"{count} packets left untranslated from {a}" for a, count in leaks)]


def objection(seen, grants, silences):
    owners = {grant.project for grant in grants if grant.since <= seen.at <= grant.until}
    if seen.project in owners:
        is_expired = any(
            s.address == seen.source and s.since <= seen.at <= s.until for s in silences
        )
        return "after its holder's lease had ended" if is_expired else ""
    if any(grant.is_host for grant in grants):
        return "a machine's own address"
    if owners:
        return f"which belonged to {', '.join(sorted(owners))}"
    return "which was not assigned to it then"


def missing(sightings, recovery):
    """The expected pairs of which nothing arrived during `recovery`."""
    events = [seen for seen in sightings if recovery.since <= seen.at <= recovery.until]
    found = {(seen.project, seen.kind) for seen in events}
    found |= {(seen.project, seen.source) for seen in events if seen.has_task}
    return sorted(set(recovery.expected) - found)


def stalls(history):
    for recovery in history.recoveries:
        for project, what in missing(history.sightings, recovery):
            yield f"{project} made no connection ({what}) after {recovery.fault}"


def mishandled(history):
    for (task, attempt), result in history.results.items():
        if result != {"id": f"{task}-{attempt}"}:
            yield f"attempt {attempt} of task {task} has the result {result}"
    for project, (posted, acked) in history.acks.items():
        if posted != acked:
            yield f"{project} has {acked} acks for {posted} messages"
    if history.leftovers:
        yield f"instances are left: processes {', '.join(history.leftovers)}"


def misrecorded(history):
    """Attempts whose recorded address is not the one that they used."""
    hosts = {grant.address for grant in history.grants if grant.is_host}
    found = {}
    for seen in history.sightings:
        key, name = (seen.task, seen.attempt), f"attempt {seen.attempt} of task {seen.task}"
        if not seen.has_task or key in found:
            continue
        attempt = history.attempts.get(key)
        if attempt is None:
            found[key] = f"{name} connected, but the cluster has no record of it"
        elif attempt.address != (None if seen.source in hosts else seen.source):
            if not was_changed(history, seen, attempt):
                found[key] = f"{name} recorded {attempt.address}, but came from {seen.source}"
    return list(found.values())


def was_changed(history, seen, attempt):
    """Whether the attempt recorded an address of its project, which was changed while it ran."""
    return any(
        grant.project == seen.project
        and attempt.address == (None if grant.is_host else grant.address)
        and grant.since <= seen.at
        and attempt.assigned_at <= grant.until
        for grant in history.grants
    ) and any(
        change.project == seen.project and change.since <= seen.at
        for change in history.changes
        if attempt.assigned_at <= change.until
    )
