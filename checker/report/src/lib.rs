//! The report: one self-contained HTML page and the same charts as PNG, rendered only from a run's
//! folder.
//!
//! Reading order: [`folder`] reads, [`facts`] computes (with [`data`]), [`chart`] draws into
//! [`Scene`]s, which become SVG in the page and PNG beside it, and [`view`] fills the page. A
//! [`digest`] summarises a run, [`ci`] formats digests for CI servers, and [`diff`] compares two
//! runs. [`explain`] tells one finding or message step by step.
//!
//! Invariants:
//! * Rendering is a function of the folder: no clock, randomness, network or environment. The same
//!   folder gives the same bytes.
//! * Every string from the folder is untrusted, and reaches the page only escaped.
//! * The page works from `file://`, without JavaScript, and loads nothing.
//!
//! This crate judges nothing. It only displays the checker's verdict on the folder's history.

mod accepted;
pub mod broker_log;
mod cause;
pub mod chart;
pub mod ci;
pub mod conformance;
pub mod csp;
pub mod data;
pub mod diff;
pub mod digest;
mod digest_cache;
pub mod escaper;
pub mod explain;
pub mod facts;
mod files;
pub mod folder;
pub mod glossary;
pub mod log_quotes;
pub mod metrics;
mod operations;
pub mod overview;
pub mod overwrite;
mod request_quotes;
pub mod shell;
pub mod stored;
pub mod view;
pub mod witness;

pub use log_quotes::{Logged, lines_with};

use checker_analysis::timeline::Timeline;
use std::path::{Path, PathBuf};

use checker_base::parallel;
use checker_draw::{Scene, Theme, png};
use checker_history::History;
use checker_history::requests::Omitted;
use checker_verdict::Verdict;

use cause::Cause;
use chart::Picture;
use facts::Facts;

/// The files that a rendering wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderedFiles {
    /// `report.html`.
    pub html: PathBuf,
    /// The pictures, in the order of the page.
    pub images: Vec<PathBuf>,
}

/// Why a report could not be rendered. A missing `verdict.json`, `schedule.json`, `run.json`,
/// `metrics.jsonl` or broker log is no error: the report says that it is missing.
#[derive(Debug, thiserror::Error)]
pub enum RenderError {
    /// The folder does not exist, or holds no run.
    #[error("{path} is not a run's folder: give a directory under results/, or results/latest")]
    NotARun {
        /// The given path.
        path: PathBuf,
    },
    /// A file of the folder cannot be read.
    #[error("cannot read {path}: {reason}")]
    Unreadable {
        /// Which file.
        path: PathBuf,
        /// The cause.
        reason: std::io::Error,
    },
    /// The report cannot be written.
    #[error("cannot write {path}: {reason}{}", advice(.reason))]
    Unwritable {
        /// Which file.
        path: PathBuf,
        /// The cause.
        reason: std::io::Error,
    },
    /// The page's template failed. No input should cause this.
    #[error("the page could not be rendered: {0}")]
    Page(#[from] askama::Error),
}

impl RenderError {
    fn unreadable(path: &Path, reason: std::io::Error) -> Self {
        let path = path.to_owned();
        Self::Unreadable { path, reason }
    }

    fn unwritable(path: &Path, reason: std::io::Error) -> Self {
        let path = path.to_owned();
        Self::Unwritable { path, reason }
    }
}

/// A refusal to overwrite an input has its own.
fn advice(reason: &std::io::Error) -> &'static str {
    match reason.kind() {
        std::io::ErrorKind::InvalidInput => "",
        _ => "; the folder must be writable",
    }
}

/// Renders the report of the run whose folder is `dir`.
///
/// Reads `history.jsonl`, `verdict.json`, `schedule.json`, `run.json`, `metrics.jsonl`,
/// `shrink.json`, `cause.json` and `brokers/*.log`, of which any but the folder itself may be
/// missing; writes `report.html` and the pictures beside them, and `digest.json`, `junit.xml` and
/// `summary.md`.
///
/// `dir` may also be a history file, whose report goes into a new folder beside it. The history is
/// checked, with the options of `verdict.json` if there is one.
///
/// # Errors
/// When the folder does not exist, a file in it cannot be read, or nothing can be written to it.
pub fn render(dir: &Path) -> Result<RenderedFiles, RenderError> {
    render_within(dir, view::MOST_BYTES)
}

