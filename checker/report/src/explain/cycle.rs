//! Draws a dependency cycle: operations on a circle, an arrow per edge, and the steps as text
//! below.

use checker_analysis::Kind;
use checker_base::text::{clip_middle, in_words};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Point, Scene, Shape, TextStyle, font};
use serde_json::Value as Json;

use crate::explain::Step;
use crate::explain::operations::{Operations, function, outcome};
use crate::explain::shapes::background;
use crate::explain::steps::{numbers, short};

const WIDTH: f64 = 1000.0;
const MARGIN: f64 = 28.0;
const TOP: f64 = 64.0;
/// Size of an operation's box.
const BOX: (f64, f64) = (210.0, 48.0);
/// The most that fit on a circle. More go in two columns: down on the right, up on the left.
const ON_A_CIRCLE: usize = 8;
/// The vertical distance between nodes in a column.
const STEP: f64 = 92.0;
/// The most nodes drawn. The middle of a longer cycle is elided.
const DRAWN: usize = 20;
const LINE: f64 = 17.0;

/// A node of the drawn cycle.
#[derive(Clone, Copy)]
enum Node {
    /// The n-th operation, from 0.
    Operation(usize),
    /// This many elided operations.
    More(usize),
}

/// All operations of a cycle, or its beginning and its end.
fn nodes(count: usize) -> Vec<Node> {
    let all = (0..count).map(Node::Operation);
    if count <= DRAWN {
        return all.collect();
    }
    let before = DRAWN / 2;
    let after = count - (DRAWN - before - 1);
    let more = [Node::More(after - before)];
    let end = all.clone().skip(after);
    all.take(before).chain(more).chain(end).collect()
}

/// The centre of each node, the centre of the cycle, and its bottom edge.
struct Layout {
    places: Vec<Point>,
    centre: Point,
    bottom: f64,
}

impl Layout {
    fn new(count: usize) -> Layout {
        if count <= ON_A_CIRCLE {
            Layout::circle(count)
        } else {
            Layout::columns(count)
        }
    }

    fn circle(count: usize) -> Layout {
        let radius = (count as f64 * 46.0).clamp(105.0, 300.0);
        // With three nodes, two are side by side, and the label between them needs room.
        let stretch = if count == 3 { 2.6 } else { 1.5 };
        let wide = (radius * stretch).min(WIDTH / 2.0 - BOX.0 / 2.0 - MARGIN - 50.0);
        let centre = (WIDTH / 2.0, TOP + BOX.1 + radius);
        let place = |at: usize| -> Point {
            // The first node is at the top.
            let turn = std::f64::consts::TAU * at as f64 / count as f64;
            let angle = turn - std::f64::consts::FRAC_PI_2;
            (
                centre.0 + wide * angle.cos(),
                centre.1 + radius * angle.sin(),
            )
        };
        Layout {
            places: (0..count).map(place).collect(),
            centre,
            bottom: centre.1 + radius + BOX.1,
        }
    }

    fn columns(count: usize) -> Layout {
        let right = count.div_ceil(2);
        let rows = right as f64;
        let top = TOP + BOX.1;
        let apart = BOX.0 / 2.0 + 45.0;
        let place = |at: usize| -> Point {
            let (x, row) = match at < right {
                true => (WIDTH / 2.0 + apart, at as f64),
                // With an odd count, the shorter column is spread over the same height.
                false => {
                    let up = (count - 1 - at) as f64;
                    let spread = (rows - 1.0) / ((count - right) as f64 - 1.0).max(1.0);
                    (WIDTH / 2.0 - apart, up * spread)
                }
            };
            (x, top + row * STEP)
        };
        Layout {
            places: (0..count).map(place).collect(),
            centre: (WIDTH / 2.0, top + (rows - 1.0) * STEP / 2.0),
            bottom: top + (rows - 1.0) * STEP + BOX.1,
        }
    }
}

