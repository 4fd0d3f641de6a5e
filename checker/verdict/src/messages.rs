//! The account of every acknowledged message, and the reasons for what is missing or excused.

use checker_analysis::Findings;
use checker_analysis::accounts::{Accounts, Fate, Group};
use checker_analysis::excuses::{Description, Lack, Ruling};
use checker_base::text::clip;
use checker_history::History;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::phrase::{grouped, joined, phrase};
use crate::reasons::plural;

/// The most groups of missing messages that a verdict lists.
pub(crate) const MISSING_LISTED: usize = 200;

/// What became of the acknowledged messages. The other numbers add up to `acknowledged`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Messages {
    /// All of them.
    pub acknowledged: u64,
    /// Polled, and not known to be gone.
    pub read_back: u64,
    /// Deleted by retention, whether or not they had been polled.
    pub removed_by_retention: u64,
    /// Removed by compaction.
    pub removed_by_compaction: u64,
    /// Deleted by a client's request.
    pub removed_by_request: u64,
    /// Missing, which the settings or the protocol allow.
    pub excused: u64,
    /// Missing, and the history does not show why.
    pub not_judged: u64,
    /// Proven lost, without an excuse.
    pub lost: u64,
}

/// The names of the fates in `verdict.json`, each with what it says of one message and of several.
const FATES: [(Fate, &str, [&str; 2]); 7] = [
    (
        Fate::ReadBack,
        "read-back",
        ["was read back", "were read back"],
    ),
    (
        Fate::RemovedByRetention,
        "removed-by-retention",
        ["was removed by retention", "were removed by retention"],
    ),
    (
        Fate::RemovedByCompaction,
        "removed-by-compaction",
        ["was removed by compaction", "were removed by compaction"],
    ),
    (
        Fate::RemovedByRequest,
        "removed-by-request",
        [
            "was removed by DeleteRecords",
            "were removed by DeleteRecords",
        ],
    ),
    (
        Fate::Excused,
        "excused",
        ["is missing with an excuse", "are missing with an excuse"],
    ),
    (Fate::NotJudged, "not-judged", ["could not be judged"; 2]),
    (Fate::Lost, "lost", ["was lost", "were lost"]),
];

impl Messages {
    pub(crate) fn of(accounts: &Accounts) -> Self {
        Self {
            acknowledged: FATES.iter().map(|&(fate, ..)| accounts.count(fate)).sum(),
            read_back: accounts.count(Fate::ReadBack),
            removed_by_retention: accounts.count(Fate::RemovedByRetention),
            removed_by_compaction: accounts.count(Fate::RemovedByCompaction),
            removed_by_request: accounts.count(Fate::RemovedByRequest),
            excused: accounts.count(Fate::Excused),
            not_judged: accounts.count(Fate::NotJudged),
            lost: accounts.count(Fate::Lost),
        }
    }

    /// The sum with those of other partitions.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            acknowledged: self.acknowledged + other.acknowledged,
            read_back: self.read_back + other.read_back,
            removed_by_retention: self.removed_by_retention + other.removed_by_retention,
            removed_by_compaction: self.removed_by_compaction + other.removed_by_compaction,
            removed_by_request: self.removed_by_request + other.removed_by_request,
            excused: self.excused + other.excused,
            not_judged: self.not_judged + other.not_judged,
            lost: self.lost + other.lost,
        }
    }

    /// `of 10 acknowledged messages, 7 were read back and 3 were lost`
    pub fn clause(&self) -> String {
        // In the order of `FATES`.
        let counts = [
            self.read_back,
            self.removed_by_retention,
            self.removed_by_compaction,
            self.removed_by_request,
            self.excused,
            self.not_judged,
            self.lost,
        ];
        let fates = counts
            .into_iter()
            .zip(FATES)
            .filter(|(count, _)| *count > 0);
        let fates = Vec::from_iter(fates.map(|(count, (.., words))| (count, words)));
        match fates[..] {
            [] => "no message was acknowledged".to_owned(),
            [(1, [one, _])] => format!("the one acknowledged message {one}"),
            [(all, _)] if all == self.not_judged => {
                format!(
                    "none of the {} acknowledged messages could be judged",
                    grouped(all)
                )
            }
            [(all, [_, many])] => format!("all {} acknowledged messages {many}", grouped(all)),
            _ => {
                let parts = fates
                    .iter()
                    .map(|(count, [one, many])| plural(*count, one, many));
                let all = grouped(self.acknowledged);
                let parts = joined(&Vec::from_iter(parts));
                format!("of {all} acknowledged messages, {parts}")
            }
        }
    }
}

