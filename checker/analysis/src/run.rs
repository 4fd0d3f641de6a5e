//! Runs the analyses of logs.
//!
//! Each analysis scans the operations and is memory-bound. Records make up most of a history, so
//! scans avoid them: one bit per stored record marks that it follows the previous one
//! ([`checker_base::marks`]), and one scan serves all analyses that need the same evidence.
//! Analyses that need different evidence run in parallel.

use std::sync::OnceLock;

use checker_base::Options;
use checker_base::parallel::both_if;

use checker_history::KeyId;

use crate::accounts::{self, Accounts};
use crate::anomalies::shared::observed;
use crate::cycles;
use crate::cycles::read_skew::{self, SearchExtent};
use crate::definition::{
    Context, FindAlone, FindInGroups, FindInJumps, FindInMessages, FindInReach, Search,
};
use crate::evidence::full_reads::FullReads;
use crate::evidence::reach;
use crate::evidence::reported_watermarks::ReportedWatermarks;
use crate::evidence::timeouts::stated_recovery_limit;
use crate::excuses::{Excuses, Judge, Lack, Ruling};
use crate::facts::{Dialect, Facts};
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;
use crate::realtime_lag::RealtimeLag;

/// The evidence besides the facts, collected once.
#[derive(Debug)]
pub struct Evidence {
    /// The full reads.
    pub passes: FullReads,
    /// Messages whose loss is proven.
    pub claims: ProvenLosses,
    /// The worst realtime lag of any consumer.
    pub worst_lag: Option<RealtimeLag>,
    /// The extent of the search for rw cycles on polls.
    pub read_skew: SearchExtent,
    /// What became of each acknowledged message.
    pub accounts: Accounts,
}

impl Evidence {
    /// The ruling on any message that is missing at the end of the history.
    pub fn ruling(&self, facts: &Facts, key: KeyId, number: u32) -> Option<Ruling> {
        let message = &facts.key(key).messages[number as usize];
        if !message.acknowledged() && !message.read() {
            return self.claims.ruling(key, number);
        }
        let excuses = Excuses::new(facts, self.accounts.recovery_limit);
        let mut removal = excuses.final_removal(key, &self.passes);
        accounts::ruling(facts, &self.claims, key, number, || {
            removal.of(number)?.dismissal()
        })
    }

    /// Whether a message is `unseen`, and nothing excuses that.
    pub fn is_unseen(&self, key: KeyId, number: u32) -> bool {
        let ruling = self.claims.ruling(key, number);
        matches!(
            ruling,
            Some(Ruling::NotJudged(Lack::Read | Lack::ReadBelowLogStart))
        )
    }
}

/// Runs every analysis of the dialect.
pub fn run<'j>(facts: &Facts, judge: &'j dyn Judge, options: &Options) -> (Findings<'j>, Evidence) {
    let watermarks = &facts.timeline.watermarks;
    let excuses = Excuses::new(facts, stated_recovery_limit(facts.history, options));
    let context = &Context {
        facts,
        watermarks,
        ends: &ReportedWatermarks::new(facts, watermarks),
        excuses: &excuses,
        options,
        jumps: OnceLock::new(),
        rebalance_reasons: OnceLock::new(),
    };
    let searches = Searches::of(facts.dialect);
    let [mut findings, mut of_jumps, mut of_reach, mut of_others] =
        [(); 4].map(|()| Findings::new(judge, options.limit));
    let messages = || searches.messages(context, &mut findings);
    let jumps = || searches.jumps(context, &mut of_jumps);
    let reach = || searches.reach(context, &mut of_reach);
    let others = || searches.others(context, &mut of_others);
    let threads = facts.history.is_worth_threads();
    let (((), worst_lag), (read_skew, (full_reads, mut losses, accounts))) = both_if(
        threads,
        || both_if(threads, jumps, reach),
        || both_if(threads, others, messages),
    );
    findings.describe_rulings(facts.history);
    for mut other in [of_jumps, of_reach, of_others] {
        other.describe_rulings(facts.history);
        findings.absorb(other);
    }
    findings.settle(facts, &mut losses);
    let accounts = accounts
        .unwrap_or_else(|| Accounts::of(&excuses, facts, &full_reads, &losses, &mut findings));
    let evidence = Evidence {
        passes: full_reads,
        claims: losses,
        worst_lag,
        read_skew,
        accounts,
    };
    (findings, evidence)
}

/// A dialect's analyses, grouped by the evidence that they need, each group in list order.
#[derive(Default)]
struct Searches {
    alone: Vec<FindAlone>,
    observed: Vec<Kind>,
    messages: Vec<FindInMessages>,
    jumps: Vec<FindInJumps>,
    reach: Vec<FindInReach>,
    groups: Vec<FindInGroups>,
}

impl Searches {
    fn of(dialect: Dialect) -> Searches {
        let mut all = Searches::default();
        let kinds = Kind::of_logs().filter(|kind| dialect == Dialect::Own || !kind.is_ours());
        for (kind, anomaly) in kinds.filter_map(|kind| Some((kind, kind.definition().logs?))) {
            match anomaly.search {
                Search::Alone(find) => all.alone.push(find),
                Search::Observed => all.observed.push(kind),
                Search::Messages(find) => all.messages.push(find),
                Search::Jumps(find) => all.jumps.push(find),
                Search::Reach(find) => all.reach.push(find),
                Search::Groups(find) => all.groups.push(find),
                Search::Cycles => {}
            }
        }
        all
    }

    /// Runs the analyses of lost and unseen messages. Unless a ruling on one of them may yet
    /// change, it also accounts for all messages, while the other analyses are still running.
    fn messages(
        &self,
        context: &Context,
        findings: &mut Findings,
    ) -> (FullReads, ProvenLosses, Option<Accounts>) {
        let full_reads = match context.facts.dialect {
            Dialect::Own => FullReads::collect(context.facts),
            Dialect::Jepsen => FullReads::default(),
        };
        let mut losses = ProvenLosses::default();
        for find in &self.messages {
            find(context, &full_reads, &mut losses, findings);
        }
        let excuses = context.excuses;
        let facts = context.facts;
        let is_settled = findings.is_settled();
        let accounts =
            is_settled.then(|| Accounts::of(excuses, facts, &full_reads, &losses, findings));
        (full_reads, losses, accounts)
    }

    /// Runs the analyses of poll and send order.
    fn jumps(&self, context: &Context, findings: &mut Findings) {
        let jumps = context.jumps();
        for find in &self.jumps {
            find(context, jumps, findings);
        }
    }

    /// Runs the analyses that compare clients' offsets with ListOffsets responses. Returns the
    /// worst lag.
    fn reach(&self, context: &Context, findings: &mut Findings) -> Option<RealtimeLag> {
        let (reached, worst_lag) = reach::collect(context.facts, context.watermarks);
        for find in &self.reach {
            find(context, &reached, findings);
        }
        worst_lag
    }

    /// Runs the analyses of cycles and groups, and those that need no further evidence.
    fn others(&self, context: &Context, findings: &mut Findings) -> SearchExtent {
        let (facts, options) = (context.facts, context.options);
        cycles::find(facts, options.ww_deps, findings);
        for find in &self.alone {
            find(context, findings);
        }
        for &kind in &self.observed {
            observed::report(facts.history, kind, findings);
        }
        for find in &self.groups {
            find(context, context.excuses.group_offsets(), findings);
        }
        match facts.dialect {
            Dialect::Own => read_skew::find(facts, options.strict_reads, findings),
            // jepsen.tests.kafka does not check rw cycles on polls.
            Dialect::Jepsen => SearchExtent::Throughout,
        }
    }
}