/// Draws the cycle.
pub fn picture(kind: Kind, operations: &Operations, detail: &Json, steps: &[Step]) -> Scene {
    let cycle = numbers(detail.get("cycle"));
    // The last entry repeats the first.
    let count = cycle.len().saturating_sub(1);
    let nodes = nodes(count);
    let layout = Layout::new(nodes.len());
    let text_top = layout.bottom + 22.0;
    let wrapped: Vec<Vec<String>> = steps.iter().map(|step| wrap(&step.says)).collect();
    let lines: usize = wrapped.iter().map(Vec::len).sum();
    let summary = format!("{}: a cycle of {count} operations", kind.name());
    let mut scene = Scene::new((WIDTH, text_top + lines as f64 * LINE + MARGIN), summary);
    background(&mut scene);
    let title = format!("{}: a dependency cycle", kind.name());
    scene.words((MARGIN, 34.0), title, TextStyle::TITLE.sized(16.0));
    let labels = detail.get("steps").and_then(Json::as_array);
    for (at, &place) in layout.places.iter().enumerate() {
        let to = (at + 1) % nodes.len();
        // An edge next to the elided operations shows the relation to the nearest of them.
        let step = match (nodes[at], nodes[to]) {
            (Node::Operation(at), _) => at,
            (_, Node::Operation(next)) => (next + count - 1) % count,
            _ => continue,
        };
        let label = labels.and_then(|steps| steps.get(step));
        let ends = (place, layout.places[to]);
        let bend = match nodes.len() {
            2 => Bend {
                bow: 70.0,
                label: 8.0,
            },
            // Labels of edges between the columns go above or below the boxes.
            count if count > ON_A_CIRCLE && place.1 == ends.1.1 => Bend {
                bow: 10.0,
                label: 26.0,
            },
            _ => Bend {
                bow: 24.0,
                label: 8.0,
            },
        };
        arrow(&mut scene, ends, layout.centre, bend, label);
    }
    for (&node, &place) in nodes.iter().zip(&layout.places) {
        match node {
            Node::Operation(at) => draw_node(&mut scene, operations, cycle[at], at, place),
            Node::More(more) => {
                let text = format!("{more} more operations");
                scene.words(place, text, TextStyle::SMALL.anchored(Anchor::Middle));
            }
        }
    }
    let mut y = text_top;
    for line in wrapped.iter().flatten() {
        scene.words(
            (MARGIN, y),
            line.as_str(),
            TextStyle::SMALL.inked(Ink::Text).sized(12.5),
        );
        y += LINE;
    }
    scene
}

fn draw_node(scene: &mut Scene, operations: &Operations, index: i64, at: usize, (x, y): Point) {
    let frame = Frame::new(x - BOX.0 / 2.0, y - BOX.1 / 2.0, BOX.0, BOX.1);
    scene.fixed(Shape::Rect(frame, Fill::plain(Ink::Ground, 1.0)));
    scene.fixed(Shape::Rect(frame, Fill::plain(Ink::Series(0), 0.12)));
    scene.fixed(Shape::outline(&frame, Ink::Series(0), 1.4));
    let who = match operations.op(index) {
        Some(op) => {
            let process = operations.history.client_name(op);
            format!("{process}, {}, {}", function(op), outcome(op))
        }
        None => String::new(),
    };
    let name = format!("{}: operation {index}", short(at));
    let middle = TextStyle::TITLE.anchored(Anchor::Middle);
    scene.words((x, y - 4.0), name, middle);
    let small = TextStyle::SMALL.anchored(Anchor::Middle);
    let who = font::fit(&who, small.size, false, BOX.0 - 12.0);
    scene.words((x, y + 14.0), who, small);
}

/// The offset of an arrow's midpoint from the straight line, and of its label from the midpoint.
struct Bend {
    bow: f64,
    label: f64,
}

