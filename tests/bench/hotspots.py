"""Which part of the program the processors work for under a load: samples of `perf`, by their stacks.

A sample belongs to the part that the innermost of its frames names; what the kernel does for a part counts
for it. Needs `perf` (Debian: linux-perf) and the right to use it.
"""

import collections
import itertools
import json
import pathlib
import shutil
import subprocess
import sys
import time

import bench
import testkit as clusters
import driver
from testkit import skips

# (through streams, clients, messages per request, queues), as in bench.py
LOADS = [(False, 64, 1, 8), (False, 16, 100, 4), (True, 256, 1, 8), (True, 16, 100, 4)]
SAMPLES_PER_S = 199
STACK_BYTES = 16384
WARM_S, SAMPLED_S = 3, 6
DOOR = "door: calls and streams"
# Innermost first: a frame of the log inside one of openraft is the log's.
PARTS = [
    ("append: log and device", ["bessemer_log::", "log_driver"]),
    ("apply", ["bessemer_engine::", "replica::state_machine", "replica::book", "core::sm::worker"]),
    ("network between nodes", ["tcp_net", "replica::session", "replica::server", "replica::link",
                               "replica::network", "openraft::replication"]),
    ("agreement (openraft)", ["openraft"]),
    ("propose", ["bessemer_replica::"]),
    ("use cases", ["bessemer_service::"]),
    (DOOR, ["bessemer_gateway::", "hyper", "axum", "http::", "h2::", "tonic", "serde_json"]),
    ("state on disk", ["rocksdb"]),
]
# Only of what is the door's: nodes read from each other with the same words.
OF_DOOR = [
    ("door: read and parse", ["httparse", "serde_json::de", "poll_read", "framed_read", "codec::decode", "merge_field"]),
    ("door: respond", ["serde_json::ser", "poll_write", "poll_flush", "poll_send", "framed_write", "codec::encode"]),
]
# Whatever uses it, it is in every stack: it counts where nobody else does.
RUNTIME = ("waiting and waking (tokio)", ["tokio", "mio::", "futex_do_wait", "epoll"])
KERNEL = ["do_syscall_64", "asm_"]


def record(pids, path):
    command = ["perf", "record", "-e", "cpu-clock", "-F", SAMPLES_PER_S, "-o", path,
               "--call-graph", f"dwarf,{STACK_BYTES}", "-p", ",".join(map(str, pids)),
               "--", "sleep", SAMPLED_S]
    subprocess.run([str(word) for word in command], check=True, capture_output=True, timeout=60)
    command = ["perf", "script", "-i", str(path), "--no-inline", "-F", "comm,tid,ip,sym"]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=300).stdout


def stacks(text):
    """Frames of each sample, the innermost first."""
    for sample in text.split("\n\n"):
        lines = sample.strip("\n").split("\n")[1:]
        if lines:
            yield [line.split(None, 1)[-1] for line in lines]


def innermost(frames, parts):
    return next((name for frame in frames for name, words in parts if any(word in frame for word in words)), None)


def part_of(frames):
    part = innermost(frames, PARTS) or innermost(frames, [RUNTIME]) or "other"
    if part != DOOR:
        return part
    # All that a stream does is called by what encodes its answers.
    own = itertools.takewhile(lambda frame: "Stream>::poll_next" not in frame or "bessemer_gateway" not in frame, frames)
    return innermost(own, OF_DOOR) or DOOR


def shares(text):
    """Share of all samples by part, with what of it the kernel did; the largest first."""
    counts, kernel, total = collections.Counter(), collections.Counter(), 0
    for frames in stacks(text):
        part = part_of(frames)
        total += 1
        counts[part] += 1
        kernel[part] += any(word in frame for frame in frames for word in KERNEL)
    return [{"part": part, "share": round(count / total, 3), "kernel": round(kernel[part] / count, 2)}
            for part, count in counts.most_common()]


def profile(options, cluster, load):
    """Runs one load and samples the nodes in its middle."""
    words = bench.command(options, cluster, load)
    process = subprocess.Popen(words, env=clusters.own_environment(), stdout=subprocess.PIPE)
    time.sleep(WARM_S)
    pids = [node["pid"] for node in cluster.info["nodes"]]
    parts = shares(record(pids, pathlib.Path(options.dir).with_suffix(".perf")))
    result = json.loads(process.communicate(timeout=90)[0].splitlines()[-1])
    return {"load": dict(zip(("streams", "clients", "batch", "queues"), load)),
            "messages_per_s": result["messages_per_s"], "parts": parts}


def main():
    options = driver.arguments(__doc__).parse_args()
    options.secs = WARM_S + SAMPLED_S + 2
    if not shutil.which("perf"):
        skips.stop("hotspots", "perf is missing: install linux-perf")
    try:
        with clusters.Cluster(options.binary, options.dir, fresh=True) as cluster:
            cluster.wait_leader()
            loads = [profile(options, cluster, load) for load in LOADS]
    except (clusters.Failed, subprocess.SubprocessError) as failure:
        sys.exit(f"no samples: {failure}")
    for load in loads:
        print(f"    {load['load']}: {load['messages_per_s']:.0f} messages/s")
        for row in load["parts"]:
            print(f"      {row['share']:6.1%}  {row['part']} (kernel {row['kernel']:.0%})")
    driver.report(options, {"loads": loads})


if __name__ == "__main__":
    driver.run(main)
