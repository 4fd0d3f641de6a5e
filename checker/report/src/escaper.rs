//! The templates' escaper.

use std::fmt::Write;

use checker_base::text::escape;

/// [`escape`] as the page's template applies it to every expression (`askama.toml` names it).
#[derive(Clone, Copy, Debug)]
pub struct Page;

impl askama::filters::Escaper for Page {
    fn write_escaped_str<W: Write>(&self, mut into: W, text: &str) -> std::fmt::Result {
        into.write_str(&escape(text))
    }
}
