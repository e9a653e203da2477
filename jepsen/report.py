"""One page about one run: what went wrong when, what clients felt, what was checked. It needs no other file."""

import html
import json
import math

import check

WIDTH, LEFT, ROW, PLOT = 1100, 170, 14, 180
COLORS = {"valid": "#1a7f37", "violation": "#cf222e", "unknown": "#9a6700"}
STYLE = """
body { font: 14px/1.45 system-ui, sans-serif; margin: 2em auto; max-width: 1120px; color: #1f2328 }
table { border-collapse: collapse; margin: 1em 0 } td, th { padding: 3px 10px; text-align: left; border-bottom: 1px solid #d0d7de }
svg text { font: 10px system-ui, sans-serif } .number { text-align: right } code { background: #f6f8fa; padding: 2px 4px }
"""


def spans(lines):
    """Faults as (name, begin, end, how it was shown), in seconds from the first line on; and that time."""
    times = [line["t_inv"] for line in lines if "t_inv" in line]
    zero = min(times, default=0)
    found = [(line["kind"], line["t_inv"] - zero, line["t_ok"] - zero, line["shown"]) for line in lines if line["op"] == "fault"]
    return found, zero


def rows_of(found):
    """A line of the chart for each kind, in the order of their first times."""
    return {name: row for row, name in enumerate(dict.fromkeys(one[0] for one in found))}


def chart(lines):
    """When each fault was there, and below it how long clients waited, second by second."""
    found, zero = spans(lines)
    calls = [line for line in lines if line["op"] in ("post", "reserve", "ack")]
    last = max([line["t_ok"] - zero for line in calls] + [one[2] for one in found], default=1)
    x = lambda second: LEFT + (WIDTH - LEFT - 10) * second / last  # noqa: E731
    rows = rows_of(found)
    top = len(rows) * ROW + 20
    # From 1 ms to 30 s, by powers of ten.
    y = lambda ms: top + PLOT - PLOT * math.log10(max(1, min(ms, 30_000))) / math.log10(30_000)  # noqa: E731
    parts = []
    for name, row in rows.items():
        parts.append(f'<text x="{LEFT - 6}" y="{row * ROW + 11}" text-anchor="end">{html.escape(name)}</text>')
    for name, begin, end, shown in found:
        place = f'x="{x(begin):.1f}" width="{max(1.5, x(end) - x(begin)):.1f}"'
        title = html.escape(f"{name}, from {begin:.1f} to {end:.1f} s: {shown}")
        parts.append(f'<rect {place} y="0" height="{top + PLOT}" fill="#cf222e" opacity="0.06"/>')
        parts.append(f'<rect {place} y="{rows[name] * ROW + 2}" height="{ROW - 4}" fill="#cf222e"><title>{title}</title></rect>')
    for ms in (1, 10, 100, 1000, 10_000):
        parts.append(f'<line x1="{LEFT}" x2="{WIDTH - 10}" y1="{y(ms):.1f}" y2="{y(ms):.1f}" stroke="#d0d7de"/>')
        parts.append(f'<text x="{LEFT - 6}" y="{y(ms) + 3:.1f}" text-anchor="end">{ms} ms</text>')
    by_second = {}
    for line in calls:
        if line["outcome"] == "ok":
            by_second.setdefault(int(line["t_ok"] - zero), []).append((line["t_ok"] - line["t_inv"]) * 1000)
    for percent, color in ((50, "#0969da"), (99, "#8250df")):
        points = " ".join(f"{x(second + 0.5):.1f},{y(check.percentile(ms, percent)):.1f}" for second, ms in sorted(by_second.items()))
        parts.append(f'<polyline points="{points}" fill="none" stroke="{color}" stroke-width="1.3"/>')
    for second in range(0, int(last) + 1, max(1, int(last) // 12)):
        parts.append(f'<text x="{x(second):.1f}" y="{top + PLOT + 14}">{second} s</text>')
    return f'<svg viewBox="0 0 {WIDTH} {top + PLOT + 20}">{"".join(parts)}</svg>'


def table(heads, rows):
    cells = lambda kind, row: "".join(f"<{kind}>{html.escape(str(cell))}</{kind}>" for cell in row)  # noqa: E731
    inner = "".join(f"<tr>{cells('td', row)}</tr>" for row in rows)
    return f"<table><tr>{cells('th', heads)}</tr>{inner}</table>"


def page(lines, result):
    verdict, found = result["verdict"], spans(lines)[0]
    checks = [(name, one["opportunities"], one["violations"], "; ".join(one["first"])) for name, one in result["checks"].items()]
    recovery = [(kind, *one.values()) for kind, one in result["recovery"].items()]
    seconds, raw = result.get("seconds", 0), json.dumps(result).replace("<", "\\u003c")
    return f"""<!doctype html>
<meta charset="utf-8">
<title>Bessemer: {verdict}</title>
<style>{STYLE}</style>
<h1>Bessemer under faults: <span style="color: {COLORS[verdict]}">{verdict}</span></h1>
<p>{result["operations"]} operations in {seconds} s on {result.get("nodes", 3)} nodes, {len(found)} faults of {len(rows_of(found))} kinds,
{result["info_share"]:.2%} of the outcomes unknown to their clients.
Again: <code>{html.escape(result.get("again", ""))}</code></p>
{"".join(f"<p>{html.escape(why)}</p>" for why in result["why_unknown"])}
<p>Faults, and how long clients waited for an answer: half of them (blue) and 99 % (violet) in each second.</p>
{chart(lines)}
<h2>What was checked</h2>
{table(("check", "cases in which it could have been broken", "violations", "the first"), checks)}
<h2>From the loss of a leader to the next write</h2>
{table(("fault", "times", "half within, s", "99 % within, s", "longest, s"), recovery)}
<h2>Faults</h2>
{table(("fault", "from, s", "to, s", "how it showed"), [(name, f"{begin:.1f}", f"{end:.1f}", shown) for name, begin, end, shown in found])}
<script type="application/json" id="result">{raw}</script>
"""
