//! The definition of an anomaly, which each file in `anomalies/` fills in.

use std::sync::OnceLock;

use checker_base::Options;
use checker_history::{History, OpId};
use serde_json::{Map, Value as Json};

use crate::evidence::full_reads::FullReads;
use crate::evidence::group_offsets::GroupOffsets;
use crate::evidence::jumps::{Jump, Jumps};
use crate::evidence::reach::Reached;
use crate::evidence::reported_watermarks::ReportedWatermarks;
use crate::excuses::rebalances::RebalanceReasons;
use crate::excuses::{Excuses, Reason};
use crate::facts::Facts;
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::list_facts::Lists;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, Rule, rule};
use crate::timeline::watermarks::Watermarks;

/// The definition of an anomaly.
#[derive(Clone, Copy, Debug)]
pub struct Anomaly {
    /// The name in `verdict.json` and on the command line.
    pub name: &'static str,
    /// The name as a heading.
    pub title: &'static str,
    /// The meaning, in one or two sentences.
    pub meaning: &'static str,
    /// The usual cause.
    pub cause: &'static str,
    /// A one-line illustration, as a row of offsets.
    pub sketch: &'static str,
    /// The severity: every output leads with the lowest rank. Ranks from 600 on are for
    /// [`Tag::Liveness`].
    pub rank: u16,
    pub(crate) describe: Describe,
    /// Suggests a cause other than the broker, and how to fix such a history.
    pub hint: Option<Hint>,
    /// The definition for Kafka-like logs, if they can show the anomaly.
    pub logs: Option<InLogs>,
    /// The definition for lists (`--model list-append`), if they can show the anomaly.
    pub lists: Option<InLists>,
}

impl Anomaly {
    /// The base of every definition. It must set the texts and the rank, which are blank here.
    pub(crate) const BASE: Anomaly = Anomaly {
        name: "",
        title: "",
        meaning: "",
        cause: "",
        sketch: "",
        rank: 0,
        describe: Describe::Cycle,
        hint: None,
        logs: None,
        lists: None,
    };

    /// The base of an anomaly that logs can show.
    pub(crate) const fn in_logs(logs: InLogs) -> Anomaly {
        let logs = Some(logs);
        Anomaly {
            logs,
            ..Anomaly::BASE
        }
    }

    /// The same anomaly under another name.
    pub(crate) const fn variant(self, name: &'static str) -> Anomaly {
        Anomaly { name, ..self }
    }
}

/// How one finding is put into words.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Describe {
    /// By a sentence with [placeholders](crate::wording::fill).
    As(&'static str),
    /// By a function, where the sentence depends on the finding.
    By(fn(&Json) -> String),
    /// By its operations. The report explains a cycle edge by edge.
    Cycle,
}

/// Derives a hint from the details of the findings.
pub type Hint = fn(&History, &[&Map<String, Json>]) -> Option<String>;

/// Verifies a finding's claims against the raw history ([`crate::recheck`]).
pub(crate) type Recheck = fn(&Lookup, &Listed) -> Confirmed;

/// An anomaly in logs.
#[derive(Clone, Copy, Debug)]
pub struct InLogs {
    /// The rule of the `safe` profile, and of every profile without an exception.
    pub(crate) promise: Rule,
    /// The profiles with a different rule.
    pub(crate) exceptions: &'static [(ProfileId, Rule)],
    /// The heading under which a report always lists the anomaly. If `None`, it is listed only when
    /// found.
    pub guarantee: Option<Guarantee>,
    /// Tags that select special treatment.
    pub tags: &'static [Tag],
    /// The data that a history must contain for the analysis to be able to find the anomaly.
    pub(crate) needs: &'static [Need],
    /// The wording of the count in the verdict's summary.
    pub counted: Counted,
    /// The diagram that `checker explain` draws for a finding that is not a cycle.
    pub picture: Picture,
    pub(crate) search: Search,
    pub(crate) recheck: Recheck,
}

impl InLogs {
    /// The base of every definition for logs. It must set `promise` and `counted`.
    pub(crate) const fn found_by(search: Search, recheck: Recheck) -> InLogs {
        InLogs {
            promise: rule(Allowed::Never, "", ""),
            exceptions: &[],
            guarantee: None,
            tags: &[],
            needs: &[],
            counted: Counted::Once(""),
            picture: Picture::Offsets,
            search,
            recheck,
        }
    }
}

/// An anomaly in lists. [`crate::models`] defines which consistency models rule it
/// out.
#[derive(Clone, Copy, Debug)]
pub struct InLists {
    /// The reason why it is forbidden under every model; `None` if that depends on the model.
    pub under_every_model: Option<&'static str>,
    pub(crate) search: ListSearch,
    pub(crate) recheck: Recheck,
}

