//! A backend-independent picture: rectangles, paths, markers and text, coloured by role.
//!
//! [`svg`] renders it for the page, where the style sheet picks the theme's colours; [`png`]
//! renders it in one theme. Both draw the same items in the same order, so a README's image matches
//! the page.
//!
//! Invariants: coordinates are finite (builders clamp to the picture); the y axis points down;
//! sizes are in CSS pixels.

pub mod font;
pub mod ink;
pub mod png;
pub mod svg;

pub use ink::{FaultInk, Ink, Theme};

/// A point, in CSS pixels from the top left corner.
pub type Point = (f64, f64);

/// An axis-aligned rectangle.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Frame {
    /// Left edge.
    pub x: f64,
    /// Top edge.
    pub y: f64,
    /// Width.
    pub w: f64,
    /// Height.
    pub h: f64,
}

impl Frame {
    /// A rectangle from its left edge, top edge, width and height.
    pub fn new(x: f64, y: f64, w: f64, h: f64) -> Frame {
        Frame { x, y, w, h }
    }

    /// Right edge.
    pub fn right(&self) -> f64 {
        self.x + self.w
    }

    /// Bottom edge.
    pub fn bottom(&self) -> f64 {
        self.y + self.h
    }

    /// The corners, clockwise from the top left.
    fn corners(&self) -> [Point; 4] {
        let (left, top, right, bottom) = (self.x, self.y, self.right(), self.bottom());
        [(left, top), (right, top), (right, bottom), (left, bottom)]
    }
}

/// How a surface is filled.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fill {
    /// Role of the colour.
    pub ink: Ink,
    /// Opacity of the colour, 0 to 1.
    pub alpha: f64,
    /// The hatch of a kind of fault over the colour, so that fills differ without colour too.
    pub hatch: Option<FaultInk>,
}

impl Fill {
    /// A plain fill.
    pub fn plain(ink: Ink, alpha: f64) -> Fill {
        Fill {
            ink,
            alpha,
            hatch: None,
        }
    }
}

/// A line's dash pattern, so that lines differ without colour too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dash {
    /// No dashes.
    Solid,
    /// Long dashes.
    Long,
    /// Short dashes.
    Short,
    /// Dots.
    Dots,
}

impl Dash {
    /// Lengths of line and gap, in CSS pixels; none for a solid line.
    pub fn lengths(self) -> Option<(f64, f64)> {
        match self {
            Dash::Solid => None,
            Dash::Long => Some((7.0, 3.0)),
            Dash::Short => Some((4.0, 2.5)),
            Dash::Dots => Some((1.5, 2.5)),
        }
    }
}

/// A marker's shape. The shape carries the meaning; colour only reinforces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// Filled circle.
    Dot,
    /// Two crossed lines.
    Cross,
    /// Triangle that points up, as an outline.
    Triangle,
    /// Filled diamond.
    Diamond,
    /// Filled square.
    Square,
    /// Vertical stroke.
    Tick,
}

/// The horizontal alignment of text relative to its point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anchor {
    /// Left-aligned.
    Start,
    /// Centred.
    Middle,
    /// Right-aligned.
    End,
}

/// A drawing primitive.
#[derive(Clone, Debug, PartialEq)]
pub enum Shape {
    /// A filled rectangle.
    Rect(Frame, Fill),
    /// Lines through points; each part is one unbroken line.
    Path {
        /// The parts.
        parts: Vec<Vec<Point>>,
        /// Role of the colour.
        ink: Ink,
        /// Line width.
        width: f64,
        /// The dash pattern.
        dash: Dash,
    },
    /// Filled polygons.
    Area {
        /// The vertices of each polygon.
        parts: Vec<Vec<Point>>,
        /// Fill.
        fill: Fill,
    },
    /// The same mark at many points.
    Marks {
        /// The positions.
        points: Vec<Point>,
        /// Shape.
        mark: Mark,
        /// Role of the colour.
        ink: Ink,
        /// Half of the mark's width.
        radius: f64,
    },
    /// One line of text.
    Text {
        /// Point on the baseline.
        at: Point,
        /// The text.
        text: String,
        /// Its colour, size and alignment.
        style: TextStyle,
    },
}

/// How an item behaves when the user zooms the time axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnZoom {
    /// It does not move.
    Fixed,
    /// Its x coordinates are times: it is clipped to the plot, and moves.
    Timed,
    /// It is a tick of the time axis, and is redrawn.
    Ticks,
}

/// A shape with its behaviour in the page.
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// What is drawn.
    pub shape: Shape,
    /// Its behaviour on zoom.
    pub place: OnZoom,
    /// The tooltip.
    pub note: Option<String>,
    /// Group for highlighting: the number of the fault it belongs to.
    pub fault: Option<usize>,
}

/// One picture.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scene {
    /// Width and height.
    pub size: (f64, f64),
    /// The part whose x axis is time.
    pub plot: Frame,
    /// Items, back to front.
    pub items: Vec<Item>,
    /// The alt text, in one sentence.
    pub summary: String,
}

