//! What there is to say of an anomaly. Each file of `anomalies/` fills this in.

use checker_base::Options;
use checker_history::{History, OpId};
use serde_json::{Map, Value as Json};

use crate::evidence::claims::Claims;
use crate::evidence::group_offsets::GroupOffsets;
use crate::evidence::jumps::Jumps;
use crate::evidence::named_ends::NamedEnds;
use crate::evidence::passes::Passes;
use crate::evidence::reach::Reached;
use crate::evidence::rebalances::Rebalances;
use crate::evidence::watermarks::Watermarks;
use crate::facts::Facts;
use crate::findings::{Finding, Findings};
use crate::list_append::index::Lists;
use crate::lookup::{Claim, Lookup};
use crate::need::Need;
use crate::promise::{Guarantee, ProfileId, Rule};

/// The definition of an anomaly.
#[derive(Clone, Copy, Debug)]
pub struct Anomaly {
    /// As in `verdict.json` and on the command line.
    pub name: &'static str,
    /// The same as a heading.
    pub title: &'static str,
    /// What it is, in one or two sentences.
    pub meaning: &'static str,
    /// What usually causes it.
    pub cause: &'static str,
    /// What a picture of it would show, in a row of offsets.
    pub sketch: &'static str,
    /// A report shows lower ranks first, and an index files a failed run under its lowest.
    pub rank: u16,
    /// The detail of one finding as a sentence. Cycles have none: they are told edge by edge.
    pub describe: Option<fn(&Json) -> String>,
    /// What findings may come from other than the broker, and how such a history is mended.
    pub hint: Option<Hint>,
    /// What it is in Kafka-like logs, if they can show it.
    pub logs: Option<InLogs>,
    /// What it is in lists (`--model list-append`), if they can show it.
    pub lists: Option<InLists>,
}

impl Anomaly {
    /// The same under another name.
    pub(crate) const fn variant(self, name: &'static str) -> Anomaly {
        Anomaly { name, ..self }
    }
}

/// A remark on findings, by their details.
pub type Hint = fn(&History, &[&Map<String, Json>]) -> Option<String>;

/// The second look: reads off the raw history what a finding claims ([`crate::recheck`]).
pub(crate) type Recheck = fn(&Lookup, &Finding) -> Claim;

/// An anomaly in logs.
#[derive(Clone, Copy, Debug)]
pub struct InLogs {
    /// What the profile `safe` says of it, and every other one that makes no exception.
    pub(crate) promise: Rule,
    /// Where profiles differ.
    pub(crate) exceptions: &'static [(ProfileId, Rule)],
    /// Under which heading a report lists it, found or not. Without one: only if it is found.
    pub guarantee: Option<Guarantee>,
    /// How it is treated, where not like any other.
    pub tags: &'static [Tag],
    /// What a history must contain for the search to be able to find it.
    pub(crate) needs: &'static [Need],
    /// How the sentence of a verdict counts it.
    pub counted: Counted,
    /// What `checker explain` draws of a finding that is no cycle.
    pub picture: Picture,
    pub(crate) search: Search,
    pub(crate) recheck: Recheck,
}

/// An anomaly in lists. Which consistency models rule it out: [`crate::list_append::models`].
#[derive(Clone, Copy, Debug)]
pub struct InLists {
    /// Why it counts whatever is demanded; `None` where it is for the models to say.
    pub under_every_model: Option<&'static str>,
    pub(crate) search: ListSearch,
    pub(crate) recheck: Recheck,
}

/// What sets an anomaly of logs apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// Jepsen knows it. No other is looked for under `--profile jepsen`.
    Jepsen,
    /// It proves a message lost, whose story is told. One may be lost by several definitions.
    Loss,
    /// Like a loss, it is named in the verdict's sentence even where the profile allows it.
    Grave,
    /// It proves nothing wrong: alone, it makes a run stalled.
    Liveness,
    /// Compaction may explain it: a later record with the same key took the missing one's place.
    Compaction,
    /// It is about no key, so every part of a history that is checked in parts shows it.
    Keyless,
}

/// So many findings, in the words of somebody who uses the broker.
#[derive(Clone, Copy, Debug)]
pub enum Counted {
    /// What follows the number: of one, and of several.
    Each(&'static str, &'static str),
    /// It is about the whole history, and has no number.
    Once(&'static str),
    /// As cycles, by their name: there is no shorter word for them.
    Cycles,
}

/// What shows a finding best.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Picture {
    /// Who sent, read and said what at the offsets around it.
    Offsets,
    /// The same, with its message marked as one that should not be there.
    WrongMessage,
    /// Leaders and epochs, as brokers named them.
    Answers,
    /// The change of a topic, and what was said of it afterwards.
    Topic,
    /// Attempts over time, after the last fault.
    Recovery,
}

/// The analysis of an anomaly in logs, by the evidence that it needs beside the [`Context`]. Each
/// kind of evidence is collected once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Search {
    /// None.
    Alone(FindAlone),
    /// Complete passes, and the messages that those before it in the list have proven lost.
    Messages(FindInMessages),
    /// Consecutive reads or sends that are no neighbours in the log.
    Jumps(FindInJumps),
    /// The highest offsets acknowledged and delivered before each answer of a broker.
    Reach(FindInReach),
    /// What groups committed, and were given.
    Groups(FindInGroups),
    /// It has no analysis of its own: the search for cycles names it.
    Cycles,
}

pub(crate) type FindAlone = fn(&Context, &mut Findings);
pub(crate) type FindInMessages = fn(&Context, &Passes, &mut Claims, &mut Findings);
pub(crate) type FindInJumps = for<'h> fn(&Context<'h>, &Jumps, &Rebalances<'h>, &mut Findings);
pub(crate) type FindInReach = fn(&Context, &Reached, &mut Findings);
pub(crate) type FindInGroups = fn(&Context, &GroupOffsets, &mut Findings);

/// What every analysis of logs is given.
pub(crate) struct Context<'h> {
    pub facts: &'h Facts<'h>,
    pub watermarks: &'h Watermarks,
    pub ends: &'h NamedEnds<'h>,
    pub options: &'h Options,
}

/// The analysis of an anomaly in lists.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ListSearch {
    /// One of its own.
    Alone(fn(&ListContext, &mut Findings)),
    /// The search for cycles names it.
    Cycles,
}

/// What every analysis of lists is given: the facts, and what their methods of these names say.
pub(crate) struct ListContext<'h> {
    pub lists: &'h Lists<'h>,
    pub first_failed: &'h [u32],
    pub contradicted: &'h [bool],
    pub revisiting: &'h [OpId],
}
