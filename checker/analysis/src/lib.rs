//! The analyses: each anomaly has one file with one definition, a bad history and a good one.
//!
//! Order of work: facts are derived once ([`facts`]), then each analysis looks at them and adds
//! what it found. None changes what another sees, but for one thing: a message whose loss is proven
//! is not reported as `unseen` too (`claims`).
//!
//! Deliberately absent: any judgement of what is allowed. That is the profile's part.

mod claims;
mod committed_offset_overrun;
mod committed_offset_regression;
pub mod consume_counts;
pub mod cycles;
mod double_consume;
mod double_ownership;
mod dual_leader;
mod duplicate;
mod epoch_regression;
pub mod facts;
mod findings;
mod g1a;
mod group_offsets;
mod inconsistent_offsets;
mod int_nonmonotonic_poll;
mod int_nonmonotonic_send;
mod int_poll_skip;
mod int_send_skip;
mod invalid_offset;
mod kind;
pub mod list_append;
mod lost_tail;
mod lost_write;
mod named_ends;
mod non_unique_write;
mod nonmonotonic_poll;
mod nonmonotonic_send;
mod not_recovered;
mod nowhere;
mod passes;
mod poll_skip;
mod precommitted_read;
pub mod profile;
mod reach;
pub mod read_skew;
pub mod realtime_lag;
mod rebalances;
pub mod recheck;
mod replica_divergence;
mod stale_watermark;
mod steps;
#[cfg(test)]
pub(crate) mod testing;
mod topics;
mod torn_transaction;
mod unseen;
mod unwritten_read;
mod vanished;
mod visible_above_watermark;
mod watermark_regression;
mod watermarks;
pub mod wording;
mod wrong_log_start;
mod zombie_commit;
mod zombie_write;

pub use claims::Claims;
pub use findings::{About, Details, Finding, Findings, Found, Judge};
pub use kind::Kind;
pub use lost_tail::final_end;
pub use named_ends::NamedEnds;
pub use passes::{Pass, Passes};
pub use watermarks::{Answer, KeyAnswers, Watermarks};

use std::thread;

use checker_base::Options;

use facts::{Dialect, Facts};
use group_offsets::GroupOffsets;
use read_skew::Looked;
use realtime_lag::RealtimeLag;
use rebalances::Rebalances;
use steps::Steps;

/// The evidence beside the facts, collected once.
#[derive(Debug)]
pub struct Evidence {
    /// Answers to `list-offsets`.
    pub watermarks: Watermarks,
    /// Complete passes.
    pub passes: Passes,
    /// Messages whose loss is proven.
    pub claims: Claims,
    /// How far behind a consumer was at worst.
    pub worst_lag: Option<RealtimeLag>,
    /// How far rw cycles on polls were looked for.
    pub read_skew: Looked,
}

/// Runs every analysis of the dialect. Those that need nothing of each other run at the same time.
#[must_use]
pub fn run<'j>(facts: &Facts, judge: &'j dyn Judge, options: &Options) -> (Findings<'j>, Evidence) {
    let watermarks = Watermarks::collect(facts.history);
    let ends = NamedEnds::new(facts, &watermarks);
    let none = || Findings::new(judge, options.limit);
    let (mut findings, mut evidence, others) = thread::scope(|scope| {
        let order = scope.spawn(|| {
            let mut findings = none();
            order(facts, &watermarks, &mut findings);
            findings
        });
        let reach = scope.spawn(|| {
            let mut findings = none();
            let worst_lag = reach::find(facts, (&watermarks, &ends), &mut findings);
            (findings, worst_lag)
        });
        let cycles = scope.spawn(|| {
            let mut findings = none();
            cycles::find(facts, options.ww_deps, &mut findings);
            if facts.dialect == Dialect::Own {
                brokers(facts, &watermarks, &mut findings);
                groups(facts, &watermarks, &mut findings);
            }
            let looked = match facts.dialect {
                Dialect::Own => read_skew::find(facts, options.strict_reads, &mut findings),
                // That one knows no rw cycles on polls.
                _ => Looked::Throughout,
            };
            (findings, looked)
        });
        let mut findings = none();
        let (passes, claims) = messages(facts, (&watermarks, &ends), options, &mut findings);
        let order = order.join().expect("an analysis does not panic");
        let (reach, worst_lag) = reach.join().expect("an analysis does not panic");
        let (cycles, read_skew) = cycles.join().expect("an analysis does not panic");
        let evidence = Evidence {
            watermarks: Watermarks::default(),
            passes,
            claims,
            worst_lag,
            read_skew,
        };
        (findings, evidence, [order, reach, cycles])
    });
    others.into_iter().for_each(|other| findings.absorb(other));
    evidence.watermarks = watermarks;
    let Evidence {
        claims, watermarks, ..
    } = &evidence;
    unseen::find(facts, claims, watermarks, options.limit, &mut findings);
    (findings, evidence)
}

