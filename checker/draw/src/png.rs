//! Renders a picture as PNG. It is drawn at twice the size and downsampled, so that edges are
//! antialiased regardless of the rasteriser.

use std::path::Path;

use plotters::backend::{BitMapBackend, DrawingBackend, RGBPixel};
use plotters::style::{Color, RGBAColor, ShapeStyle};

use crate::{
    Anchor, Dash, FaultInk, Fill, Frame, Ink, Mark, Point, Scene, Shape, TextStyle, Theme, font,
};

/// Pixels of the file per CSS pixel.
const SCALE: f64 = 1.5;
/// Pixels drawn per pixel written, along each axis.
const OVERSAMPLE: u32 = 2;
/// Pixels drawn per CSS pixel.
const ZOOM: f64 = SCALE * OVERSAMPLE as f64;

type Buffer<'a> = BitMapBackend<'a, RGBPixel>;
type BackendCoord = (i32, i32);

/// Paints the picture in the colours of a theme and writes it.
///
/// # Errors
/// When the file cannot be written.
pub fn write(scene: &Scene, theme: Theme, path: &Path) -> std::io::Result<()> {
    let size = (
        (scene.size.0 * SCALE).ceil().max(1.0) as u32,
        (scene.size.1 * SCALE).ceil().max(1.0) as u32,
    );
    // Readers never see half a file.
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let part = path.with_file_name(format!(".{}.{name}.png", std::process::id()));
    let bytes = encode(&paint(scene, theme, size), size)?;
    let written = std::fs::write(&part, bytes).and_then(|()| std::fs::rename(&part, path));
    if written.is_err() {
        // Report the first error, not this one.
        let _ = std::fs::remove_file(&part);
    }
    written
}

fn encode(pixels: &[u8], (width, height): (u32, u32)) -> Result<Vec<u8>, png::EncodingError> {
    let mut bytes = Vec::new();
    let mut encoder = png::Encoder::new(&mut bytes, width, height);
    encoder.set_color(png::ColorType::Rgb);
    encoder.set_compression(png::Compression::Fast);
    encoder.set_adaptive_filter(png::AdaptiveFilterType::Adaptive);
    let mut writer = encoder.write_header()?;
    writer.write_image_data(pixels)?;
    writer.finish()?;
    Ok(bytes)
}

/// The picture's pixels, three bytes each.
fn paint(scene: &Scene, theme: Theme, size: (u32, u32)) -> Vec<u8> {
    let large = (size.0 * OVERSAMPLE, size.1 * OVERSAMPLE);
    let (r, g, b) = Ink::Ground.rgb(theme);
    let mut pixels: Vec<u8> = [r, g, b].repeat(large.0 as usize * large.1 as usize);
    {
        let mut canvas = Canvas {
            backend: Buffer::with_buffer(&mut pixels, large),
            theme,
        };
        for item in &scene.items {
            canvas.shape(&item.shape);
        }
    }
    average(&pixels, size)
}

/// Downsamples by two. Avoids per-pixel iterators, which take seconds in unoptimised builds.
fn average(large: &[u8], (width, _): (u32, u32)) -> Vec<u8> {
    const _: () = assert!(OVERSAMPLE == 2);
    /// Bytes of a row that are processed together.
    const STRETCH: usize = 6 * 24;
    let stride = width as usize * 6;
    let mut small = vec![0; large.len() / 4];
    for (rows, out) in large.chunks(2 * stride).zip(small.chunks_mut(stride / 2)) {
        let (upper, lower) = rows.split_at(stride);
        let stretches = upper.chunks(STRETCH).zip(lower.chunks(STRETCH));
        for ((a, b), out) in stretches.zip(out.chunks_mut(STRETCH / 2)) {
            // Fast path: most of a picture is one colour.
            if a == b && a[3..] == a[..a.len() - 3] {
                out.copy_from_slice(&a[..out.len()]);
                continue;
            }
            let mut at = 0;
            while at < out.len() {
                let (left, right) = (2 * at - at % 3, 2 * at - at % 3 + 3);
                out[at] = ((a[left] as u16 + a[right] as u16 + b[left] as u16 + b[right] as u16)
                    / 4) as u8;
                at += 1;
            }
        }
    }
    small
}

struct Canvas<'a> {
    backend: Buffer<'a>,
    theme: Theme,
}

/// Discards the result: drawing into memory cannot fail, unlike drawing to a file.
fn drawn<E>(_: Result<(), E>) {}