/// A property that selects special treatment for an anomaly of logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// jepsen.tests.kafka checks it. `--profile jepsen` checks only these.
    Jepsen,
    /// It proves that a message was lost, so the verdict includes that message's story. One message
    /// may be lost by several definitions.
    Loss,
    /// Severe: like a loss, it appears in the verdict's summary even if the profile allows it.
    Grave,
    /// It is not a safety violation: by itself, it makes a run `stalled`.
    Liveness,
    /// Compaction may explain it, if the history has no record keys.
    Compaction,
    /// It concerns no key, so every part of a history that is checked in parts shows it.
    Keyless,
}

/// The wording for a number of findings, in a broker user's terms.
#[derive(Clone, Copy, Debug)]
pub enum Counted {
    /// The text after the number, in singular and plural.
    Each(&'static str, &'static str),
    /// The finding concerns the whole history, and has no number.
    Once(&'static str),
    /// The findings are counted as cycles, under the anomaly's name.
    Cycles,
}

/// The diagram that best shows a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Picture {
    /// The sends, polls and broker responses at nearby offsets.
    Offsets,
    /// Like `Offsets`, with the message marked as one that should not be there.
    WrongMessage,
    /// The leaders and epochs in the brokers' responses.
    Answers,
    /// A topic change, and the brokers' later responses about the topic.
    Topic,
    /// Attempts over time, after the last fault.
    Recovery,
}

/// The analysis of an anomaly in logs, classified by the evidence that it needs besides the
/// [`Context`]. Each kind of evidence is collected once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Search {
    /// Needs no further evidence.
    Alone(FindAlone),
    /// No analysis: the test bed records each finding as an observation with the anomaly's name.
    Observed,
    /// Full reads, and the messages that earlier anomalies in the list have proven lost.
    Messages(FindInMessages),
    /// Consecutive reads or sends that are not adjacent in the log.
    Jumps(FindInJumps),
    /// The highest offsets acknowledged and delivered before each ListOffsets request.
    Reach(FindInReach),
    /// The offsets that groups committed and received.
    Groups(FindInGroups),
    /// No analysis of its own: the cycle search reports it.
    Cycles,
}

pub(crate) type FindAlone = fn(&Context, &mut Findings);
pub(crate) type FindInMessages = fn(&Context, &FullReads, &mut ProvenLosses, &mut Findings);
pub(crate) type FindInJumps = fn(&Context, &Jumps, &mut Findings);
pub(crate) type FindInReach = fn(&Context, &Reached, &mut Findings);
pub(crate) type FindInGroups = fn(&Context, &GroupOffsets, &mut Findings);

/// The input of every analysis of logs.
pub(crate) struct Context<'h> {
    pub facts: &'h Facts<'h>,
    pub watermarks: &'h Watermarks,
    pub ends: &'h ReportedWatermarks<'h>,
    pub excuses: &'h Excuses<'h>,
    pub options: &'h Options,
    pub jumps: OnceLock<Jumps>,
    pub rebalance_reasons: OnceLock<RebalanceReasons>,
}

impl Context<'_> {
    /// The steps of polls and sends that do not go to the next record, collected on first use.
    pub fn jumps(&self) -> &Jumps {
        self.jumps.get_or_init(|| Jumps::walk(self.facts))
    }

    /// The jumps within one operation's polls, each with the rebalance that explains it.
    pub(crate) fn jumps_within_polls(&self) -> impl Iterator<Item = (&Jump, Option<Reason>)> {
        let reasons = &self.rebalance_reasons().within_polls;
        let jumps = self.jumps().within_polls.iter().enumerate();
        jumps.map(|(position, jump)| (jump, reasons.get(&position).copied()))
    }

    /// The jumps from one poll to the next, each with the rebalance that explains it.
    pub(crate) fn jumps_across_polls(&self) -> impl Iterator<Item = (&Jump, Option<Reason>)> {
        let reasons = &self.rebalance_reasons().across_polls;
        let jumps = self.jumps().across_polls.iter().enumerate();
        jumps.map(|(position, jump)| (jump, reasons.get(&position).copied()))
    }

    fn rebalance_reasons(&self) -> &RebalanceReasons {
        let search = || self.excuses.rebalance_reasons(self.jumps());
        self.rebalance_reasons.get_or_init(search)
    }
}

/// The analysis of an anomaly in lists.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListSearch {
    /// An analysis of its own.
    Alone(fn(&ListContext, &mut Findings)),
    /// The cycle search reports it.
    Cycles,
}

/// The input of every analysis of lists: the facts, and the results of their methods of the same
/// names.
pub(crate) struct ListContext<'h> {
    pub lists: &'h Lists<'h>,
    pub first_failed: &'h [u32],
    pub contradicted: &'h [bool],
    pub revisiting: &'h [OpId],
}
