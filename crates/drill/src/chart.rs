//! The report's timeline as inline SVG: latency and outages above, and a lane for each node below.
//!
//! Invariant: it contains only numbers and constant text, so nothing needs escaping.

use crate::report::{Latency, Report};
use crate::timeline::{clock, seconds};

const WIDTH: f64 = 960.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = WIDTH - 20.0;
const TOP: f64 = 12.0;
/// The lower edge of the latency plot.
const BASE: f64 = 222.0;
const LANE: f64 = 22.0;
/// The shortest of these that gives at most ten marks is the step of the time axis.
const STEPS_S: [u64; 10] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 900];
const LEGEND: &str = "<ul class=\"legend\"><li class=\"median\">median latency</li>\
    <li class=\"slowest\">slowest request</li><li class=\"outage\">outage</li>\
    <li class=\"leader\">leader</li><li class=\"unhealthy\">not healthy</li></ul>";

struct Scale {
    duration_ms: u64,
    /// The latency axis is logarithmic, and runs between these powers of ten, in milliseconds.
    power_min: i32,
    power_max: i32,
}

impl Scale {
    fn x(&self, ms: u64) -> f64 {
        LEFT + (RIGHT - LEFT) * ms.min(self.duration_ms) as f64 / self.duration_ms as f64
    }

    fn y(&self, latency_ms: f64) -> f64 {
        let powers = f64::from(self.power_max - self.power_min);
        let share = (latency_ms.log10() - f64::from(self.power_min)) / powers;
        BASE - (BASE - TOP) * share.clamp(0.0, 1.0)
    }

    fn bar(
        &self,
        class: &str,
        (from_ms, to_ms): (u64, u64),
        y: f64,
        height: f64,
        tip: &str,
    ) -> String {
        let (x, width) = (self.x(from_ms), (self.x(to_ms) - self.x(from_ms)).max(1.5));
        format!(
            "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" \
             height=\"{height:.1}\"><title>{tip}</title></rect>"
        )
    }
}

pub fn chart(report: &Report) -> String {
    let Latency { p50_ms, max_ms, .. } =
        report.latency.unwrap_or(Latency { p50_ms: 10.0, p99_ms: 10.0, max_ms: 10.0 });
    let scale = Scale {
        duration_ms: report.duration_ms.max(1),
        power_min: if p50_ms < 2.0 { -1 } else { 0 },
        power_max: (2..7).find(|power| max_ms <= 10f64.powi(*power)).unwrap_or(7),
    };
    let timeline = &report.timeline;
    let bottom = BASE + 10.0 + LANE * timeline.nodes.len() as f64;
    let mut parts = axes(&scale, bottom);
    for outage in &timeline.outages {
        let (from_ms, length_ms) = (outage.from_ms, outage.duration_ms);
        let tip = format!("outage of {} at {}", seconds(length_ms), clock(from_ms));
        parts.push(scale.bar("outage", (from_ms, from_ms + length_ms), TOP, BASE - TOP, &tip));
    }
    parts.push(line(report, &scale, "slowest", |latency| latency.max_ms));
    parts.push(line(report, &scale, "median", |latency| latency.p50_ms));
    for (index, node) in timeline.nodes.iter().enumerate() {
        let (y, height) = (BASE + 12.0 + LANE * index as f64, LANE - 6.0);
        parts.push(label(LEFT - 8.0, y + 12.0, "end", &format!("node {node}")));
        parts.push(scale.bar("lane", (0, scale.duration_ms), y, height, &format!("node {node}")));
        for span in timeline.unhealthy_members.iter().filter(|span| span.node == *node) {
            let span = (span.from_ms, span.to_ms.unwrap_or(scale.duration_ms));
            parts.push(scale.bar("unhealthy", span, y, height, "not healthy"));
        }
        for span in timeline.leaders.iter().filter(|span| span.node == *node) {
            let tip = format!("leader in term {}", span.term);
            parts.push(scale.bar("leader", (span.from_ms, span.to_ms), y, height, &tip));
        }
    }
    format!(
        "<figure><svg viewBox=\"0 0 {WIDTH} {}\" role=\"img\" aria-label=\"Latency, outages and \
         leaders over time. The table of events has the same outages and leaders.\">\n{}\n</svg>\
         {LEGEND}</figure>",
        bottom + 24.0,
        parts.join("\n")
    )
}

fn axes(scale: &Scale, bottom: f64) -> Vec<String> {
    let mut parts = Vec::new();
    for power in scale.power_min..=scale.power_max {
        let (ms, y) = (10f64.powi(power), scale.y(10f64.powi(power)));
        let text = if power < 3 { format!("{ms} ms") } else { format!("{} s", ms / 1e3) };
        parts.push(format!("<path class=\"grid\" d=\"M{LEFT} {y:.1}H{RIGHT}\"/>"));
        parts.push(label(LEFT - 8.0, y + 4.0, "end", &text));
    }
    let fitting = STEPS_S.into_iter().find(|step_s| scale.duration_ms <= step_s * 10_000);
    let step_ms = fitting.map_or(scale.duration_ms / 10, |step_s| step_s * 1_000);
    for ms in (0..=scale.duration_ms / step_ms).map(|index| index * step_ms) {
        let x = scale.x(ms);
        parts.push(format!("<path class=\"grid\" d=\"M{x:.1} {TOP}V{:.1}\"/>", bottom + 4.0));
        parts.push(label(x, bottom + 18.0, "middle", &clock(ms)));
    }
    parts
}

/// It has a gap wherever no request started.
fn line(report: &Report, scale: &Scale, class: &str, value: fn(&Latency) -> f64) -> String {
    let mut end_ms = None;
    let points = report.latency_timeline.iter().map(|interval| {
        let is_joined = end_ms.replace(interval.to_ms) == Some(interval.from_ms);
        let x = scale.x(interval.from_ms.midpoint(interval.to_ms));
        let y = scale.y(value(&interval.latency));
        if is_joined { format!("L{x:.1} {y:.1}") } else { format!("M{x:.1} {y:.1}h0") }
    });
    format!("<path class=\"{class}\" d=\"{}\"/>", points.collect::<String>())
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>")
}
