"""Tasks while nodes are killed: each ends once, no attempt starts twice, no two attempts overlap.

Each worker writes down its own start and end in a file outside the cluster, and takes a lock for as long
as it runs: who finds it taken has found two attempts at once. Nodes and runners of their own get `kill -9` at random
meanwhile, or nodes are stopped and told to keep their tasks, and start again: what ran there should go on, which is
counted. Afterwards nothing is left of any task: no
process, no control group, no mount, no file.

With `--pauses` a node stands still for longer than a runner's lease, while long tasks run on it. Those must
end by themselves before they begin elsewhere. With `--frozen` all of its processes stand still, as when a
machine does: then nobody can end its workers in time, and how long they run on once the next attempt has begun
is measured.

With `--cuts` a machine that is no node is cut off for as long: nothing that it says reaches the cluster.

With `--containers` workers run in containers, and each node has a network and an engine of its own, which is killed at random, too.
They tell what others write down to an oracle (`oracle.py`). With `--losing` engines make and start containers, and some of
their answers are lost.
"""

import argparse
import collections
import contextlib
import ctypes
import itertools
import io
import json
import os
import pathlib
import random
import re
import secrets
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
import zipfile

import testkit as clusters
from testkit import engine as containers
import lab
import losing
import oracle
import remote
from testkit import skips
import workers

PATIENCE_S = 120
# Longer than the lease of a runner, and what comes on top (limits of the model).
PAUSE_S = 14
# Longer than the lease, which ends it.
LONG_S = 13
CLEAN_WITHIN_S = 60
# Of containers that wait for tasks: so these are gone by then, too.
IDLE_MS = 5000
# Of nodes that go down.
STOPS = 0.3
# Of what is killed where there are containers: their engine. Of the rest: runners that are no nodes.
ENGINES = 0.25
RUNNERS = 0.3
# Whose tasks run on machines that are no nodes; the kernel tells what those send by their group.
FAR = "far"
FAR_GROUP = 47_001
# Tasks that wait while it is measured how soon others begin.
BACKLOG = 100_000
PACKAGE_KIB = 1024
# Its own words reach the disk before it goes on: a line is whole or not there.
WORKER = """
say() {{ echo "$1 $TASK_ID $TASK_ATTEMPT" | tee -a {dir}/said; }}
exec 9> {dir}/locks/$TASK_ID
flock -n 9 || say overlap
say start
{work}
say end
"""
WORK = {
    # Writes some lines. One in ten is still there when a killed node is.
    "short": "lines=$((RANDOM % 3000)); seq $lines; say lines-$lines; sleep $((RANDOM % 10 ? 0 : 4)).$((RANDOM % 8))",
    # Once.
    "long": f"sleep $((TASK_ATTEMPT > 1 ? 0 : {LONG_S}))",
    # Says every few milliseconds that it runs.
    "beating": f"""
until=$((SECONDS + (TASK_ATTEMPT > 1 ? 1 : {PAUSE_S + LONG_S})))
while [ $SECONDS -lt $until ]; do
  echo $EPOCHREALTIME >> {{dir}}/beats/$TASK_ID-$TASK_ATTEMPT
  sleep 0.005
done""",
}


def expect(answer, status=200):
    if answer.status != status:
        raise clusters.Failed(f"refused: {answer}")
    return answer.body


def filtering(how, group):
    """The command that has the kernel drop what processes of `group` send, or lets it through again."""
    return ["iptables", how, "OUTPUT", "-m", "owner", "--gid-owner", str(group), "-j", "DROP"]


def can_cut_off():
    """Moves this process into a network namespace of its own, so that the machine's firewall stays as it is."""
    if not shutil.which("iptables") or not shutil.which("ip") or ctypes.CDLL(None).unshare(oracle.NEW_NETWORK) != 0:
        return False
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    tried = [subprocess.run(filtering(how, FAR_GROUP), capture_output=True) for how in ("-A", "-D")]
    return not any(one.returncode for one in tried)