fn pixel((x, y): Point) -> BackendCoord {
    ((x * ZOOM).round() as i32, (y * ZOOM).round() as i32)
}

impl Canvas<'_> {
    fn colour(&self, ink: Ink, alpha: f64) -> RGBAColor {
        let (r, g, b) = ink.rgb(self.theme);
        RGBAColor(r, g, b, alpha)
    }

    fn shape(&mut self, shape: &Shape) {
        match shape {
            Shape::Rect(frame, fill) => self.rect(frame, fill),
            Shape::Area { parts, fill } => self.area(parts, fill),
            Shape::Path {
                parts,
                ink,
                width,
                dash,
            } => {
                let colour = self.colour(*ink, 1.0);
                for part in parts {
                    self.line(part, colour, *width, *dash);
                }
            }
            Shape::Marks {
                points,
                mark,
                ink,
                radius,
            } => {
                let colour = self.colour(*ink, 1.0);
                for point in points {
                    self.mark(*point, *mark, colour, *radius);
                }
            }
            Shape::Text { at, text, style } => {
                let width = style.width(text);
                let x = match style.anchor {
                    Anchor::Start => at.0,
                    Anchor::Middle => at.0 - width / 2.0,
                    Anchor::End => at.0 - width,
                };
                if style.halo {
                    let patch = Frame::new(
                        x - 2.5,
                        at.1 - style.size * 0.92,
                        width + 5.0,
                        style.size * 1.2,
                    );
                    self.rect(&patch, &Fill::plain(Ink::Ground, 0.78));
                }
                self.text((x, at.1), text, style);
            }
        }
    }

    fn rect(&mut self, frame: &Frame, fill: &Fill) {
        let (from, to) = (
            pixel((frame.x, frame.y)),
            pixel((frame.right(), frame.bottom())),
        );
        if fill.alpha > 0.0 && to.0 > from.0 && to.1 > from.1 {
            let colour = self.colour(fill.ink, fill.alpha);
            let corner = (to.0 - 1, to.1 - 1);
            drawn(self.backend.draw_rect(from, corner, &colour, true));
        }
        if let Some(hatch) = fill.hatch {
            for (a, b) in hatch_lines(frame, hatch) {
                let colour = self.colour(Ink::Fault(hatch), 0.42);
                self.line(&[a, b], colour, 0.8, Dash::Solid);
            }
        }
    }

    fn area(&mut self, parts: &[Vec<Point>], fill: &Fill) {
        let colour = self.colour(fill.ink, fill.alpha);
        for part in parts {
            let corners: Vec<BackendCoord> = part.iter().copied().map(pixel).collect();
            drawn(self.backend.fill_polygon(corners, &colour));
        }
    }

    fn line(&mut self, points: &[Point], colour: RGBAColor, width: f64, dash: Dash) {
        let style = ShapeStyle {
            color: colour,
            filled: false,
            stroke_width: (width * ZOOM).round().max(1.0) as u32,
        };
        match dash.lengths() {
            None => {
                let mut path: Vec<BackendCoord> = points.iter().copied().map(pixel).collect();
                path.dedup();
                if path.len() > 1 {
                    drawn(self.backend.draw_path(path, &style));
                }
            }
            Some(lengths) => {
                for (a, b) in dashes(points, lengths) {
                    drawn(self.backend.draw_path([pixel(a), pixel(b)], &style));
                }
            }
        }
    }

    fn mark(&mut self, (x, y): Point, mark: Mark, colour: RGBAColor, r: f64) {
        match mark {
            Mark::Dot => {
                let radius = (r * ZOOM).round().max(1.0) as u32;
                let fill = colour.filled();
                drawn(self.backend.draw_circle(pixel((x, y)), radius, &fill, true));
            }
            Mark::Square => {
                let (from, to) = (pixel((x - r, y - r)), pixel((x + r, y + r)));
                drawn(self.backend.draw_rect(from, to, &colour, true));
            }
            Mark::Cross => {
                self.line(&[(x - r, y - r), (x + r, y + r)], colour, 1.6, Dash::Solid);
                self.line(&[(x - r, y + r), (x + r, y - r)], colour, 1.6, Dash::Solid);
            }
            Mark::Triangle => {
                let (top, side, foot) = (y - 1.2 * r, 1.1 * r, y + 0.8 * r);
                let corners = [(x, top), (x + side, foot), (x - side, foot), (x, top)];
                self.line(&corners, colour, 1.4, Dash::Solid);
            }
            Mark::Diamond => {
                let d = 1.3 * r;
                let corners = [(x, y - d), (x + d, y), (x, y + d), (x - d, y)];
                drawn(self.backend.fill_polygon(corners.map(pixel), &colour));
            }
            Mark::Tick => self.line(&[(x, y - r), (x, y + r)], colour, 1.6, Dash::Solid),
        }
    }

    fn text(&mut self, (x, y): Point, text: &str, style: &TextStyle) {
        let (r, g, b) = style.ink.rgb(self.theme);
        let backend = &mut self.backend;
        let origin = (x * ZOOM, y * ZOOM);
        font::draw(
            text,
            style.size * ZOOM,
            style.bold,
            origin,
            |x, y, cover| {
                let colour = RGBAColor(r, g, b, f64::from(cover.min(1.0)));
                drawn(backend.draw_pixel((x, y), colour.to_backend_color()));
            },
        );
    }
}

