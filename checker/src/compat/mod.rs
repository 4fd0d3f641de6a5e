//! The paths that were released before [`crate::api`], with exactly their released types.
//!
//! A released struct or enum cannot gain a field or a variant. Where the product's type must be
//! able to, the released path has a frozen copy, and released functions convert. Everything else is
//! re-exported. Nothing here changes when the checker grows, and the product does not use it.
//!
//! No conversion hides a finding. A verdict names anomalies as text, so it keeps them all. An
//! anomaly that the frozen [`analysis::Kind`] lacks is an error where the signature allows one, and
//! is otherwise reported under a stand-in.

pub mod analysis;
#[doc(hidden)]
pub mod cli;
mod cycles;
mod definition;
pub mod explain;
mod findings;
mod freeze;
mod kind;
pub mod online;
pub mod options;
mod profile;
pub mod report;
pub mod simulate;
pub mod verdict;

use std::io::Read;
use std::path::Path;

pub use checker_base::{CheckError, Model, SubVia, error, memory, suggest};
pub use checker_history::{History, compression};
pub use options::Options;
pub use verdict::Verdict;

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

/// The released form of [`crate::api::check`].
pub fn check(history: &History, options: &Options) -> Result<Verdict, CheckError> {
    checker_verdict::check(history, &options.into()).map(Verdict::from)
}

/// The released form of [`crate::api::check_path`].
pub fn check_path(path: &Path, options: &Options) -> Result<Verdict, CheckError> {
    checker_verdict::check_path(path, &options.into()).map(Verdict::from)
}

/// The released form of [`crate::api::check_reader`].
pub fn check_reader(
    reader: impl Read,
    name: &str,
    options: &Options,
) -> Result<Verdict, CheckError> {
    checker_verdict::check_reader(reader, name, &options.into()).map(Verdict::from)
}

#[cfg(test)]
mod tests;
