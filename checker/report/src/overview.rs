//! The overview image for a README: the verdict, key numbers, and the most important charts.

use checker_draw::{Fill, Frame, Ink, Scene, Shape, TextStyle, font};

use crate::chart::{Picture, RIGHT, WIDTH};
use crate::view::{Head, Tile};

/// Pictures of the overview, in order.
const CHOSEN: [&str; 5] = ["faults", "rate", "latency-quantiles", "unseen", "leaders"];
/// The maximum number of lines for the verdict's sentence.
const MOST_LINES: usize = 4;

/// Composes the overview from finished pictures.
pub fn overview(head: &Head, pictures: &[Picture]) -> Scene {
    let mut scene = Scene::new((WIDTH, 0.0), head.sentence.clone());
    let mut y = verdict(&mut scene, head);
    y = tiles(&mut scene, &head.tiles, y + 14.0);
    scene.size.1 = y + 16.0;
    for id in CHOSEN {
        if let Some(picture) = pictures.iter().find(|picture| picture.id == id) {
            scene.stack(&picture.scene);
            scene.size.1 += 8.0;
        }
    }
    scene
}

/// Draws the badge, sentence and settings. Returns the last baseline.
fn verdict(scene: &mut Scene, head: &Head) -> f64 {
    let ink = match head.class {
        "valid" => Ink::Read,
        "invalid" => Ink::Alarm,
        _ => Ink::Info,
    };
    let pill = format!("{} {}", head.sign, head.word.to_uppercase());
    let words = TextStyle::TITLE.sized(17.0).inked(Ink::Ground);
    let width = words.width(&pill) + 26.0;
    let frame = Frame::new(14.0, 14.0, width, 32.0);
    scene.fixed(Shape::Rect(frame, Fill::plain(ink, 1.0)));
    scene.words((27.0, 36.0), pill, words);
    let settings: Vec<String> = head
        .settings
        .iter()
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    let room = WIDTH - RIGHT - width - 32.0;
    let settings = font::fit(&settings.join("  ·  "), 11.5, false, room);
    scene.words((28.0 + width, 34.0), settings, TextStyle::SMALL.sized(11.5));
    let mut y = 50.0;
    let style = TextStyle::TITLE.sized(15.0);
    for line in wrapped(&head.sentence, style, WIDTH - 14.0 - RIGHT) {
        y += 20.0;
        scene.words((14.0, y), line, style);
    }
    y
}

fn wrapped(text: &str, style: TextStyle, room: f64) -> Vec<String> {
    let mut lines = checker_base::text::wrap(text, |line| style.width(line) <= room);
    if lines.len() > MOST_LINES {
        let rest = lines.split_off(MOST_LINES - 1).join(" ");
        lines.push(font::fit(&rest, style.size, style.bold, room));
    }
    lines
}

fn tiles(scene: &mut Scene, tiles: &[Tile], top: f64) -> f64 {
    let count = tiles.len().max(1) as f64;
    let gap = 10.0;
    let width = (WIDTH - 14.0 - RIGHT - (count - 1.0) * gap) / count;
    for (at, tile) in tiles.iter().enumerate() {
        let x = 14.0 + at as f64 * (width + gap);
        let ink = if tile.alarm { Ink::Alarm } else { Ink::Axis };
        let frame = Frame::new(x, top, width, 66.0);
        scene.fixed(Shape::Rect(frame, Fill::plain(ink, 0.13)));
        let edge = Frame { w: 3.0, ..frame };
        scene.fixed(Shape::Rect(edge, Fill::plain(ink, 1.0)));
        let value = font::fit(&tile.value, 19.0, true, width - 18.0);
        let ink = if tile.alarm { Ink::Alarm } else { Ink::Text };
        let words = TextStyle::TITLE.sized(19.0).inked(ink);
        scene.words((x + 12.0, top + 25.0), value, words);
        let label = TextStyle::SMALL.inked(Ink::Text).sized(11.0);
        scene.words((x + 12.0, top + 42.0), tile.label, label);
        let detail = font::fit(&tile.detail, 9.0, false, width - 16.0);
        scene.words((x + 12.0, top + 56.0), detail, TextStyle::SMALL.sized(9.0));
    }
    top + 66.0
}
