//! Draws a failed recovery: faults and send attempts over time, and the recovery limit.

use checker_analysis::Kind;
use checker_analysis::facts::Facts;
use checker_analysis::timeline::{Fault, fault_label};
use checker_base::text::{clip, duration, in_words, moment};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Scene, Shape, TextStyle, font};
use checker_history::{History, Op, RunKind};
use serde_json::Value as Json;

use crate::explain::cells::outcome_ink;
use crate::explain::shapes::background;

const MARGIN: f64 = 24.0;
const HEAD: f64 = 250.0;
const PLOT: f64 = 640.0;
const TOP: f64 = 100.0;
const ROW: f64 = 24.0;
/// Faults and attempts shown.
const FAULTS: usize = 6;
const ATTEMPTS: usize = 14;

/// A bar: its start and end in ns, its colour and its label.
struct Bar {
    from: i64,
    to: i64,
    ink: Ink,
    head: String,
}

/// Draws the last faults, and the attempts after them to write to a key or with a transactional id.
pub fn picture(facts: &Facts, kind: Kind, detail: &Json) -> Option<Scene> {
    let history = facts.history;
    let transactional_id = detail.get("transactional-id").and_then(Json::as_str);
    let name = match transactional_id {
        Some(id) => id.to_owned(),
        None => detail.get("key").map(in_words)?,
    };
    let key = history.keys().find(&name);
    let field = |name: &str| detail.get(name).and_then(Json::as_i64);
    let (first, limit, waited) = (field("first-attempt")?, field("limit")?, field("waited")?);
    let until = first.saturating_add(waited);
    let deadline = first.saturating_add(limit);
    let mut bars = last(&facts.timeline.faults);
    let sends = |op: &&Op| {
        if transactional_id.is_some() {
            let id = history
                .detail(op)
                .and_then(|detail| detail.transactional_id.as_deref());
            return id == transactional_id && (first..=until).contains(&{ op.completed.time });
        }
        let mut runs = history.runs(op).iter();
        op.invoked.time >= first
            && op.invoked.time <= until
            && runs.any(|run| run.kind == RunKind::Send && Some(run.key) == key)
    };
    let attempts = history.ops().iter().filter(sends).take(ATTEMPTS);
    bars.extend(attempts.map(|op| attempt(history, op, until)));
    let begin = bars.iter().map(|bar| bar.from).min().unwrap_or(first);
    let end = bars.iter().map(|bar| bar.to).max().unwrap_or(until);
    let end = end.max(until).max(deadline).max(begin + 1);
    let span = (end - begin) as f64;
    let x = |time: i64| HEAD + ((time - begin) as f64 / span).clamp(0.0, 1.0) * PLOT;
    let bottom = TOP + bars.len() as f64 * ROW;
    let action = transactional_id.map_or("send to", |_| "use");
    let mut scene = Scene {
        size: (HEAD + PLOT + MARGIN * 2.0, bottom + 64.0),
        summary: format!(
            "{}: attempts to {action} {name} after the last fault",
            kind.name()
        ),
        ..Scene::default()
    };
    background(&mut scene);
    let title = format!("{}: {} after the last fault", kind.name(), clip(&name, 60));
    scene.words((MARGIN, 34.0), title, TextStyle::TITLE.sized(16.0));
    let recovered = match field("recovered") {
        Some(_) => format!("acknowledged after {}", duration(waited)),
        None => format!("nothing was acknowledged for {}", duration(waited)),
    };
    let hint = format!(
        "the recovery limit was {}; {recovered}; time runs across",
        duration(limit)
    );
    scene.words((MARGIN, 54.0), hint, TextStyle::SMALL.sized(11.5));
    allowed(&mut scene, (x(first), x(deadline)), bottom);
    for (at, bar) in bars.iter().enumerate() {
        draw(&mut scene, bar, TOP + at as f64 * ROW, &x);
    }
    axis(&mut scene, &[begin, first, deadline, end], bottom, &x);
    Some(scene)
}

/// The last faults, each from its request to its verified healing.
fn last(faults: &[Fault]) -> Vec<Bar> {
    let bar = |fault: &Fault| {
        let from = fault.asked?.ns()?;
        Some(Bar {
            from,
            to: fault.verified.map_or(from, |verified| verified.time),
            ink: Ink::Muted,
            head: fault_label(&clip(&fault.id, 12), &clip(&fault.kind, 20)),
        })
    };
    let mut bars: Vec<Bar> = faults.iter().filter_map(bar).collect();
    bars.split_off(bars.len().saturating_sub(FAULTS))
}

fn attempt(history: &History, op: &Op, until: i64) -> Bar {
    let completed = op.completed.time;
    let who = history.client_name(op);
    Bar {
        from: op.invoked.time,
        to: if completed < 0 { until } else { completed },
        ink: outcome_ink(op.outcome),
        head: format!(
            "{} {who} {} ({})",
            op.index,
            op.function.name(),
            crate::explain::operations::outcome(op)
        ),
    }
}

/// Draws the time allowed for recovery.
fn allowed(scene: &mut Scene, (from, to): (f64, f64), bottom: f64) {
    let frame = Frame::new(from, TOP - 6.0, to - from, bottom - TOP + 12.0);
    scene.fixed(Shape::Rect(frame, Fill::plain(Ink::Read, 0.12)));
    scene.fixed(Shape::path(
        vec![(to, TOP - 6.0), (to, bottom + 6.0)],
        Ink::Alarm,
        1.6,
        Dash::Long,
    ));
    let words = TextStyle::SMALL.inked(Ink::Alarm).bold().haloed();
    let words = words.anchored(Anchor::Middle);
    let half = words.width("recovery limit") / 2.0;
    let middle = ((from + to) / 2.0).clamp(HEAD + half, HEAD + PLOT - half);
    scene.words((middle, TOP - 14.0), "recovery limit", words);
}

fn draw(scene: &mut Scene, bar: &Bar, y: f64, x: &impl Fn(i64) -> f64) {
    let words = TextStyle::SMALL.inked(Ink::Text).sized(11.5);
    let head = font::fit(&bar.head, words.size, false, HEAD - MARGIN - 10.0);
    scene.words((MARGIN, y + 16.0), head, words);
    let frame = Frame::new(
        x(bar.from),
        y + 6.0,
        (x(bar.to) - x(bar.from)).max(3.0),
        ROW - 12.0,
    );
    scene.fixed(Shape::Rect(frame, Fill::plain(bar.ink, 0.75)));
}

fn axis(scene: &mut Scene, times: &[i64], bottom: f64, x: &impl Fn(i64) -> f64) {
    scene.fixed(Shape::line(
        &[(HEAD, bottom + 8.0), (HEAD + PLOT, bottom + 8.0)],
        Ink::Axis,
        1.0,
    ));
    let mut free = f64::MIN;
    for &time in times {
        let words = TextStyle::SMALL.anchored(Anchor::Middle);
        let (at, text) = (x(time), moment(time));
        let half = words.width(&text) / 2.0;
        // Skip labels that would overlap the previous one.
        if at - half < free {
            continue;
        }
        free = at + half + 6.0;
        scene.words((at, bottom + 24.0), text, words);
    }
}
