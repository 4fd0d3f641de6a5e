//! Shapes shared by all pictures of findings.

use checker_draw::{Dash, Fill, Frame, Ink, Scene, Shape};

/// Fills the background, so that a picture looks the same on any page.
pub fn background(scene: &mut Scene) {
    let all = Frame {
        x: 0.0,
        y: 0.0,
        w: scene.size.0,
        h: scene.size.1,
    };
    scene.plot = all;
    scene.fixed(Shape::Rect(all, Fill::plain(Ink::Ground, 1.0)));
}

/// A frame's edges.
pub fn outline(frame: &Frame, ink: Ink) -> Shape {
    let (left, top, right, bottom) = (frame.x, frame.y, frame.right(), frame.bottom());
    let corners = vec![
        (left, top),
        (right, top),
        (right, bottom),
        (left, bottom),
        (left, top),
    ];
    Shape::Path {
        parts: vec![corners],
        ink,
        width: 1.4,
        dash: Dash::Solid,
    }
}
