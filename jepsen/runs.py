"""What runs under faults have shown, a line for each: their sums are published, and their seeds repeat them.

Not here: how the sums are shown (`tests/figures.py`).
"""

import json
import pathlib

import check
import history as histories


def summary(lines, result):
    """What is kept of a run. Times in milliseconds."""
    history = histories.History(lines)
    times, faults = check.first_writes(history), history.of("fault")
    return {
        **{name: result[name] for name in ("seed", "nodes", "seconds", "workloads", "verdict", "operations", "faults", "again")},
        "why": "; ".join(result["why_unknown"]),
        "history": result.get("history"),
        "faulty_s": round(max((line["t_ok"] for line in faults), default=0) - min((line["t_inv"] for line in faults), default=0)),
        "chances": {name: one["opportunities"] for name, one in result["checks"].items()},
        "first_write_ms": {kind: [round(seconds * 1000) for seconds in some] for kind, some in times.items()},
    }


def broken_off(options, seconds, why):
    """As `summary`, of a run that came to no end: something did not happen in time."""
    return {"seed": options.seed, "nodes": options.nodes, "seconds": round(seconds, 1), "workloads": options.workload or [],
            "verdict": "broken off", "why": str(why)[:300], "operations": 0, "faults": {}, "chances": {}, "first_write_ms": {}}


def add(path, run):
    """Adds a run to the file, which may not be there yet."""
    path = pathlib.Path(path)
    runs = json.loads(path.read_text()) if path.exists() else []
    path.write_text("[\n" + ",\n".join(json.dumps(one) for one in [*runs, run]) + "\n]\n")
