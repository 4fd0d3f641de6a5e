//! Finds the anomalies in a history, and decides whether they are allowed.
//!
//! A history passes through these stages once, and each imports only those before it:
//!
//! 1. [`timeline`] and [`facts`]: the faults and the leaders, what clients sent and read, and the
//!    log of each partition.
//! 2. `evidence`: what several analyses need besides, such as full reads and groups' offsets.
//! 3. [`excuses`]: the reasons for which Kafka's rules allow what an analysis may see.
//! 4. `findings`: what the analyses have seen, each with its ruling. A [`profile`] says which
//!    excuses count.
//! 5. [`anomalies`]: the analyses. Each is one file, which fills in a [`definition`] and has a line
//!    in `list.rs`.
//!
//! [`run()`] runs the analyses for logs, and [`list_append`] those for lists. [`recheck`] verifies
//! findings and reasons against the raw history. [`accounts`] says what became of each message.
//!
//! The analyses are independent, with two exceptions. A message that is proven lost is not also
//! reported as `unseen` ([`ProvenLosses`]). And the findings of several analyses may need the same
//! late EndTxn request, so those are ruled on when all analyses have ended.

pub mod accounts;
pub mod anomalies;
pub mod comparisons;
mod confirmed;
pub mod consume_counts;
pub mod coverage;
pub mod cycles;
pub mod definition;
mod evidence;
pub mod excuses;
pub mod expected;
pub mod facts;
mod findings;
mod kind;
mod list;
pub mod list_append;
pub mod list_facts;
mod lookup;
pub mod models;
mod need;
pub mod profile;
pub mod promise;
pub mod realtime_lag;
pub mod recheck;
mod run;
pub mod timeline;
pub mod wording;

pub use anomalies::final_end;
pub use cycles::read_skew;
pub use evidence::full_reads::{FullRead, FullReads};
pub use evidence::reported_watermarks::ReportedWatermarks;
pub use evidence::retention;
pub use evidence::settings::acknowledges_one_copy;
pub use evidence::timeouts::limit_of_check;
pub use excuses::{Claim, Judge, Strict};
pub use findings::losses::ProvenLosses;
pub use findings::{Case, Details, End, Finding, Findings, Found, Isolation, REASON, Role};
pub use kind::Kind;
pub use run::{Evidence, run};
pub use timeline::watermarks::{KeyResponses, ListOffsetsResponse, Watermarks};

#[cfg(test)]
mod testing;
