//! Shapes shared by all pictures of findings.

use checker_draw::{Fill, Frame, Ink, Scene, Shape};

/// Fills the background, so that a picture looks the same on any page.
pub fn background(scene: &mut Scene) {
    let all = Frame::new(0.0, 0.0, scene.size.0, scene.size.1);
    scene.plot = all;
    scene.fixed(Shape::Rect(all, Fill::plain(Ink::Ground, 1.0)));
}
