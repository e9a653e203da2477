"""Prints a Mermaid bar chart for docs/project/performance.md from a benchmark's JSON result.

Example: python3 tests/bench/charts.py peers peers.json
"""

import argparse
import json
import pathlib
import statistics
from typing import Any

# The title of each chart of jobs.py, and the part's name in its result.
JOB_CHARTS = {
    "jobs": ("Empty jobs, 4 processes of 8", "empty jobs"),
    "wide": ("Empty jobs, 4 processes of 100", "empty jobs, 100 at once"),
}
JOB_SYSTEMS = ("Bessemer", "PgQueuer", "Taskiq", "Dramatiq", "BullMQ")


def chart(title: str, unit: str, bars: dict[str, float]) -> str:
    labels = [f"{label.replace('`', '')}: {value:,.0f}" for label, value in bars.items()]
    config = {"xyChart": {"width": 900, "height": 120 + 40 * len(bars)}}
    return f"""\
```mermaid
%%{{init: {json.dumps(config)}}}%%
xychart-beta horizontal
    title "{title}"
    x-axis {json.dumps(labels)}
    y-axis "{unit}" 0 --> {1.1 * max(bars.values()):.0f}
    bar {[round(value) for value in bars.values()]}
```"""


def peers(result: dict[str, Any], batched: bool) -> str:
    index = [load["batch"] > 1 for load in result["loads"]].index(batched)
    load = result["loads"][index]
    size = f"batches of {load['batch']}" if batched else "single messages"
    bars = {row["name"]: row["loads"][index]["messages_per_s"] for row in result["rows"]}
    return chart(f"{load['clients']} clients, {size}", "messages per second", bars)


def jobs(result: dict[str, Any], title: str, part: str) -> str:
    bars = {
        system: statistics.median(one["jobs"] / one["seconds"] for one in rounds)
        for system in JOB_SYSTEMS
        if (rounds := result.get(f"{part}, {system}"))
    }
    if not bars:
        raise KeyError(part)
    return chart(title, "jobs per second", bars)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=("peers", *JOB_CHARTS), help="the chart")
    parser.add_argument("result", type=pathlib.Path, help="its JSON result")
    parser.add_argument("--batched", action="store_true", help="peers: chart the batched load")
    options = parser.parse_args()
    try:
        result = json.loads(options.result.read_text())
        if options.name == "peers":
            print(peers(result, options.batched))
        else:
            print(jobs(result, *JOB_CHARTS[options.name]))
    except (OSError, ValueError, KeyError) as error:
        parser.error(f"cannot read a result of {options.name} from {options.result}: {error!r}")


if __name__ == "__main__":
    main()
