"""Puts the figures of docs/figures/*.json between the marks of docs/performance.md.

Every number in that page comes from a file that `./dev nightly` or `./dev peers` wrote; nothing is
typed by hand.
"""

import argparse
import collections
import json
import pathlib
import sys

from bench import PARTS

ROOT = pathlib.Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/performance.md"
EVIDENCE = ROOT / "docs/evidence/README.md"
BEGIN, END = "<!-- figures begin: ./dev nightly -->", "<!-- figures end -->"


def read(name):
    path = ROOT / "docs/figures" / name
    return json.loads(path.read_text()) if path.exists() else None


def bench_rows(figures):
    machine = figures["machine"]
    rows = [
        f"Three nodes and the clients on one machine: {machine['cores']} cores, "
        f"{machine['processor']}, Linux {machine['kernel']}. Bodies of {figures['body_bytes']} bytes; "
        f"medians of {figures['rounds']} rounds.",
        "",
        "| door | clients | messages at once | queues | messages/s | of what the disks allow "
        "| processor µs a message: node, clients | p50, p99 ms per step |",
        "|---|---|---|---|---|---|---|---|",
    ]
    for row in figures["loads"]:
        load = row["load"]
        steps = ", ".join(step_text(name, row) for name in ("post", "reserve", "delete"))
        rows.append(
            f"| {'gRPC streams' if load['streams'] else 'HTTP'} | {load['clients']} "
            f"| {load['batch']} | {load['queues']} | {row['messages_per_s']:.0f} "
            f"| {row['limit_share']:.0%} of {row['limit_per_s']:.0f} "
            f"| {row['node_us']:.0f}, {row['client_us']:.0f} | {steps} |"
        )
    hours = figures["load_seconds"] / 3600
    rows += ["", f"False elections under this load: {figures['false_elections']} in "
                 f"{hours:.2f} hours. Requests that failed: {sum(row['errors'] for row in figures['loads']):.0f}."]
    return rows


def parts_rows(figures):
    rows = ["Processor µs of a node for a message, in the runs above (`bessemer_step_cpu_seconds`). Steps are "
            "estimates; the whole is exact, and has openraft, tokio and RocksDB's threads, too.", "",
            f"| load | {' | '.join(PARTS)} | the whole |", f"|---|{'---|' * len(PARTS)}---|"]
    for row in figures["loads"]:
        load, parts = row["load"], [row[f"{part}_us"] for part in PARTS]
        cells = " | ".join(f"{us:.1f}" for us in [*parts, row["node_us"]])
        rows.append(f"| {'gRPC streams' if load['streams'] else 'HTTP'}, {load['clients']} × {load['batch']} | {cells} |")
    return rows


def step_text(name, result):
    step = result["steps"][name]
    return f"{name} {step['p50_ms']:.1f}, {step['p99_ms']:.1f}"


def hotspots_rows(figures):
    rows = ["Of the nodes' processor time, by what it is spent for; in brackets what of it the kernel does."]
    for load in figures["loads"]:
        asked = load["load"]
        parts = [f"{row['part']} {row['share']:.0%} ({row['kernel']:.0%})" for row in load["parts"]]
        rows += ["", f"**{'gRPC streams' if asked['streams'] else 'HTTP'}, {asked['clients']} clients, {asked['batch']} at once**, "
                     f"{load['messages_per_s']:.0f} messages/s while it was watched: {', '.join(parts)}."]
    return rows


def peers_rows(figures):
    """The first row is Bessemer over HTTP, which the others are compared with."""
    machine, loads = figures["machine"], figures["loads"]
    heads = [
        f"{load['clients']} clients, {load['batch']} at once, {load['queues']} queues: messages/s"
        for load in loads
    ]
    rows = [
        f"Three nodes of each and their clients, one queue after the other on one machine: "
        f"{machine['cores']} cores, {machine['processor']}, Linux {machine['kernel']}. Bodies of "
        f"{figures['body_bytes']} bytes; medians of {len(figures['rows'][0]['rounds'])} rounds of {loads[0]['secs']} s. "
        f"In brackets: how many times as many Bessemer does over HTTP.",
        "",
        f"| queue | a post is answered when it is | {' | '.join(heads)} | errors |",
        f"|---|---|{'---|' * len(loads)}---|",
    ]
    ours = [load["messages_per_s"] for load in figures["rows"][0]["loads"]]
    for row in figures["rows"]:
        rates = [load["messages_per_s"] for load in row["loads"]]
        cells = [f"{rate:.0f} ({our / rate:.1f})" for rate, our in zip(rates, ours)]
        errors = sum(load["errors"] for load in row["loads"])
        rows.append(f"| {row['name']} | {row['answered']} | {' | '.join(cells)} | {errors} |")
    if figures["left_out"]:
        rows += ["", f"**Left out, for they were not there: {', '.join(figures['left_out'])}.**"]
    return rows


