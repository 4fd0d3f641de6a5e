//! Finds anomalies in a history and explains them. The checker is a black box: it sees only the
//! history, never the cluster or the network.
//!
//! **Start with [`api`].** It is short, and its types can grow without breaking your program.
//!
//! ```
//! use checker::api::{Kind, Options, check, read_from};
//!
//! let history = r#"
//!     {"process": 0, "type": "ok", "f": "send", "value": [["send", "x", [0, 1]], ["send", "x", [1, 2]]]}
//!     {"process": 1, "type": "ok", "f": "poll", "value": [["poll", {"x": [[1, 2]]}]]}
//! "#;
//! let verdict = check(&read_from(history.trim().as_bytes(), "a test")?, &Options::default())?;
//! assert!(verdict.has(Kind::LostWrite), "{}", verdict.sentence);
//! # Ok::<(), checker::api::CheckError>(())
//! ```
//!
//! `examples/check_in_code.rs` records a history in a test and explains the finding;
//! `examples/while_it_runs.rs` feeds events as they come, and stops at the first alarm.
//!
//! # Layout
//!
//! This crate is the command line, and the public API of the internal crates in its subfolders.
//! Each of them depends only on those above it in this table.
//!
//! | folder | what it does |
//! |---|---|
//! | `base` | options, errors, text, threads, memory |
//! | `simulate` | histories of a correct cluster, with injected anomalies |
//! | `draw` | scenes, as SVG and PNG |
//! | `history` | the history in memory; reading and writing it |
//! | `analysis` | anomaly detection, one file per anomaly; profiles |
//! | `verdict` | a check from end to end, and its result |
//! | `explain` | one finding, or one message, step by step |
//! | `report` | a run's folder as a page and pictures |
//!
//! # Code that looks unnecessary but is not
//!
//! * A second form of real-time order (in `analysis`: `cycles/search/reduction.rs`). The class of a
//!   cycle depends on which pairs of operations have an edge. `--profile jepsen` and
//!   `--model list-append` are compared with Elle's classes, on the corpora in `tests/corpus/`.
//! * Checks in parts (in `verdict`: `in_parts.rs`). This is `--memory`. Without it a history that
//!   does not fit gets the process killed; with it, single-key anomalies are still found.
//! * The allocator for large tables (in `base`: `memory.rs`). At ten million operations, page
//!   faults take a third of a check's time without it.
//! * The reader's fast path (in `history`: `read/plain.rs`, `read/repeats.rs`). Reading is the
//!   largest single cost of a check of any size; the goals of `benches/speed.rs` depend on it.

pub mod api;
#[doc(hidden)]
pub mod command_line;
