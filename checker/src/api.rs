//! The checker as a library: check a history, watch a run, explain a finding, render a report.
//!
//! | to | call | and get |
//! |---|---|---|
//! | check a file or a stream | [`check_path`], [`check_reader`] | a [`Verdict`] |
//! | check a history in memory | [`read_from`] or [`read_path`], then [`check`] | a [`Verdict`] |
//! | check events as they come | [`Session::feed`] | each [`Alarm`] |
//! | explain a finding | [`explain`], [`explain_path`] | an [`Explanation`] |
//! | follow one message | [`trace`], [`trace_path`] | a [`Trace`] |
//! | draw a run's report | [`render`] | `report.html` |
//! | make up a history, with anomalies on request | [`generate`] | its lines |
//!
//! Later versions add anomalies, options and fields, so these types are `#[non_exhaustive]`: build
//! [`Options`] from its default, and give a `match` on [`Kind`] a wildcard arm. A type's name is
//! stable; its number and its place in the order of severity are not. [`Conclusion`], [`Model`],
//! [`SubVia`] and the errors are complete, and do not grow.
//!
//! ```
//! use checker::api::{Kind, Options, Session};
//!
//! let mut session = Session::new(Options::default().with_profile("safe"));
//! for line in [
//!     r#"{"process":0,"type":"invoke","f":"send","value":[["send","x",1]]}"#,
//!     r#"{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}"#,
//!     r#"{"process":1,"type":"invoke","f":"poll","value":[["poll"]]}"#,
//!     r#"{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,2]]}]]}"#,
//! ] {
//!     session.feed(line)?;
//! }
//! let alarm = session.violation().expect("nobody sent 2");
//! assert_eq!(alarm.kind, Kind::InconsistentOffsets);
//! # Ok::<(), checker::api::CheckError>(())
//! ```

pub use checker_analysis::Kind;
pub use checker_base::{CheckError, Model, Options, SubVia};
pub use checker_history::History;
pub use checker_history::read::{read_from, read_path};
pub use checker_report::explain::{
    Explanation, Name, Trace, explain, explain_path, trace, trace_path,
};
pub use checker_report::{RenderError, render};
pub use checker_simulate::{Injection, Plan, generate};
pub use checker_verdict::online::{Alarm, Session};
pub use checker_verdict::{
    Conclusion, Counts, Exception, ExcusedErrors, ExpiredLimit, Explained, Fingerprint, Incident,
    Messages, Missing, Reason, Story, Transactions, Verdict, Whereabouts, check, check_path,
    check_reader,
};