/// What became of each message.
fn messages(
    facts: &Facts,
    (watermarks, ends): (&Watermarks, &NamedEnds),
    options: &Options,
    findings: &mut Findings,
) -> (Passes, Claims) {
    let mut claims = Claims::default();
    let mut passes = Passes::default();
    lost_write::find(facts, watermarks, &mut claims, findings);
    inconsistent_offsets::find(facts, findings);
    duplicate::find(facts, findings);
    g1a::find(facts, findings);
    unwritten_read::find(facts, findings);
    precommitted_read::find(facts, findings);
    if facts.dialect == Dialect::Own {
        passes = Passes::collect(facts);
        let evidence = (watermarks, ends);
        lost_tail::find(facts, &passes, evidence, &mut claims, findings);
        vanished::find(facts, &passes, evidence, &mut claims, findings);
        nowhere::find(facts, watermarks, &mut claims, findings);
        wrong_log_start::find(facts, watermarks, &claims, findings);
        torn_transaction::find(facts, &passes, evidence, findings);
        invalid_offset::find(facts, findings);
        non_unique_write::find(facts, findings);
        not_recovered::find(facts, options.recovery_limit, findings);
    }
    (passes, claims)
}

/// In which order clients read and wrote.
fn order(facts: &Facts, watermarks: &Watermarks, findings: &mut Findings) {
    let steps = Steps::walk(facts, watermarks);
    let rebalances = match facts.dialect {
        Dialect::Own => Rebalances::collect(facts),
        Dialect::Jepsen => Rebalances::default(),
    };
    let excuses = (&rebalances, watermarks);
    poll_skip::find(facts, &steps, excuses, findings);
    nonmonotonic_poll::find(facts, &steps, excuses, findings);
    int_poll_skip::find(facts, &steps, findings);
    int_nonmonotonic_poll::find(facts, &steps, findings);
    nonmonotonic_send::find(facts, &steps, findings);
    int_nonmonotonic_send::find(facts, &steps, findings);
    int_send_skip::find(facts, &steps, findings);
}

/// Producers and groups that hold each other off.
fn groups(facts: &Facts, watermarks: &Watermarks, findings: &mut Findings) {
    zombie_write::find(facts, findings);
    double_ownership::find(facts, findings);
    zombie_commit::find(facts.history, findings);
    let offsets = GroupOffsets::collect(facts.history);
    double_consume::find(facts, &offsets, findings);
    committed_offset_regression::find(facts, &offsets, findings);
    committed_offset_overrun::find(facts, &offsets, watermarks, findings);
}

/// What brokers say of themselves.
fn brokers(facts: &Facts, watermarks: &Watermarks, findings: &mut Findings) {
    watermark_regression::find(facts, watermarks, findings);
    epoch_regression::find(facts, watermarks, findings);
    dual_leader::find(facts, watermarks, findings);
    replica_divergence::find(facts, findings);
    topics::find(facts.history, findings);
}
