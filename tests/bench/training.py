"""Work for a program that counts which ways it takes: by those counts the one that is shipped is laid out.

What is not done here is compiled to be small rather than fast. So beside the loads of the bench there are tasks, and the
storage alone, which would else be an easy measure. Only processes that end by themselves write their counts.
"""

import argparse
import sys

import bench
import cluster as clusters


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--binary", required=True)
    parser.add_argument("--dir", required=True)
    parser.add_argument("--secs", type=int, default=4, help="of each load")
    options = parser.parse_args()
    bench.share_machine()
    try:
        with clusters.Cluster(options.binary, options.dir, fresh=True) as cluster:
            cluster.wait_leader()
            for load in bench.LOADS:
                print(f"    {load}: {bench.bench(options, cluster, load)['messages_per_s']:.0f} messages/s", flush=True)
            who = ["--url", cluster.urls[0], "--token", cluster.info["token"], "--project", cluster.info["project_id"]]
            bench.run([options.binary, "bench", "tasks", "--json", "--timed", 100, "--empty", 500, *who], 120)
            bench.limit(options, 100)
    except clusters.Failed as failure:
        sys.exit(f"training failed: {failure}")


if __name__ == "__main__":
    main()