def processes():
    """Number, parent and command line of every process."""
    for path in pathlib.Path("/proc").glob("[0-9]*"):
        try:
            parent = int((path / "stat").read_text().rsplit(")", 1)[1].split()[1])
            command = (path / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            yield int(path.name), parent, command
        except OSError:
            continue


def tell(pid, what):
    """Signals a process, which may have ended."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, what)


def held(group):
    """A control group, and who stands in it: also one that is on its way out, whom the group itself does not name."""
    def text(path):
        try:
            return path.read_text()
        except OSError:
            return ""
    inside = [f"{pid} ({text(path / 'stat').rsplit(')', 1)[-1][1:2]}, {text(path / 'wchan')}) {command[:80]}"
              for pid, _, command in processes() for path in [pathlib.Path("/proc") / str(pid)]
              if f"/{group.name}\n" in text(path / "cgroup")]
    return f"control group {group}, it names {text(group / 'cgroup.procs').split()}; in it {inside}"


def with_children(pid):
    """A process, then all that came from it."""
    parents = {child: parent for child, parent, _ in processes()}
    found = [pid]
    for one in found:
        found += [child for child, parent in parents.items() if parent == one]
    return found


class Run:
    def __init__(self, cluster, directory, options, engines):
        self.cluster = cluster
        self.engines = engines
        self.directory = directory
        self.options = options
        # Attempts that ran when their node was killed.
        self.caught = set()
        self.stops = 0
        # Another run may have been cut off in the same directory.
        self.before = {pid for pid, _, _ in processes()}
        self.groups_before = containers.groups()
        self.folder, self.token = directory, directory / "token"
        self.far = []
        for inner in ("locks", "beats"):
            (directory / inner).mkdir(parents=True)
        (directory / "said").touch()
        networks = [engine.network for engine in engines]
        self.oracle = oracle.Oracle(networks, directory / "said") if engines else None

    @property
    def path(self):
        return f"/2/projects/{self.cluster.info['project_id']}"

    def ask(self, method, rest, body=None, key=None):
        """Asks nodes in turn until one answers."""
        deadline = clusters.Deadline(30)
        while True:
            url = random.choice(self.cluster.urls)
            try:
                answer = clusters.request(
                    url, method, self.path + rest, self.cluster.info["token"], body, key, 5.0)
                if answer.status not in (500, 503):
                    return answer
            except (clusters.Unsent, clusters.Unknown):
                pass
            if deadline.has_passed():
                raise clusters.NotRecovered(f"{method} {rest}: nobody answers")
            time.sleep(0.05)

    def upload(self, name):
        work = WORK[name].format(dir=self.directory)
        command = WORKER.format(dir=self.directory, work=work)
        data = {"name": name, "command": f"bash -c '{command}'"}
        if self.engines:
            command = oracle.TELLING.format(port=self.oracle.port, work=work)
            data = {"name": name, "image": containers.IMAGE, "command": command}
        data = json.dumps(data)
        form = f'--x\r\nContent-Disposition: form-data; name="data"\r\n\r\n{data}\r\n'.encode()
        if not self.engines:
            # /2 needs an image or a zip, and a task with an image does not run on a host.
            with zipfile.ZipFile(package := io.BytesIO(), "w") as archive:
                archive.writestr("unused", "")
            form += b'--x\r\nContent-Disposition: form-data; name="file"; filename="a.zip"\r\n\r\n'
            form += package.getvalue() + b"\r\n"
        request = urllib.request.Request(
            self.cluster.urls[0] + self.path + "/codes", form + b"--x--\r\n", {
                "Authorization": f"OAuth {self.cluster.info['token']}",
                "Content-Type": "multipart/form-data; boundary=x"})
        urllib.request.urlopen(request, timeout=10).read()

    def submit(self, name, count, key=None, pool="default"):
        # Many short ones may still wait.
        priority = 0 if name == "short" else 2
        tasks = {"tasks": [{"code_name": name, "cluster": pool, "priority": priority}] * count}
        return [task["id"] for task in expect(self.ask("POST", "/tasks", tasks, key=key))["tasks"]]

    def benches(self):
        """How soon tasks begin while nothing is killed: when none waits, and when very many do."""
        bench, behind, packed = self.bench(), self.bench("--waiting", BACKLOG), self.bench("--package-kib", PACKAGE_KIB)
        status = [pathlib.Path(f"/proc/{node['pid']}/status").read_text() for node in self.cluster.reload()["nodes"]]
        memory = [int(re.search(r"VmHWM:\s+(\d+)", text)[1]) / 1024 for text in status]
        return {"bench": bench, "backlog": BACKLOG, "behind_backlog": behind, "packed": packed,
                "memory_mib_max": round(max(memory))}

    def bench(self, *options):
        env = {**clusters.own_environment(), "BESSEMER_DIR": str(self.cluster.directory)}
        command = [self.cluster.binary, "bench", "tasks", "--timed", "300", "--empty", "3000", *map(str, options), "--json"]
        done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=200)
        if done.returncode != 0:
            raise clusters.Failed(f"the bench failed: {done.stderr}")
        return json.loads(done.stdout)

    def run(self):
        # These must end with the lease. An upload through /2 keeps the setting.
        for name in "long", "beating":
            self.cluster.cli("code", "upload", name, "--command", "true", "--disconnect-grace-secs", "0")
        for name in WORK:
            self.upload(name)
        ids, killed = self.run_killed()
        for number in range(self.options.pauses):
            ids += self.stand_still("long", number, lambda pid: [pid])
        for number in range(self.options.cuts):
            ids += self.cut_off(number)
        frozen = []
        for number in range(self.options.frozen):
            frozen += self.stand_still("beating", number, with_children)
        result = self.judge(ids, self.wait(ids + frozen), killed)
        for runner in self.far:
            runner.process.terminate()
            runner.process.wait(20)
        return result | {"pauses": self.options.pauses, "cuts": self.options.cuts} | self.overlap(frozen)

    def runner(self, place):
        """A machine that is no node, or what begins there anew."""
        group = FAR_GROUP + place if os.getuid() == 0 else None
        # It shares its engine with a node.
        engine = ["--container-engine", str(self.engines[place].socket.parent / "door")] if self.engines else []
        words = ["--pools", FAR, "--container-idle-ms-max", str(IDLE_MS), *engine]
        return remote.Runner(self, f"far-{place}", words=words, group=group)

    def run_killed(self):
        ids, killed, count = [], 0, self.options.tasks
        self.far = [self.runner(place) for place in (0, 1)]
        batch = max(1, count // (self.options.kills + 1))
        while len(ids) < count or killed < self.options.kills:
            if len(ids) < count:
                pool = random.choice(["default", FAR])
                ids += self.submit("short", min(batch, count - len(ids)), key=f"batch-{len(ids)}", pool=pool)
            if killed < self.options.kills:
                time.sleep(random.uniform(0.2, 1.5))
                killed += self.kill(random.choice([1, 2, 3]))
                time.sleep(random.uniform(0.2, 2.0))
        return ids, killed

    def kill(self, node):
        """Kills or stops a node, and notes which workers it leaves running; or kills the engine of containers. Gives
        how many were killed."""
        if self.engines and random.random() < ENGINES:
            engine = random.choice(self.engines)
            engine.kill()
            engine.start()
            return 1
        if random.random() < RUNNERS:
            place = random.randrange(len(self.far))
            self.far[place].process.kill()
            self.far[place].process.wait()
            self.note_caught(self.folder, f"far-{place}/*/attempts/*")
            self.far[place] = self.runner(place)
            return 1
        # None while it starts again.
        pid = self.cluster.node(node)["pid"]
        is_stopped = pid is not None and random.random() < STOPS
        if is_stopped:
            os.kill(pid, signal.SIGTERM)
            clusters.wait_until("it has stopped", 20, lambda: not clusters.process_is(pid, "bessemer"), 0.01)
        else:
            self.cluster.kill(node)
        self.note_caught(self.cluster.directory, f"node-{node}/data/runner/*/attempts/*")
        self.stops += is_stopped
        return 0 if is_stopped else 1

    def note_caught(self, folder, homes):
        """Attempts that run in directories like `homes`, while who has them does not."""
        running = [home for home in folder.glob(homes) if (home / "started").exists() and not (home / "exit").exists()]
        self.caught.update(tuple(home.name.rsplit("-", 1)) for home in running)

    def stand_still(self, name, number, of_node):
        """Two tasks a node, and what `of_node` says of the next one stands still."""
        for node in (1, 2, 3):
            self.cluster.wait_node(node)
        ids = self.submit(name, 6)
        clusters.wait_until("they run", 60, lambda: self.running(ids))
        stopped = of_node(self.cluster.node(number % 3 + 1)["pid"])
        for pid in stopped:
            tell(pid, signal.SIGSTOP)
        time.sleep(PAUSE_S)
        # Workers first: they run for as long as it takes their guards to see the clock.
        for pid in reversed(stopped):
            tell(pid, signal.SIGCONT)
        return ids

    def cut_off(self, number):
        """Tasks of machines that are no nodes, and nothing that one of those sends arrives."""
        ids = self.submit("long", 4, pool=FAR)
        clusters.wait_until("they run", 60, lambda: self.running(ids))
        group = FAR_GROUP + number % 2
        subprocess.run(filtering("-A", group), check=True)
        try:
            time.sleep(PAUSE_S)
        finally:
            subprocess.run(filtering("-D", group), check=True)
        return ids

    def running(self, ids):
        said = (self.directory / "said").read_text().split()
        return all(task in said for task in ids)

    def overlap(self, ids):
        """For how long workers of a frozen machine ran on once the next attempt had begun."""
        if not ids:
            return {}
        beats = {task: {} for task in ids}
        for path in (self.directory / "beats").iterdir():
            task, attempt = path.name.rsplit("-", 1)
            beats[task][int(attempt)] = [float(line) for line in path.read_text().split()]
        spans = []
        for attempts in beats.values():
            again = min((times[0] for number, times in attempts.items() if number > 1), default=None)
            if again is not None:
                late = [beat for beat in attempts[1] if beat > again]
                spans.append(1000 * (late[-1] - late[0]) if late else 0)
        return {"frozen": self.options.frozen, "frozen_workers": len(spans),
                "frozen_ran_on": sum(span > 0 for span in spans),
                "frozen_ran_on_ms_max": round(max(spans, default=0), 1)}

    def wait(self, ids):
        deadline = time.monotonic() + PATIENCE_S
        while True:
            states = {}
            for page in range(len(ids) // 100 + 1):
                listed = expect(self.ask("GET", f"/tasks?per_page=100&page={page}"))["tasks"]
                states.update({task["id"]: task["status"] for task in listed})
            counted = collections.Counter(states[task] for task in ids)
            if counted["complete"] + counted["error"] == len(ids):
                return states
            if time.monotonic() > deadline:
                raise clusters.NotRecovered(f"tasks do not end: {dict(counted)}")
            time.sleep(0.3)

    def judge(self, ids, states, killed):
        said = collections.Counter((self.directory / "said").read_text().splitlines())
        starts = {line: count for line, count in said.items() if line.startswith("start")}
        problems = [f"{line}: {count} times" for line, count in starts.items() if count > 1]
        # Of a frozen machine they are measured.
        problems += [line for line in said if line.startswith("overlap") and line.split()[1] in ids]
        ended = {tuple(line.split()[1:]) for line in said if line.startswith("end")}
        wrote = collections.defaultdict(str)
        for line in said:
            word, *attempt = line.split()
            count = int(word.partition("-")[2] or 0)
            wrote[tuple(attempt)] += "".join(f"{number}\n" for number in range(1, count + 1)) + line + "\n"
        tasks_ended = {task for task, _ in ended}
        problems += [f"{task} is complete and never ended" for task in ids
                     if states[task] == "complete" and task not in tasks_ended]
        problems += [f"{task} ended in error" for task in ids if states[task] == "error"]
        problems += [f"the log of {task} is {log[-200:]!r}" for task, log in self.logs(ids, states)
                     if log not in [wrote[one] for one in ended if one[0] == task]]
        attempts = {tuple(line.split()[1:]) for line in starts}
        # Those after which there was no other attempt.
        survived = [one for one in self.caught & ended if (one[0], str(int(one[1]) + 1)) not in attempts]
        if len(self.caught) >= 10 and not survived:
            problems.append("no worker outlived its node")
        problems += self.left()
        return {"tasks": len(ids), "kills": killed, "stops": self.stops, "attempts": len(starts), "caught": len(self.caught),
                "survived": len(survived), "problems": problems}

    def logs(self, ids, states):
        for task in ids:
            if states[task] == "complete":
                yield task, expect(self.ask("GET", f"/tasks/{task}/log"))["text"]

    def left(self):
        """What is left of tasks on any node, after a while."""
        def look():
            places = [self.cluster.directory.glob("node-*/data/runner/*"), self.folder.glob("far-*/*")]
            files = [file for runner in itertools.chain(*places) for file in [*runner.glob("attempts/*"), *runner.glob("removed/*")]]
            groups = [group for groups in workers.groups_left(self.options.dir.absolute()) for group in groups]
            workers_left = [f"process {pid}" for pid in self.workers_left()]
            return [*map(str, files), *map(held, groups), *workers_left, *self.left_of_containers()]
        try:
            clusters.wait_until("nothing is left", CLEAN_WITHIN_S, lambda: not look(), 0.5)
        except clusters.Failed:
            return [f"is left after {CLEAN_WITHIN_S} s: {one}" for one in look()]
        return []

    def workers_left(self):
        return [pid for pid, _, command in processes() if str(self.directory) in command and "bash -c" in command]

    def left_after_all(self):
        """What is left when the cluster has ended."""
        own = [str(self.cluster.directory), str(self.directory)]
        left = [f"process {pid}: {command[:80]}" for pid, _, command in processes()
                if pid not in self.before and any(path in command for path in own)
                and ("shim" in command or "bash -c" in command)]
        left += [held(inner) for group in workers.groups(self.options.dir.absolute()) for inner in [group, *group.glob("*/")]]
        left += self.left_of_containers()
        mounts = pathlib.Path("/proc/self/mountinfo").read_text().splitlines()
        return left + [f"mount {line}" for line in mounts if own[0] in line and "/engine-" not in line]

    def left_of_containers(self):
        """An engine that is killed while it makes one forgets its link, control groups, processes and mounts."""
        left = [f"directory {path}" for path in self.cluster.directory.glob("node-*/data/runner/*/boxes/*")]
        left += [f"directory {path}" for path in self.folder.glob("far-*/*/boxes/*")]
        left += [held(group) for group in containers.groups() - self.groups_before if self.engines]
        for engine in self.engines:
            links = subprocess.run(["ip", "-n", engine.network, "-brief", "link"], check=True, capture_output=True, text=True).stdout
            left += [f"container or network {name}" for name in engine.left()]
            left += [f"process {pid} of an engine" for pid in engine.parents()]
            left += [f"mount {place}" for place in engine.remains()]
            left += [f"link {link}" for link in links.splitlines() if not link.startswith("lo ")]
        return left


def give(cluster, sockets):
    """Gives each node its engine, of which it hears when it starts again."""
    for node, socket in enumerate(sockets, 1):
        cluster.machines[node].environment = {
            "BESSEMER_CONTAINER_ENGINE": str(socket), "BESSEMER_RUNNER_SLOTS": "4", "BESSEMER_CONTAINER_IDLE_MS_MAX": str(IDLE_MS)}
        cluster.kill(node)
        cluster.wait_node(node)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True, type=pathlib.Path)
    parser.add_argument("--dir", required=True, type=pathlib.Path)
    parser.add_argument("--tasks", type=int, default=200)
    parser.add_argument("--kills", type=int, default=5)
    parser.add_argument("--pauses", type=int, default=0, help="nodes that stand still, with long tasks")
    parser.add_argument("--cuts", type=int, default=0, help="machines that are no nodes and are cut off")
    parser.add_argument("--frozen", type=int, default=0, help="machines that do")
    parser.add_argument("--containers", action="store_true", help="workers run in containers")
    parser.add_argument("--losing", type=float, default=0, help="share of the engines' answers that are lost")
    parser.add_argument("--bench", action="store_true", help="measure how soon tasks begin, at the end")
    parser.add_argument("--seed", type=int, default=None)
    parser.add_argument("--result", type=pathlib.Path)
    options = parser.parse_args()
    if options.containers and containers.missing():
        skips.stop("tasks in containers", containers.missing())
    if options.cuts and not can_cut_off():
        skips.report("partitioned runners", "needs root, ip, and iptables with its owner match")
        options.cuts = 0
    seed = options.seed if options.seed is not None else random.randrange(1 << 30)
    random.seed(seed)
    began = time.monotonic()
    try:
        cluster = clusters.Cluster(options.binary, options.dir, fresh=True)
        if options.containers:
            cluster.claim()
            cluster = lab.Lab(options.binary, options.dir / "cluster", networks_only=True)
        work = options.dir.absolute() / "outside"
        with contextlib.ExitStack() as stack:
            count = 3 if options.containers else 0
            engines = [stack.enter_context(containers.Engine(options.dir)) for _ in range(count)]
            doors = [losing.Door(engine.socket.parent / "door", engine.socket, options.losing) for engine in engines]
            run = Run(cluster, work, options, engines)
            token = secrets.token_hex(32)
            run.token.write_text(token)
            cluster.extra_environment = {
                "BESSEMER_TASKS_ON_STOP": "keep", "BESSEMER_RUNNER_TOKENS_FILE": str(run.token)}
            with cluster:
                give(cluster, [door.path for door in doors])
                result = run.run()
                if options.bench:
                    result |= run.benches()
            if not options.bench:
                # One of those that waited may still run, and goes on when its node is stopped.
                result["problems"] += run.left_after_all()
                result["problems"] += cluster.wrongs if engines else []
                result["answers_lost"] = sum(door.lost for door in doors)
    except clusters.Failed as failure:
        print(f"    seed {seed}", flush=True)
        clusters.exit_failed(failure)
    result |= {"seed": seed, "seconds": round(time.monotonic() - began, 1)}
    if options.result:
        options.result.write_text(json.dumps(result, indent=2) + "\n")
    for problem in result["problems"][:20]:
        print(f"    FAILED {problem}")
    print(f"{result['tasks']} tasks, {result['kills']} nodes killed, {result['stops']} stopped, {options.pauses} paused,"
          f" {options.cuts} others cut off,"
          f" {result['attempts']} attempts; {result['survived']} of {result['caught']} outlived their node,"
          f" {len(result['problems'])} problems, {result['seconds']} s")
    if options.frozen:
        print(f"{result['frozen_ran_on']} of {result['frozen_workers']} workers of a frozen machine ran on"
              f" once the next attempt had begun, for {result['frozen_ran_on_ms_max']} ms at most")
    sys.exit(1 if result["problems"] else 0)


if __name__ == "__main__":
    main()
