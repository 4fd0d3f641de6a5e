//! Finds anomalies in a history and explains them. The checker is a black box: it sees only the
//! history, never the cluster or the network.
//!
//! ```
//! use checker::{Options, check, history::read::read_from};
//!
//! let history = r#"
//!     {"process": 0, "type": "ok", "f": "send", "value": [["send", "x", [0, 1]], ["send", "x", [1, 2]]]}
//!     {"process": 1, "type": "ok", "f": "poll", "value": [["poll", {"x": [[1, 2]]}]]}
//! "#;
//! let verdict = check(&read_from(history.trim().as_bytes(), "a test")?, &Options::default())?;
//! assert!(verdict.anomalies.contains_key("lost-write"), "{}", verdict.sentence);
//! # Ok::<(), checker::CheckError>(())
//! ```
//!
//! `examples/check_in_code.rs` records a history in a test and explains the finding;
//! `examples/while_it_runs.rs` feeds events as they come, and stops at the first alarm.
//!
//! # Layout
//!
//! This crate is the command line, and the public API of the crates in its subfolders. Each of
//! them depends only on those above it in this table.
//!
//! | folder | what it does | here |
//! |---|---|---|
//! | `base` | options, errors, text, threads, memory | [`options`], [`error`], [`memory`] |
//! | `simulate` | histories of a correct cluster, with injected anomalies | [`simulate`] |
//! | `draw` | scenes, as SVG and PNG | [`report::scene`] |
//! | `history` | the history in memory; reading and writing it | [`history`], [`compression`] |
//! | `analysis` | anomaly detection, one file per anomaly; profiles | [`analysis`] |
//! | `verdict` | a check from end to end, and its result | [`verdict`], [`online`] |
//! | `explain` | one finding, or one message, step by step | [`explain`] |
//! | `report` | a run's folder as a page and pictures | [`report`] |
//!
//! # Code that looks unnecessary but is not
//!
//! * Clojure's hash order and Elle's search order (in `analysis`: `facts/clojure.rs`,
//!   `cycles/elle/`). Where several names fit a cycle, Elle reports the one that it finds first.
//!   `--profile jepsen` and `--model list-append` promise the same names, and the corpora in
//!   `tests/corpus/` verify that.
//! * Checks in parts (in `verdict`: `in_parts.rs`). This is `--memory`. Without it a history that
//!   does not fit gets the process killed; with it, single-key anomalies are still found.
//! * The allocator for large tables ([`memory`]). It is public, and at ten million operations page
//!   faults take a third of a check's time without it.
//! * The reader's fast path (in `history`: `read/plain.rs`, `read/repeats.rs`). Reading is the
//!   largest single cost of a check of any size; the goals of `benches/speed.rs` depend on it.

#[doc(hidden)]
pub mod cli;

pub use checker_base::{CheckError, Model, Options, SubVia, error, memory, options, suggest};
#[doc(inline)]
pub use checker_explain as explain;
pub use checker_history::{History, compression};
#[doc(inline)]
pub use checker_simulate as simulate;
pub use checker_verdict::{Verdict, check, check_path, check_reader};

/// A history in memory, stored in columns.
pub mod history {
    pub use checker_history::{
        Acks, Audit, AuditRecord, Detail, Drain, FaultStage, FaultStage as Step, Function,
        GroupOffsets, History, KeyId, Keys, LATE_INVOCATIONS, Moment, NemesisStep, Op, OpId,
        Outcome, Phase, Process, ProcessId, Record, Run, RunKind, Sample, TopicState, Totals,
        Value, Values, application, deletion, edn, events, observation, read, record_keys,
        transactions,
    };
}

/// The analyses that find anomalies in a history.
pub mod analysis {
    pub use checker_analysis::{
        About, Details, Evidence, Finding, Findings, Found, FullRead, FullReads, Judge,
        KeyResponses, Kind, ListOffsetsResponse, ProvenLosses, ReportedWatermarks, Watermarks,
        anomalies, consume_counts, cycles, definition, facts, final_end, list_append, promise,
        read_skew, realtime_lag, recheck, retention, run,
    };
    #[doc(hidden)]
    #[allow(deprecated)]
    pub use checker_analysis::{Answer, Claims, KeyAnswers, NamedEnds, Pass, Passes};
}

/// The verdict: the findings of a check, their conclusion, and its wording.
pub mod verdict {
    pub use checker_analysis::profile;
    pub use checker_verdict::{
        Blame, Conclusion, Counts, Criterion, Evidence, FaultWindow, Incident, Lag, Step, Story,
        Verdict, Whereabouts, fault_count, fault_label, fault_name, settings,
    };
}

/// A check of a history that is still growing.
///
/// ```
/// use checker::Options;
/// use checker::online::Session;
///
/// let mut session = Session::new(Options::default());
/// for line in [
///     r#"{"process":0,"type":"invoke","f":"send","value":[["send","x",1]]}"#,
///     r#"{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}"#,
///     r#"{"process":1,"type":"invoke","f":"poll","value":[["poll"]]}"#,
///     r#"{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,2]]}]]}"#,
/// ] {
///     session.feed(line)?;
/// }
/// let alarm = session.violation().expect("nobody sent 2");
/// assert_eq!(alarm.kind.name(), "inconsistent-offsets");
/// # Ok::<(), checker::CheckError>(())
/// ```
pub use checker_verdict::online;

/// The report: a run's folder as one self-contained page, and its pictures as PNG.
pub mod report {
    #[doc(inline)]
    pub use checker_draw as scene;
    pub use checker_report::{
        RenderError, RenderedFiles, broker_log, chart, ci, csp, data, diff, digest, draw_incident,
        facts, folder, glossary, metrics, render, render_within, shell, view, witness,
    };

    /// Text formatting: escaping, durations, counts.
    pub mod text {
        pub use checker_base::text::*;
        pub use checker_report::escaper::Page;
    }
}