/// An arrow that bows away from the centre, with its relation in the middle.
fn arrow(scene: &mut Scene, ends: (Point, Point), centre: Point, bend: Bend, step: Option<&Json>) {
    let Bend { bow, label: apart } = bend;
    let ((ax, ay), (bx, by)) = ends;
    let (dx, dy) = (bx - ax, by - ay);
    let length = dx.hypot(dy).max(1.0);
    // The left normal, which points outwards on a clockwise cycle.
    let (nx, ny) = (dy / length, -dx / length);
    let middle = ((ax + bx) / 2.0 + nx * bow, (ay + by) / 2.0 + ny * bow);
    let curve = |t: f64| -> Point {
        let (u, control) = (
            1.0 - t,
            (
                2.0 * middle.0 - (ax + bx) / 2.0,
                2.0 * middle.1 - (ay + by) / 2.0,
            ),
        );
        (
            u * u * ax + 2.0 * u * t * control.0 + t * t * bx,
            u * u * ay + 2.0 * u * t * control.1 + t * t * by,
        )
    };
    let outside = |(x, y): Point, (cx, cy): Point| {
        (x - cx).abs() > BOX.0 / 2.0 + 3.0 || (y - cy).abs() > BOX.1 / 2.0 + 3.0
    };
    let points: Vec<Point> = (0..=60)
        .map(|at| curve(f64::from(at) / 60.0))
        .filter(|&point| outside(point, (ax, ay)) && outside(point, (bx, by)))
        .collect();
    let relation = step
        .and_then(|step| step.get("type"))
        .and_then(Json::as_str)
        .unwrap_or("");
    let (ink, dash) = match relation {
        "ww" => (Ink::Series(1), Dash::Solid),
        "wr" => (Ink::Series(2), Dash::Solid),
        "rw" => (Ink::Series(3), Dash::Long),
        _ => (Ink::Muted, Dash::Dots),
    };
    if let [.., before, tip] = points[..] {
        scene.fixed(head(before, tip, ink));
    }
    scene.fixed(Shape::path(points, ink, 2.0, dash));
    let label = font::fit(&label(relation, step), 12.0, true, 260.0);
    let anchor = match middle.0 - centre.0 {
        off if off > 60.0 => Anchor::Start,
        off if off < -60.0 => Anchor::End,
        _ => Anchor::Middle,
    };
    let words = TextStyle::SMALL.inked(ink).sized(12.0).bold().haloed();
    scene.words(
        (middle.0 + nx * apart, middle.1 + ny * apart + 4.0),
        label,
        words.anchored(anchor),
    );
}

fn label(relation: &str, step: Option<&Json>) -> String {
    let field = |name: &str| {
        let value = step.and_then(|step| step.get(name));
        value.map_or_else(String::new, |value| clip_middle(&in_words(value), 12))
    };
    // Partitions of one topic differ only in their suffix.
    let key = step.and_then(|step| step.get("key"));
    let key = key.map_or_else(String::new, |key| clip_middle(&in_words(key), 18));
    match relation {
        "wr" => format!("wr: {} of {key}", field("value")),
        "ww" | "rw" => {
            let before = field("value");
            let before = if before.is_empty() {
                "nothing".to_owned()
            } else {
                before
            };
            format!("{relation}: {before}, then {} of {key}", field("value'"))
        }
        "realtime" => "real time".to_owned(),
        other => other.to_owned(),
    }
}

fn head((fx, fy): Point, (x, y): Point, ink: Ink) -> Shape {
    let length = (x - fx).hypot(y - fy).max(0.1);
    let (ux, uy) = ((x - fx) / length, (y - fy) / length);
    let back = (x - 11.0 * ux, y - 11.0 * uy);
    let corners = vec![
        (x, y),
        (back.0 - 5.5 * uy, back.1 + 5.5 * ux),
        (back.0 + 5.5 * uy, back.1 - 5.5 * ux),
    ];
    Shape::Area {
        parts: vec![corners],
        fill: Fill::plain(ink, 1.0),
    }
}

/// Wraps a sentence to the picture's width, and indents every line but the first.
fn wrap(text: &str) -> Vec<String> {
    let indented = |line: &str| format!("    {line}");
    let fits = |line: &str| font::width(&indented(line), 12.5, false) < WIDTH - 2.0 * MARGIN;
    let mut lines = checker_base::text::wrap(text, fits);
    for line in &mut lines[1..] {
        *line = indented(line);
    }
    lines
}
