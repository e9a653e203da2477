"""The CLI of the last release works against this server, and gets what its own server sends.

The same commands run against both servers. Each must have the same exit code, and every field of
the released server's JSON must be there with the same type. In the other direction, this CLI runs
the same commands against a released server, its `doctor` examines that server, and its
`backup create` writes what the release can verify.
"""

import argparse
import json
import pathlib
import subprocess
import sys

import testkit as clusters
from testkit.receiver import Receiver

# `NAME=PATH` keeps a value of the output for later commands; `{NAME}` uses it.
COMMANDS = """
queue create jobs --message-timeout-secs 30 --dead-letter-queue dead
queue post jobs first --ordering-key k
queue post jobs second
queue peek jobs
queue info jobs
queue list
queue reserve jobs | message=messages.0.id lease=messages.0.reservation_id
queue touch jobs {message} --reservation-id {lease} | lease=reservation_id
queue release jobs {message} --reservation-id {lease}
queue reserve jobs | message=messages.0.id lease=messages.0.reservation_id
queue ack jobs {message} --reservation-id {lease}
queue ack jobs {message} --reservation-id {lease}
queue clear jobs
queue delete jobs
queue info jobs
code upload hello hello.sh --env A=b --retries 1 --max-concurrency 2
code upload fails --command false
code list
code info hello
code revisions hello
code download hello
code pause hello
code resume hello
task submit hello payload --wait
task submit fails --wait
task submit hello --delay-secs 3600 | task=id
task info {task}
task list
task explain {task}
task cancel {task}
task retry {task} --keep-due
code cancel hello
schedule create hello --cron @yearly --time-zone Europe/Berlin | schedule=ids.0
schedule list
schedule info {schedule}
schedule update {schedule} hello --every-secs 3600
schedule cancel {schedule}
code delete fails
registry list
token create --role reader --name ci | token=id
token list
token revoke {token}
project create other | project=id
project list
project share {project} --weight 5
pool list
cluster status
queue create events.fifo --fifo
queue post events.fifo first --ordering-key k --deduplication-id d
queue pause events.fifo
queue resume events.fifo
queue list --long
route add POST /hook --code hello
route list
route remove POST /hook
code upload hello hello.sh
code rollback hello
code stats hello
task failures
secret list
access-key create --role reader
access-key list
audit list
project quota {project}
runner list
runner drain node-1
runner undrain node-1
cluster settings
cluster pause
cluster resume
cluster upgrade
egress list
stats
usage
attention
code limits hello --key-concurrency 2 --rate 100/s
task submit hello --key acme --unique once --delay-secs 3600
code dependents hello
task group list
task cancel --all --code hello
task retry --all --code hello --state cancelled --keep-due
queue explain events.fifo
queue post dead letter
queue create retried
queue redrive dead --to retried
app list
token sign-ins
task submit hello --reference order-1 --once order-1 | task=id
task wait {task}
task reference get order-1
task reference delete order-1
task submit hello --reference order-2 --delay-secs 3600 | task=id
task signal {task} approved true
task steps {task}
code move-waiting hello
task reference cancel order-2
task retry {task} --keep-due
token create --worker --name worker
runner list --workers
notify add oncall --url {receiver} --kind dead_letters
notify mute oncall --for 2h
notify show oncall
notify list
notify unmute oncall
notify test oncall
notify remove oncall
notify add pager --url {receiver} --format teams
limit set api --rate 100/s --key-concurrency 2
code upload mail --command true --disconnect-grace-secs 300
code limits mail --limit api --max-unfinished 10 --keep-successes 1h --keep-failures 30d
limit key api acme --concurrency 20
limit key api
code key mail acme --concurrency 5
code key mail
limit pause api
task submit mail --key acme | task=id
task explain {task}
limit list
limit show api
limit resume api
task wait {task}
task history
task delete --all --key acme --code mail --dry-run
task delete {task} --yes
task info {task}
code limits mail --limit none
limit delete api --yes
task submit later --accept-unknown
project quota {project} --tasks-max 1000 --workers-max 10
token create --allow erase:mail --allow limit:api --name support
app versions
app pause-version v1 --app shop
code upload render --command true --cpus 0.5 --disk-mib 64 --on-cancel queue:cancelled
code limits render --rate 100/s
task submit render --unique page --supersede 2 --cost 5 --delay-secs 3600 | task=id
task submit render --unique page --supersede 1
task list --tries --no-children
task list --state suspended
task cancel {task}
task stream {task}
task retry {task} --keep-due --payload edited
task delete --all --code render --cancel --yes
queue create hooks --subscriber first={receiver} --never-expire --keep-failed
queue subscriber add hooks second {receiver} --acknowledge-later
queue redrive hooks
token create --client --name web
runner end-graces node-1 --yes
"""
# A command, its exit code, its output and its standard error.
Result = tuple[str, int, object, str]
# A token has one of these, depending on whether its use has been reported yet.
VARYING = {"last_used_at_ms", "unused_since_ms"}