/// The acknowledged messages of one partition that are missing for the same kind of reason.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Missing {
    /// Their partition.
    pub key: String,
    /// The field of [`Messages`] that counts them.
    pub fate: String,
    /// How many there are.
    pub count: u64,
    /// The lowest and the highest of their offsets, if any is known.
    pub offsets: Option<(i64, i64)>,
    /// The first of them.
    pub first: Json,
    /// The reason for that one, or what the history lacks. Lost messages have neither.
    pub reason: Option<Description>,
}

impl Missing {
    pub(crate) fn list(history: &History, accounts: &Accounts) -> Vec<Missing> {
        let of_group = |group: &Group| {
            let name = FATES.iter().find(|(fate, ..)| *fate == group.fate);
            Missing {
                key: history.keys().name(group.key).to_owned(),
                fate: name.map_or("", |(_, name, _)| name).to_owned(),
                count: group.count,
                offsets: group.offsets,
                first: history.values().json(group.first),
                reason: group.ruling.describe(history, group.key),
            }
        };
        let listed = accounts.missing().iter().take(MISSING_LISTED);
        listed.map(of_group).collect()
    }

    /// `4 messages of x (offsets 2 to 5) were lost.`
    pub fn sentence(&self) -> String {
        let words = FATES.iter().find(|(_, name, _)| *name == self.fate);
        let [one, many] = words.map_or(["is missing", "are missing"], |(.., words)| *words);
        let what = if self.count == 1 { one } else { many };
        let messages = plural(self.count, "message", "messages");
        format!("{messages} of {} {what}.", place(&self.key, self.offsets))
    }

    /// The reason in sentences, which say that it is the first message's where others may differ.
    pub fn why(&self) -> Option<String> {
        let reason = self.reason.as_ref()?;
        Some(match self.count > 1 && reason.excuse.is_some() {
            true => format!(
                "For message {}: {}",
                clip(&self.first.to_string(), 60),
                reason.says
            ),
            false => reason.says.clone(),
        })
    }
}

/// `x (offsets 2 to 5)`
fn place(key: &str, offsets: Option<(i64, i64)>) -> String {
    let key = clip(key, 200);
    match offsets {
        Some((from, to)) if from == to => format!("{key} (offset {from})"),
        Some((from, to)) => format!("{key} (offsets {from} to {to})"),
        None => key,
    }
}

/// The findings of one type that one excuse explains, or that lack the same evidence.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Explained {
    /// The type of anomaly that they would be.
    pub anomaly: String,
    /// How many there are.
    pub count: u64,
    /// The reason for the first of them.
    pub reason: Description,
}

impl Explained {
    pub(crate) fn list(history: &History, findings: &Findings) -> Vec<Explained> {
        let excused = findings.excused().map(|(_, kind, case)| (kind, case));
        let not_judged = findings.not_judged().map(|(_, kind, case)| (kind, case));
        let cases = not_judged.chain(excused).filter(|(_, case)| case.total > 0);
        let explained = cases.filter_map(|(kind, case)| {
            let (claim, ruling) = case.examples.first()?;
            Some(Explained {
                anomaly: kind.name().to_owned(),
                count: case.total,
                reason: ruling.describe(history, claim.key)?,
            })
        });
        explained.collect()
    }
}

/// Says what could not be judged, and what to record; `None` if everything was.
pub(crate) fn not_judged(
    history: &History,
    findings: &Findings,
    accounts: &Accounts,
) -> Option<String> {
    let (lack, kind, case) = findings.not_judged().next()?;
    let groups = accounts.missing().iter();
    let groups = Vec::from_iter(groups.filter(|it| it.ruling == Ruling::NotJudged(lack)));
    let what = match groups.first() {
        Some(first) => {
            let count = groups.iter().map(|it| it.count).sum();
            let first = place(history.keys().name(first.key), first.offsets);
            let others = match groups.len() as u64 - 1 {
                0 => String::new(),
                more => format!(" and {}", plural(more, "more partition", "more partitions")),
            };
            let messages = plural(count, "message", "messages");
            format!("{messages} of {first}{others} could not be judged")
        }
        None => format!("{}, which could not be judged", phrase(kind, case.total)),
    };
    Some(format!("{what}, because {}", Lack::says(lack)))
}