/// Like [`render`], but omits individual operations until the page has at most `bytes`, and then
/// writes them all to `operations.bin`. Text and charts are never omitted.
///
/// # Errors
/// As [`render`].
pub fn render_within(dir: &Path, bytes: usize) -> Result<RenderedFiles, RenderError> {
    if dir.is_dir() {
        overwrite::refuse_report(dir, dir)?;
        return write_report(&folder::read(dir)?, dir, bytes);
    }
    if !dir.is_file() {
        let path = dir.to_owned();
        return Err(RenderError::NotARun { path });
    }
    let folder = folder::of_history(dir)?;
    let beside = folder_beside(dir)?;
    overwrite::refuse_report(&beside, dir)?;
    write_report(&folder, &beside, bytes)
}

/// Like [`render`], for a caller who has just checked the folder's history.
///
/// # Errors
/// As [`render`].
pub fn render_checked(dir: &Path, verdict: Verdict) -> Result<RenderedFiles, RenderError> {
    write_report(
        &folder::read_with(dir, Some(verdict))?,
        dir,
        view::MOST_BYTES,
    )
}

fn write_report(
    folder: &folder::Folder,
    dir: &Path,
    bytes: usize,
) -> Result<RenderedFiles, RenderError> {
    let html = dir.join("report.html");
    if let Some((page, verdict)) =
        conformance::page(std::slice::from_ref(folder)).zip(folder.verdict.as_ref())
    {
        let digest = folder.digest();
        write_digest(dir, &digest)?;
        conformance::write_scripts(dir, &verdict.cases)?;
        return write(&html, &page?).map(|()| RenderedFiles {
            html,
            images: Vec::new(),
        });
    }
    let nothing = History::default();
    let (brief, facts) = parallel::both(
        || write_digest(dir, &folder.digest()),
        || Facts::gather(folder, &nothing),
    );
    brief?;
    let pictures = facts.pictures();
    let cause = cause::read(dir);
    let (page, images) = parallel::both(
        || view::page_within(&facts, &pictures, &cause, bytes),
        || paint(dir, &facts, &pictures, &cause),
    );
    let (page, single) = page?;
    write(&html, &page)?;
    let path = dir.join(operations::FILE);
    let beside = match single.is_thinned() {
        true => std::fs::File::create(&path).and_then(|file| single.write(file)),
        false if path.exists() => std::fs::remove_file(&path),
        false => Ok(()),
    };
    beside.map_err(|reason| RenderError::Unwritable { path, reason })?;
    let images = images?;
    Ok(RenderedFiles { html, images })
}

/// Creates the folder for the report of a history file: `x-report` for `x.jsonl`.
fn folder_beside(history: &Path) -> Result<PathBuf, RenderError> {
    let name = history.file_name().unwrap_or_default().to_string_lossy();
    let name = name.trim_end_matches(".gz").trim_end_matches(".zst");
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let path = history.with_file_name(format!("{stem}-report"));
    match std::fs::create_dir_all(&path) {
        Ok(()) => Ok(path),
        Err(reason) => Err(RenderError::Unwritable { path, reason }),
    }
}

/// Completes the incidents' fingerprints with the exceptions in the logs of a run's folder.
/// `began` is the time 0 of its history, in ns since 1970.
pub fn add_exceptions(verdict: &mut Verdict, dir: &Path, began: i128) {
    log_quotes::add_exceptions(&mut verdict.incidents, dir, began);
}

/// Adds to the first incidents what a run's folder has beside the history: the requests and the log
/// entries that concern them. Those that its hunt has accepted come last.
/// Returns what the run's log of requests omits.
pub fn add_quotes(verdict: &mut Verdict, dir: &Path) -> Omitted {
    accepted::mark(&mut verdict.incidents, dir);
    log_quotes::add(verdict, dir);
    let quoted = verdict.incidents.len().min(log_quotes::INCIDENTS_MAX);
    request_quotes::add(&mut verdict.incidents[..quoted], dir)
}

