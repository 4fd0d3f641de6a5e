//! What is wrong with a history, and whether that is allowed.
//!
//! [`facts`] are derived once, and so is the further `evidence` that several analyses need. Each of
//! the [`anomalies`] is one file, which fills in a [`definition`] and has a line in `list.rs`.
//! [`run()`] has each of them look at the facts of a log, [`list_append`] at those of lists. A
//! [`profile`] says of each finding whether it is allowed, and [`recheck`] looks it up again.
//!
//! No analysis changes what another sees, but for one thing: a message whose loss is proven is not
//! reported as `unseen` too ([`Claims`]).

pub mod anomalies;
pub mod consume_counts;
pub mod coverage;
pub mod cycles;
pub mod definition;
mod evidence;
pub mod facts;
mod findings;
mod kind;
mod list;
pub mod list_append;
mod lookup;
mod need;
pub mod profile;
pub mod promise;
pub mod realtime_lag;
pub mod recheck;
mod run;
pub mod wording;

pub use anomalies::final_end;
pub use cycles::read_skew;
pub use evidence::claims::Claims;
pub use evidence::named_ends::NamedEnds;
pub use evidence::passes::{Pass, Passes};
pub use evidence::retention;
pub use evidence::watermarks::{Answer, KeyAnswers, Watermarks};
pub use findings::{About, Details, Finding, Findings, Found, Judge};
pub use kind::Kind;
pub use run::{Evidence, run};

#[cfg(test)]
mod testing;