def kill_rows(figures):
    rows = [
        f"{figures['rounds']} rounds of the leader, a follower, all three nodes in "
        f"{figures['seconds']:.0f} s: {figures['operations']} operations, "
        f"{figures['info_share']:.2%} of unknown outcome, verdict **{figures['verdict']}**.",
        "",
    ]
    return rows + recovery_rows(figures)


def recovery_rows(figures):
    rows = ["| lost | times | first write p50 s | p99 s | max s |", "|---|---|---|---|---|"]
    for kind, values in figures["recovery"].items():
        rows.append(
            f"| {kind} | {values['kills']} | {values['first_write_s_p50']} "
            f"| {values['first_write_s_p99']} | {values['first_write_s_max']} |"
        )
    return rows


def chaos_rows(runs):
    """Sums over all runs of `jepsen/runs.py`."""
    faults, chances, times = collections.Counter(), collections.Counter(), collections.defaultdict(list)
    for run in runs:
        faults.update(run["faults"])
        chances.update(run["chances"])
        for kind, some in run["first_write_ms"].items():
            times[kind] += some
    valid = sum(run["verdict"] == "valid" for run in runs)
    rows = [
        f"{len(runs)} runs of {sum(run['seconds'] for run in runs) / 60:.0f} minutes together, {valid} of them valid: "
        f"{sum(run['operations'] for run in runs):,} operations of clients, {faults.total():,} faults of {len(faults)} kinds: "
        f"{', '.join(f'{kind} {count}' for kind, count in faults.most_common())}.",
        "",
        f"How often each rule could have been broken: {', '.join(f'{name} {count:,}' for name, count in chances.most_common())}.",
        "",
        "[Each run, and why some were not valid](evidence/README.md). Most shared their machine with other runs, and a fault may "
        "meet nodes that are not well yet: so these times are longer than those above.",
        "",
        "| fault | times | first write elsewhere or again, p50 s | p99 s | max s |",
        "|---|---|---|---|---|",
    ]
    for kind, some in sorted(times.items()):
        some.sort()
        at = lambda percent: some[max(0, -(-len(some) * percent // 100) - 1)] / 1000  # noqa: E731
        rows.append(f"| {kind} | {len(some)} | {at(50):.2f} | {at(99):.2f} | {some[-1] / 1000:.2f} |")
    return rows


def evidence_rows(runs):
    """Each run of `jepsen/runs.py`."""
    rows = ["| seed | nodes | minutes | work beside the queues | operations | faults, kinds | verdict | history |", "|---|---|---|---|---|---|---|---|"]
    for run in runs:
        work = ", ".join(name for name in run["workloads"] if name != "queues")
        verdict = f"{run['verdict']}: {run['why']}" if run.get("why") else run["verdict"]
        history = f"[{run['history'].split('.')[0]}]({run['history']})" if run.get("history") else ""
        rows.append(f"| {run['seed']} | {run['nodes']} | {run['seconds'] / 60:.1f} | {work} | {run['operations']:,} "
                    f"| {sum(run['faults'].values())}, {len(run['faults'])} | {verdict} | {history} |")
    return rows


def ruin_rows(figures):
    return [f"Bits were flipped on the disks of all three nodes, each time elsewhere: {figures.get('served', 0)} clusters served again "
            f"with all that they had acknowledged, {figures.get('refused', 0)} refused and said why, {figures.get('violation', 0)} lied. "
            "Nodes do not mend each other's files: with two of three damaged, it takes a backup."]


def scale_rows(figures):
    sizes = figures["sizes"]
    rows = [
        f"{sizes['lapses']} reservations that lapse at once, {sizes['polls']} waiting long polls, "
        f"{sizes['cleared']} messages cleared, {sizes['parked']} behind one ordering key; a few "
        f"other clients go on at every node meanwhile. Verdict **{figures['verdict']}**.",
        "",
        "| event | seconds | others' requests | p50 ms | p99 ms | max ms |",
        "|---|---|---|---|---|---|",
    ]
    for name, event in figures["events"].items():
        others = event["probe"]
        rows.append(
            f"| {name} | {event['seconds']:.1f} | {others['requests']} | {others['p50_ms']} "
            f"| {others['p99_ms']} | {others['max_ms']} |"
        )
    return rows


def backlog_rows(figures):
    times = lambda one: f"{one['p50_ms']}, {one['p99_ms']}, {one['p99_of_all_ms']}"  # noqa: E731
    start = lambda one: f"{one['start_s']:.2f} ({one['start_s_max']:.2f} at most)"  # noqa: E731
    soon, later = figures["reserves"], figures["reserves_later"]
    seconds = figures["seconds"]
    free = figures["free_again_s"]
    return [
        f"{figures['messages']} messages of 1 KiB wait in one queue of three nodes. Verdict **{figures['verdict']}**. "
        "Times of a reserve are in ms: p50 and p99 as medians of five rounds, then the p99 of all rounds together.",
        "",
        "| | empty | with the backlog |",
        "|---|---|---|",
        f"| reserve before the filling | {times(figures['reserves_before'])} | |",
        f"| right after it, in turns with an empty queue of the same cluster | {times(soon['short'])} | {times(soon['long'])} |",
        f"| once the nodes are idle, in turns with an empty cluster | {times(later['short'])} | {times(later['long'])} |",
        f"| memory of a node, MiB | {max(figures['memory_empty_mib'])} | {max(figures['memory_mib'])}; "
        f"{max(figures['memory_peak_mib'])} at most while it is filled and emptied |",
        f"| of it memtables and cache of entries meanwhile, MiB | | {figures['in_memory_mib']} at most |",
        f"| a leader that is killed with a full log answers again after, s | {start(figures['full_log_empty'])} | {start(figures['full_log'])} |",
        f"| state, and the log's files while it is filled, MiB | | {max(figures['state_mib'])}, {figures['log_filling_mib']} at most |",
        "",
        f"Filled in {seconds['filling']:.0f} s, emptied in {seconds['emptying']:.0f} s; "
        + (f"the disk was free again {free:.0f} s later." if free is not None
           else "**the disk was not free again within five minutes.**"),
    ]


def neighbors_text(figures):
    floods = {"usual": "64 clients of another", "many": "1,000", "batches": "16 that post by the hundred",
              "large": "1,000 that post by the hundred", "streams": "256 with gRPC streams", "stream_batches": "16 with streams and windows of a hundred"}
    beside = [f"{figures[f'{name}_p99_ms']} ms beside {who} ({figures[f'{name}_times']:.1f} times; they did {figures[f'{name}_per_s']} "
              "messages a second)" for name, who in floods.items() if f"{name}_times" in figures]
    steps = [f" Its {step}s: {', '.join(f'{times:.1f}' for times in some.values())} times." for step, some in figures.get("steps_times", {}).items()]
    rounds = [p99 for name, some in figures.get("rounds_p99_ms", {}).items() if name in floods for p99 in some]
    if rounds:
        over = sum(p99 > 2 * figures["alone_p99_ms"] for p99 in rounds)
        steps.append(f" In {over} of {len(rounds)} single rounds its posts took more than twice as long, {max(rounds):.1f} ms at most.")
    if "seconds" in figures:
        steps.append(f" Each round is timed for {figures['seconds']} s.")
    return f"p99 of a small project's posts is {figures['alone_p99_ms']} ms alone, {', '.join(beside)}.{''.join(steps)}"


def strain_rows(figures):
    """One line a part that was measured."""
    texts = {
        "idle": "**Idle**: {core_share:.1%} of a core and {memory_mib} MiB a node.",
        "one_client": "**One client**: a post takes {leader_p50_ms} ms at the leader, {follower_p50_ms} ms at a follower (p50).",
        "half_load": "**Half load**, {half_per_s:.0f} messages/s of {full_per_s:.0f}: posts take "
                     "{post_p50_ms} ms, p99 {post_p99_ms} ms.",
        "sick_follower": "**A sick follower**: {stopped:.0%} of the throughput is left when it stands "
                         "still, {slow:.0%} when it runs a tenth of the time.",
        "neighbors": "**A neighbor that floods**: {neighbors}",
        "unheld_neighbors": "**The same with `flood_delay_ms_max = 0`**: {neighbors}",
        "paced_neighbors": "**The same with `project_posts_per_s_max = {posts_per_s_max}`**: {neighbors}",
        "uploads": "**Uploads**: p99 of others' posts is {alone_p99_ms} ms alone, {beside_p99_ms} ms while packages "
                   "of 60 MiB are uploaded.",
        "many_names": "**Many names**: where a project has {queues} queues and {keys} ordering keys with one parked, p99 of a "
                      "request is {project_p99_ms[1]} ms in another project, {queues_p99_ms[1]} ms in any of those queues, and "
                      "{keys_p99_ms[1]} ms for the other keys; with a hundred of each {project_p99_ms[0]}, {queues_p99_ms[0]} and "
                      "{keys_p99_ms[0]} ms. Medians of the rounds' ratios: {project_times:.2f}, {queues_times:.2f}, {keys_times:.2f}. {memory_mib} MiB a node.",
        "full_log": "**A leader that is killed with a full log** ({log_mib} to {log_mib_max} MiB of files) answers again after {start_s:.1f} s "
                    "({start_s_max:.1f} s at most). Memtables and the cache of entries took {in_memory_mib} MiB together at most.",
        "short_log": "**A log that is always full**: {messages_per_s:.0f} messages/s, then {entries_per_s} entries/s, with snapshots and "
                     "purges without end (up to index {purged}); a follower installed {installed} under load; {ended} nodes ended, {errors} errors.",
    }

    def when(part):
        return f" ({part['day']}, {part['machine']['processor']})" if "day" in part else " (An earlier run.)"

    rows = [f"- {text.format(**figures[name], neighbors=neighbors_text(figures[name]) if 'neighbors' in name else '')}{when(figures[name])}"
            for name, text in texts.items() if name in figures]
    if "soak" in figures:
        soak = figures["soak"]
        spans = [f"{', '.join(str(most[name]) for most in soak['quarters'])} {what}" for name, what in [
            ("memory_mib", "MiB of memory"), ("disk_mib", "MiB of disk"), ("files", "open files")]]
        rows.append(f"- **{soak['seconds'] / 60:.0f} minutes at half load**, {soak['per_s']} messages/s: "
                    f"the most in each quarter was {'; '.join(spans)}. {soak['errors']} requests failed. Afterwards, idle: "
                    "{core_share:.1%} of a core and {memory_mib} MiB.".format(**soak["afterwards"]) + when(soak))
    return rows


def entries_rows(figures):
    return ["Three replicas in one process, with disks in memory and each request as an entry of its own, as in openraft's issue 2116: "
            "{entries:,} entries, {entries_per_s:,} a second, while a follower was cut off again and again and installed "
            "{installed} snapshots. No node ended, and no message was lost.".format(**figures)]


def catchup_rows(figures):
    seen = figures["figures"]
    rows = [
        f"{figures['state_mb']} MiB of state. Verdict **{figures['verdict']}**. "
        f"By log, after a short absence: {seen['(a) by log']['caught_up_s']} s.",
        "",
        "| node | caught up s | MiB | MiB/s | sender grows MiB | receiver grows MiB "
        "| writes meanwhile p50, p99 ms |",
        "|---|---|---|---|---|---|---|",
    ]
    for phase, name in [("b", "too far behind"), ("d", "new, in place of a lost one")]:
        moved, memory = seen[f"({phase}) by snapshot"], seen[f"({phase}) memory"]
        writes = seen[f"({phase}) write latency"]["during"]
        rows.append(
            f"| {name} | {moved['caught_up_s']} | {moved['snapshot_mib']} | {moved['mib_per_s']} "
            f"| {memory['sender']['anon_growth_mib']} | {memory['receiver']['anon_growth_mib']} "
            f"| {writes['p50_ms']}, {writes['p99_ms']} |"
        )
    return rows


def task_speed_rows(figures):
    bench, behind = figures["bench"], figures["behind_backlog"]
    row = lambda name, one: (  # noqa: E731
        f"| {name} | {one['first_instruction_p50_ms']:.1f}, {one['first_instruction_p99_ms']:.1f} "
        f"| {one['empty_tasks_per_min']:.0f} | {one['free_place_p50_ms']:.0f}, {one['free_place_p99_ms']:.0f} |")
    return [
        "Three nodes and their runners on one machine; each task is a process of its own.",
        "",
        "| tasks of another code that wait meanwhile | submit to first instruction, p50 and p99 ms "
        "| tasks that do nothing, a minute | until a place that a code may use again is taken, p50 and p99 ms |",
        "|---|---|---|---|",
        row("none", bench),
        row(f"{figures['backlog']:,}", behind),
        *([row(f"none; each task has a package of {figures['packed']['package_kib']} KiB", figures["packed"])] if "packed" in figures else []),
        "",
        f"A node takes {figures['memory_mib_max']} MiB of memory at most.",
    ]


def starts_rows(figures):
    ratio = lambda at_once: (  # noqa: E731
        f"{figures[f'tasks_per_min_{at_once}']} of {figures[f'bare_per_min_{at_once}']}")
    return [
        "One node with an engine of its own, and a bare client of the same engine in turns with it.",
        "",
        "| submit to first instruction, where a container waits | where none does "
        "| a bare client creates and starts one | tasks a minute of the bare client's containers, 2 and 4 at once |",
        "|---|---|---|---|",
        f"| {figures['hit_p50_ms']:.1f} ms, {figures['hit_max_ms']:.1f} at most | {figures['miss_p50_ms']:.0f} ms "
        f"| {figures['bare_p50_ms']:.0f} ms | {ratio(2)}, {ratio(4)} |",
        "",
        f"Of {figures['burst']} tasks at once, for which as many containers wait, the last began after "
        f"{max(figures['burst_ms'])} ms. A code that uses its containers again runs {figures['reused_per_min_4']} tasks a "
        f"minute, 4 at once. {figures['found']} tasks whose node was killed under them were heard again "
        f"{figures['found_ms']} ms after its next process began, and ended with whole logs.",
    ]


def many_rows(figures):
    row = lambda name, part: "| " + " | ".join(  # noqa: E731
        [name, *(str(figures[part].get(what, "")) for what in ("files_open", "memory_mib", "files", "containers", "engine_mib"))]) + " |"
    return [
        "One node with an engine of its own; each task has a new container, and a fifth as many between them use theirs again.",
        "",
        "| after | open files | memory of the node, MiB | files of its runner | containers | disk of the engine, MiB |",
        "|---|---|---|---|---|---|",
        row(f"{figures['many'] // 10:,} tasks", "first"),
        row(f"{figures['many']:,} tasks", "last"),
    ]


def pools_rows(figures):
    row = lambda name, part: (  # noqa: E731
        f"| {name} | {figures[part]['p50_ms']} | {figures[part]['p99_ms']} | {figures[part]['max_ms']} | "
        f"{', '.join(f'{times:.1f}' for times in figures[part]['times'])} | "
        f"{', '.join(f'{sum(pools.values()):.0f}' for pools in figures[part].get('flood_per_s', []))} |")
    return [
        f"Submit to first instruction of {figures['tasks']} tasks one by one, in a pool of which their project has reserved "
        "half of the slots. p50 and p99 are medians of the rounds."
        + (" From before `task_cpu_weight`: the nodes' own tasks took only idle time." if "tasks_of_nodes_give_way" in figures else ""),
        "",
        "| | p50 ms | p99 ms | longest ms | p99 as a multiple, in each round | tasks of the flood a second |",
        "|---|---|---|---|---|---|",
        row("nothing else runs", "idle"),
        row("another project has thousands of tasks waiting", "flooded"),
        row("the same, and the leader and a machine of the pool are killed at the beginning", "killed"),
    ]


def tasks_rows(figures):
    rows = [
        "| tasks while nodes were killed | nodes killed, paused, machines cut off | attempts | problems |",
        "|---|---|---|---|",
        f"| {figures['tasks']} | {figures['kills']}, {figures.get('pauses', 0)}, {figures.get('cuts', 0)} "
        f"| {figures['attempts']} | {len(figures['problems'])} |",
    ]
    if figures["problems"]:
        rows += ["", *(f"- {problem}" for problem in figures["problems"])]
    if "remark" in figures:
        rows += ["", figures["remark"]]
    limits = read("limits.json")
    if limits:
        rows += ["", f"A code that may run {limits['limit']} tasks at once, for {limits['seconds'] / 60:.0f} minutes "
                 f"with always more to do, while {limits['kills']} nodes were killed: {limits['runs']} tasks, never "
                 f"more than {limits['most_running']} at once in {limits['samples']} looks and by their own locks. "
                 f"Between two of them {limits['idle_ms_p50']:.0f} ms (p50) and {limits['idle_ms_p99']:.0f} ms (p99)."]
    idle = read("idle.json")
    if idle:
        rows += ["", f"While all nodes lived, for {idle['seconds'] / 60:.0f} minutes: {idle['idle_ms_p50']:.0f} ms (p50) and "
                 f"{idle['idle_ms_p99']:.0f} ms (p99)."]
    deaths = read("deaths.json")
    if deaths:
        rows += ["", f"{deaths['deaths']} times a node died and stayed away: its {deaths['tasks']} tasks ran on another one "
                 f"{deaths['again_s_p50']} s later (p50; p99 {deaths['again_s_p99']} s, at most {deaths['again_s_max']} s)."]
    boxed = read("containers.json")
    if boxed:
        rows += ["", f"In containers, where each node has an engine of its own: {boxed['tasks']} tasks, {boxed['kills']} "
                 f"kills of nodes and engines, {boxed['pauses']} nodes that stood still, {boxed.get('answers_lost', 0)} answers "
                 f"of engines lost, {boxed['attempts']} attempts, {len(boxed['problems'])} problems. It would be one "
                 "if a container, network, link, mount, control group or directory were left after 60 s, while the nodes run on."]
    if "caught" in figures:
        rows += ["", f"Of {figures['caught']} workers whose node was killed under them, {figures['survived']} "
                 "went on when it was back."]
    if "frozen" in figures:
        rows += ["", f"A machine that stood still as a whole for longer than a lease: {figures['frozen_ran_on']} "
                 f"of {figures['frozen_workers']} workers ran on once the next attempt had begun, "
                 f"for {figures['frozen_ran_on_ms_max']} ms at most."]
    return rows


def body():
    rows = []
    for title, name, write in [
        ("### Cycles", "bench.json", bench_rows),
        ("### The same on a faster machine, before decision 0030", "bench-faster.json", bench_rows),
        ("### The same on a slower machine, before decision 0029", "bench-before.json", bench_rows),
        ("### Where the time goes, by counters", "bench.json", parts_rows),
        ("### Where the time goes, by `perf`", "hotspots.json", hotspots_rows),
        ("### Beside other queues", "peers.json", peers_rows),
        ("### Tasks", "task-speed.json", task_speed_rows),
        ("### Tasks in containers", "starts.json", starts_rows),
        ("### Many tasks in containers", "many.json", many_rows),
        ("### Slots of one's own", "pools.json", pools_rows),
        ("### The same in containers that are used again", "pools-containers.json", pools_rows),
        ("### The same with a new container for each task", "pools-fresh.json", pools_rows),
        ("### Tasks while nodes are killed", "tasks.json", tasks_rows),
        ("### After kill -9", "kill.json", kill_rows),
        ("### After a power cut", "power.json", kill_rows),
        ("### Until another node takes a write", "recovery.json", recovery_rows),
        ("### Everything that can go wrong", "chaos.json", chaos_rows),
        ("### Disks that are all damaged", "ruin.json", ruin_rows),
        ("### Many at once", "scale.json", scale_rows),
        ("### A long backlog", "backlog.json", backlog_rows),
        ("### A backlog ten times as long", "backlog-large.json", backlog_rows),
        ("### Under strain", "strain.json", strain_rows),
        ("### The same on a slow machine, before nodes told each other of floods", "strain-slow.json", strain_rows),
        ("### Many entries", "entries.json", entries_rows),
        ("### A node that comes back by snapshot", "catchup.json", catchup_rows),
    ]:
        figures = read(name)
        rows += ["", title, ""]
        rows += write(figures) if figures else ["Not measured yet."]
    return "\n".join(rows) + "\n\n"


def put(page, figures):
    text = page.read_text()
    if text.count(BEGIN) != 1 or text.count(END) != 1:
        sys.exit(f"{page} needs one {BEGIN!r} and one {END!r}")
    before, rest = text.split(BEGIN)
    page.write_text(before + BEGIN + "\n" + figures + END + rest.split(END)[1])


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--write", action="store_true", help="else only print the figures")
    options = parser.parse_args()
    if not options.write:
        return print(body())
    put(PAGE, body())
    put(EVIDENCE, "\n".join(["", *evidence_rows(read("chaos.json")), "", ""]))


if __name__ == "__main__":
    main()
