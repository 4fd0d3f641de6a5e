//! Compares two runs on one page and one time axis: settings, findings, figures, and the point
//! where their histories diverge.

mod pictures;
mod tables;

use std::path::Path;

use askama::Template;
use checker_draw::svg;
use checker_history::History;
use serde::Serialize;

use crate::digest::Digest;
use crate::facts::Facts;
use crate::shell::Shell;
use crate::view::charts::{self, Charts};
use crate::view::{self, Head};
use crate::{RenderError, folder};

pub use tables::Row;

/// How two runs differ.
#[derive(Debug, Serialize)]
pub struct Difference {
    /// The first run.
    pub a: Digest,
    /// The second.
    pub b: Digest,
    /// A sentence on where the histories diverge.
    pub histories: String,
    /// Settings and builds that differ.
    pub settings: Vec<Row>,
    /// Forbidden anomalies of either.
    pub anomalies: Vec<Row>,
    /// What was measured.
    pub figures: Vec<Row>,
    /// The faults in order, with the impact of each.
    pub faults: Vec<Row>,
}

#[derive(Template)]
#[template(path = "diff.html")]
struct Page<'a> {
    shell: Shell,
    patterns: String,
    heads: [(&'static str, Head); 2],
    remarks: Vec<String>,
    difference: &'a Difference,
    charts: Charts,
}

/// Compares the runs in two folders, and writes the page to `into`.
///
/// # Errors
/// If either has no readable history, or the page cannot be written.
pub fn render(a: &Path, b: &Path, into: &Path) -> Result<Difference, RenderError> {
    let (folders, nothing) = ([read(a)?, read(b)?], History::default());
    let both = folders
        .each_ref()
        .map(|folder| Facts::gather(folder, &nothing));
    let [a, b] = folders.each_ref().map(folder::Folder::digest);
    let mut difference = Difference {
        histories: tables::parting(&both),
        settings: tables::settings(&both),
        anomalies: tables::anomalies([&a, &b]),
        figures: tables::figures(&both, [&a, &b]),
        faults: tables::faults([&a, &b]),
        a,
        b,
    };
    if let Some(page) = crate::conformance::page(&folders) {
        difference.figures = tables::cases(&folders);
        difference.histories = format!(
            "Cases that ended differently: {}.",
            difference.figures.len()
        );
        return crate::write(into, &page?).map(|()| difference);
    }
    let (end, pictures) = pictures::pictures(&both);
    let remarks = pictures::NAMES
        .iter()
        .zip(&folders)
        .flat_map(|(name, folder)| {
            folder
                .remarks
                .iter()
                .map(move |remark| format!("{name}: {remark}"))
        });
    let page = Page {
        shell: Shell::new("", &[view::TIMELINE]),
        patterns: svg::patterns(),
        heads: [0, 1].map(|at| (pictures::NAMES[at], view::head(&both[at]))),
        remarks: remarks.collect(),
        difference: &difference,
        charts: charts::charts(end, &[], &pictures),
    };
    crate::write(into, &page.render()?)?;
    Ok(difference)
}

fn read(dir: &Path) -> Result<folder::Folder, RenderError> {
    let path = dir.to_owned();
    if !dir.is_dir() {
        return Err(RenderError::NotARun { path });
    }
    let folder = folder::read(dir)?;
    if folder.history.is_none() {
        let reason = std::io::Error::other(folder.remarks.first().cloned().unwrap_or_default());
        return Err(RenderError::Unreadable { path, reason });
    }
    Ok(folder)
}