/// Writes the sequence diagram of a verdict's first incident as PNG, if that has requests.
///
/// # Errors
/// If the file cannot be written.
pub fn draw_requests(verdict: &Verdict, path: &Path) -> Result<(), RenderError> {
    let faults: Vec<_> = verdict
        .faults
        .iter()
        .map(checker_verdict::FaultWindow::to_fault)
        .collect();
    let first = verdict.incidents.first();
    write_picture(
        first.and_then(|it| chart::requests::picture(it, &faults)),
        path,
    )
}

/// Writes the picture of a verdict's first incident as PNG. Without an incident, or without times
/// in the history, it writes nothing.
///
/// # Errors
/// If the file cannot be written.
pub fn draw_incident(verdict: &Verdict, history: &History, path: &Path) -> Result<(), RenderError> {
    let timeline = Timeline::of(history);
    let faults = data::faults::faults(&timeline, Some(verdict));
    let first = verdict.incidents.first();
    write_picture(
        first.and_then(|it| chart::incident::picture(it, history, &timeline, &faults)),
        path,
    )
}

fn write_picture(scene: Option<checker_draw::Scene>, path: &Path) -> Result<(), RenderError> {
    let Some(scene) = scene else {
        return Ok(());
    };
    png::write(&scene, Theme::Light, path).map_err(|reason| RenderError::unwritable(path, reason))
}

fn write_digest(dir: &Path, run: &digest::Digest) -> Result<(), RenderError> {
    run.store(dir)?;
    write(
        &dir.join(ci::junit::FILE),
        &ci::junit::document(&[(&run.title, vec![run])]),
    )?;
    write(&dir.join(ci::summary::FILE), &ci::summary::document(run))
}

fn write(path: &Path, text: &str) -> Result<(), RenderError> {
    std::fs::write(path, text).map_err(|reason| RenderError::unwritable(path, reason))
}

/// A picture's file name, its scene and its theme.
type Image = (&'static str, Scene, Theme);

/// Writes all PNG files, on up to four threads.
fn paint(
    dir: &Path,
    facts: &Facts<'_>,
    pictures: &[Picture],
    cause: &Cause,
) -> Result<Vec<PathBuf>, RenderError> {
    let images = images(facts, pictures, cause);
    let paint_one = |(name, scene, theme): &Image| {
        let path = dir.join(name);
        png::write(scene, *theme, &path).map_err(|reason| RenderError::unwritable(&path, reason))
    };
    let shares = parallel::dealt(&images, parallel::cores().min(4));
    let painted = parallel::each(shares, |share| share.into_iter().try_for_each(paint_one));
    painted.into_iter().collect::<Result<(), _>>()?;
    Ok(images.iter().map(|(name, ..)| dir.join(name)).collect())
}

/// Each file's name, and the pictures stacked in it.
const FILES: [(&str, &[&str]); 9] = [
    ("latency-raw.png", &["latency-raw"]),
    ("latency-quantiles.png", &["latency-quantiles"]),
    ("rate.png", &["rate", "read"]),
    ("unseen.png", &["unseen"]),
    (
        "realtime-lag.png",
        &["realtime-lag", "realtime-lag-consumers"],
    ),
    (
        "watermark-lag.png",
        &["watermark-lag", "watermark-lag-followers"],
    ),
    ("availability.png", &["availability"]),
    ("leaders.png", &["leaders"]),
    ("faults.png", &["faults"]),
];

fn images(facts: &Facts<'_>, pictures: &[Picture], cause: &Cause) -> Vec<Image> {
    let head = view::head(facts);
    let overview = overview::overview(&head, pictures);
    // Largest first, to balance the threads.
    let mut images = vec![
        ("overview.png", overview.clone(), Theme::Light),
        ("overview-dark.png", overview, Theme::Dark),
    ];
    if let Some(experiments) = &cause.experiments {
        images.push((
            "cause.png",
            chart::cause::stacked(experiments),
            Theme::Light,
        ));
    }
    for (name, ids) in FILES {
        let mut scene = Scene::default();
        for id in ids {
            if let Some(picture) = pictures.iter().find(|picture| picture.id == *id) {
                scene.stack(&picture.scene);
            }
        }
        images.push((name, scene, Theme::Light));
    }
    images
}