def missing(expected, found, path=""):
    """The paths at which `found` lacks a field of `expected`, or has another type."""
    if type(expected) is not type(found):
        return [path or "the output"]
    if isinstance(expected, dict):
        absent = object()
        parts = [
            (value, found.get(key, absent), f"{path}.{key}")
            for key, value in expected.items()
            if key not in VARYING
        ]
    elif isinstance(expected, list):
        parts = [(expected[0], found[0] if found else None, f"{path}.0")] if expected else []
    else:
        parts = []
    return [where for part in parts for where in missing(*part)]


def run_all(cli, server, directory):
    """The exit code and output of each command."""
    cluster = clusters.Cluster(server, directory, nodes=1, fresh=True, stable=True)
    results = []
    with Receiver() as receiver, cluster:
        values = {"receiver": receiver.url()}
        (directory / "hello.sh").write_text('echo "hello, $(cat "$PAYLOAD_FILE")"\n')
        for line in COMMANDS.strip().splitlines():
            command, _, kept = line.partition(" | ")
            words = [cli, *command.format(**values).split(), "--dir", directory, "--json"]
            options = {"cwd": directory, "env": clusters.own_environment(), "timeout": 60}
            done = subprocess.run(words, capture_output=True, errors="replace", **options)
            output = json.loads(done.stdout) if done.stdout.startswith("{") else done.stdout
            if command == "token list":
                # Ids are random, and a scoped token, such as that for workers, has no role.
                output["tokens"].sort(key=lambda token: token["name"])
            for name, path in (pair.split("=") for pair in kept.split()):
                values[name] = output
                for key in path.split("."):
                    values[name] = values[name][int(key) if key.isdigit() else key]
            results.append((command, done.returncode, output, done.stderr))
    return results


def operator_failures(cli, server, directory):
    """What is wrong with this CLI's `doctor` and `backup create` against a released server."""
    backup = directory / "old.backup"
    with clusters.Cluster(server, directory, nodes=1, fresh=True, stable=True):
        results = [
            clusters.execute(cli, "doctor", "--dir", directory, status=None),
            clusters.execute(cli, "backup", "create", backup, "--dir", directory, status=None),
            clusters.execute(server, "backup", "verify", backup, status=None),
        ]
    return [done for done in results if done.returncode != 0]


def count_failures(name: str, expected_results: list[Result], results: list[Result]) -> int:
    """Prints each command whose result differs from that of the release alone."""
    failures = 0
    for (command, code, expected, usage), (_, found_code, found, error) in zip(
        expected_results, results, strict=True
    ):
        differences = missing(expected, found)
        if code == 2:
            differences.append(f"the release refuses the command: {usage}")
        if code != found_code:
            differences.append(f"exit code {found_code} instead of {code}: {error}")
        if differences:
            failures += 1
            print(f"FAILED {command}: {', '.join(differences)}")
    print(f"{name}: {failures} of {len(results)} commands failed")
    return failures


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for option in ("--released", "--binary", "--dir"):
        parser.add_argument(option, required=True, type=lambda path: pathlib.Path(path).absolute())
    options = parser.parse_args()
    old = run_all(options.released, options.released, options.dir / "old")
    new = run_all(options.released, options.binary, options.dir / "new")
    failures = count_failures("released CLI, this server", old, new)
    crossed = run_all(options.binary, options.released, options.dir / "crossed")
    failures += count_failures("this CLI, released server", old, crossed)
    others = operator_failures(options.binary, options.released, options.dir / "operator")
    for failure in others:
        print(f"FAILED against the released server: {failure}")
    sys.exit(1 if failures or others else 0)


if __name__ == "__main__":
    main()