/// The lines of a hatch within a frame. Their phase depends on the page, not on the frame, so
/// that neighbouring frames continue each other's lines.
fn hatch_lines(frame: &Frame, hatch: FaultInk) -> Vec<(Point, Point)> {
    let step = crate::ink::HATCH_STEP;
    let [rising, falling, upright, level] = hatch.hatch_lines();
    let mut lines = Vec::new();
    let (left, right, top, bottom) = (frame.x, frame.right(), frame.y, frame.bottom());
    let multiples = |from: f64, to: f64| {
        let (first, last) = ((from / step).ceil() as i64, (to / step).floor() as i64);
        (first..=last).map(move |n| n as f64 * step)
    };
    if rising {
        for sum in multiples(left + top, right + bottom) {
            let (x0, x1) = ((sum - bottom).max(left), (sum - top).min(right));
            lines.push(((x0, sum - x0), (x1, sum - x1)));
        }
    }
    if falling {
        for difference in multiples(left - bottom, right - top) {
            let (x0, x1) = (
                (difference + top).max(left),
                (difference + bottom).min(right),
            );
            lines.push(((x0, x0 - difference), (x1, x1 - difference)));
        }
    }
    if upright {
        lines.extend(multiples(left, right).map(|x| ((x, top), (x, bottom))));
    }
    if level {
        lines.extend(multiples(top, bottom).map(|y| ((left, y), (right, y))));
    }
    lines
}

/// The visible segments of a dashed line.
fn dashes(points: &[Point], (line, gap): (f64, f64)) -> Vec<(Point, Point)> {
    let mut pieces = Vec::new();
    let mut travelled = 0.0;
    for pair in points.windows(2) {
        let ((x0, y0), (x1, y1)) = (pair[0], pair[1]);
        let length = (x1 - x0).hypot(y1 - y0);
        if length == 0.0 {
            continue;
        }
        let along = |d: f64| (x0 + (x1 - x0) * d / length, y0 + (y1 - y0) * d / length);
        let mut done = 0.0;
        while done < length {
            let phase = (travelled + done) % (line + gap);
            let visible = phase < line;
            let rest = if visible { line } else { line + gap } - phase;
            let next = (done + rest.max(1e-6)).min(length);
            if visible {
                pieces.push((along(done), along(next)));
            }
            done = next;
        }
        travelled += length;
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hatches_stay_within_their_frame_and_are_never_empty() {
        let frame = Frame {
            x: 3.0,
            y: 5.0,
            w: 40.0,
            h: 20.0,
        };
        for ink in FaultInk::ALL {
            let lines = hatch_lines(&frame, ink);
            assert!(!lines.is_empty(), "{ink:?}");
            for (x, y) in lines.into_iter().flat_map(|(a, b)| [a, b]) {
                assert!((2.99..=43.01).contains(&x), "{ink:?} x {x}");
                assert!((4.99..=25.01).contains(&y), "{ink:?} y {y}");
            }
        }
    }

    #[test]
    fn dashes_cover_their_share_of_a_line() {
        let pieces = dashes(&[(0.0, 0.0), (50.0, 0.0), (50.0, 50.0)], (4.0, 4.0));
        let length: f64 = pieces
            .iter()
            .map(|((x0, y0), (x1, y1))| (x1 - x0).hypot(y1 - y0))
            .sum();
        assert!((length - 52.0).abs() < 4.0, "{length}");
    }
}