impl Scene {
    /// An empty picture.
    pub fn new(size: (f64, f64), summary: String) -> Scene {
        Scene {
            size,
            summary,
            ..Scene::default()
        }
    }

    /// Adds a shape that does not move on zoom.
    pub fn fixed(&mut self, shape: Shape) {
        self.push(shape, OnZoom::Fixed);
    }

    /// Adds a shape whose x coordinates are times.
    pub fn timed(&mut self, shape: Shape) {
        self.push(shape, OnZoom::Timed);
    }

    /// Adds a part of the time axis.
    pub fn tick(&mut self, shape: Shape) {
        self.push(shape, OnZoom::Ticks);
    }

    fn push(&mut self, shape: Shape, place: OnZoom) {
        self.items.push(Item {
            shape,
            place,
            note: None,
            fault: None,
        });
    }

    /// Adds a shape whose x coordinates are times, with a tooltip.
    pub fn noted(&mut self, shape: Shape, note: String, fault: Option<usize>) {
        self.items.push(Item {
            shape,
            place: OnZoom::Timed,
            note: Some(note),
            fault,
        });
    }

    /// Adds a shape whose x coordinates are times, as part of a fault.
    pub fn banded(&mut self, shape: Shape, fault: usize) {
        self.items.push(Item {
            shape,
            place: OnZoom::Timed,
            note: None,
            fault: Some(fault),
        });
    }

    /// Adds text that does not move on zoom.
    pub fn words(&mut self, at: Point, text: impl Into<String>, style: TextStyle) {
        self.fixed(style.at(at, text));
    }

    /// Appends the items of another picture below this one.
    pub fn stack(&mut self, below: &Scene) {
        let shift = self.size.1;
        for item in &below.items {
            let mut item = item.clone();
            item.shape.shift_down(shift);
            self.items.push(item);
        }
        self.size = (self.size.0.max(below.size.0), shift + below.size.1);
    }
}

impl Shape {
    /// One unbroken line through the points.
    pub fn path(points: Vec<Point>, ink: Ink, width: f64, dash: Dash) -> Shape {
        let parts = vec![points];
        Shape::Path {
            parts,
            ink,
            width,
            dash,
        }
    }

    /// One solid line through the points.
    pub fn line(points: &[Point], ink: Ink, width: f64) -> Shape {
        Shape::path(points.to_vec(), ink, width, Dash::Solid)
    }

    /// The edges of a rectangle.
    pub fn outline(frame: &Frame, ink: Ink, width: f64) -> Shape {
        let [first, second, third, fourth] = frame.corners();
        Shape::line(&[first, second, third, fourth, first], ink, width)
    }

    /// A mark at one point.
    pub fn mark(at: Point, mark: Mark, ink: Ink, radius: f64) -> Shape {
        let points = vec![at];
        Shape::Marks {
            points,
            mark,
            ink,
            radius,
        }
    }

    fn shift_down(&mut self, by: f64) {
        let points: Vec<&mut Point> = match self {
            Shape::Rect(frame, _) => {
                frame.y += by;
                return;
            }
            Shape::Path { parts, .. } | Shape::Area { parts, .. } => {
                parts.iter_mut().flatten().collect()
            }
            Shape::Marks { points, .. } => points.iter_mut().collect(),
            Shape::Text { at, .. } => vec![at],
        };
        for point in points {
            point.1 += by;
        }
    }
}

/// A text style.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TextStyle {
    /// Role of the colour.
    pub ink: Ink,
    /// Size of the em square.
    pub size: f64,
    /// Whether bold.
    pub bold: bool,
    /// The alignment relative to the text's point.
    pub anchor: Anchor,
    /// Whether to clear the background around the text.
    pub halo: bool,
}

impl TextStyle {
    /// Labels of axes and bands.
    pub const SMALL: TextStyle = TextStyle {
        ink: Ink::Muted,
        size: 10.5,
        bold: false,
        anchor: Anchor::Start,
        halo: false,
    };
    /// Titles of pictures.
    pub const TITLE: TextStyle = TextStyle {
        ink: Ink::Text,
        size: 13.0,
        bold: true,
        anchor: Anchor::Start,
        halo: false,
    };

    /// The same with another alignment.
    pub fn anchored(self, anchor: Anchor) -> TextStyle {
        TextStyle { anchor, ..self }
    }

    /// The same in another colour.
    pub fn inked(self, ink: Ink) -> TextStyle {
        TextStyle { ink, ..self }
    }

    /// The same in another size.
    pub fn sized(self, size: f64) -> TextStyle {
        TextStyle { size, ..self }
    }

    /// The same with the background cleared around it.
    pub fn haloed(self) -> TextStyle {
        TextStyle { halo: true, ..self }
    }

    /// The same in bold.
    pub fn bold(self) -> TextStyle {
        TextStyle { bold: true, ..self }
    }

    /// Creates a text shape at a point on the baseline.
    pub fn at(self, at: Point, text: impl Into<String>) -> Shape {
        Shape::Text {
            at,
            text: text.into(),
            style: self,
        }
    }

    /// The text's width in the widest font that will render it.
    pub fn width(self, text: &str) -> f64 {
        font::width(text, self.size, self.bold)
    }
}
