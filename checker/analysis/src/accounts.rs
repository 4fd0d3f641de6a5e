//! What became of each acknowledged message. Every one has exactly one [`Fate`].

use std::collections::BTreeMap;

use checker_history::{KeyId, Value};

use crate::evidence::full_reads::FullReads;
use crate::excuses::{Excuse, Excuses, Lack, Ruling};
use crate::facts::{Dialect, Facts, Message, NONE};
use crate::findings::Findings;
use crate::findings::losses::ProvenLosses;
use crate::kind::Kind;

/// What became of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Fate {
    /// Its loss is proven, and nothing excuses it.
    Lost,
    /// It is missing, and the history does not show why.
    NotJudged,
    /// It is missing, and the settings or the protocol allow that.
    Excused,
    /// Retention deleted it.
    RemovedByRetention,
    /// Compaction removed it.
    RemovedByCompaction,
    /// A client deleted it.
    RemovedByRequest,
    /// It was polled, and nothing shows that it is gone.
    ReadBack,
}

impl Fate {
    /// The fate of a missing message with that ruling.
    pub fn of(ruling: Ruling) -> Fate {
        match ruling {
            Ruling::Forbidden => Fate::Lost,
            Ruling::NotJudged(_) => Fate::NotJudged,
            Ruling::Allowed => Fate::Excused,
            Ruling::Excused(reason) => match reason.excuse {
                Excuse::RetentionByAge | Excuse::RetentionByClock | Excuse::RetentionBySize => {
                    Fate::RemovedByRetention
                }
                Excuse::Compaction | Excuse::TombstoneExpiry => Fate::RemovedByCompaction,
                Excuse::Request => Fate::RemovedByRequest,
                _ => Fate::Excused,
            },
        }
    }
}

/// The missing messages of one partition that share a fate and an excuse.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Group {
    /// Their partition.
    pub key: KeyId,
    /// Their fate.
    pub fate: Fate,
    /// How many there are.
    pub count: u64,
    /// The lowest and the highest of their offsets, if any is known.
    pub offsets: Option<(i64, i64)>,
    /// The first of them.
    pub first: Value,
    /// The ruling on that one.
    pub ruling: Ruling,
}

impl Group {
    fn add(&mut self, offset: Option<i64>) {
        self.count += 1;
        if let Some(offset) = offset {
            let (from, to) = self.offsets.unwrap_or((offset, offset));
            self.offsets = Some((from.min(offset), to.max(offset)));
        }
    }
}

/// The fates of all acknowledged messages.
#[derive(Clone, Debug, Default)]
pub struct Accounts {
    read_back: u64,
    /// By fate, then by partition.
    groups: Vec<Group>,
    pub(crate) recovery_limit: i64,
}

/// What the messages of a [`Group`] have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shared {
    Nothing,
    /// Losses are told apart by their reason too, because each may be another accident.
    Excuse(Excuse, Option<usize>),
    Lack(Lack),
}

impl Accounts {
    /// Also gives `findings` the first removal of each group, so that it is rechecked.
    pub(crate) fn of(
        excuses: &Excuses,
        facts: &Facts,
        full_reads: &FullReads,
        losses: &ProvenLosses,
        findings: &mut Findings,
    ) -> Accounts {
        let mut accounts = Accounts {
            recovery_limit: excuses.recovery_limit(),
            ..Accounts::default()
        };
        for key in &facts.keys {
            let mut removal = excuses.final_removal(key.key, full_reads);
            let may_be_missing = losses.has_rulings() || removal.is_possible();
            let mut groups: BTreeMap<(Fate, Shared), Group> = BTreeMap::new();
            let mut reasons_for_losses = Vec::new();
            let messages = (0..).zip(&key.messages);
            for (number, message) in messages.filter(|(_, it)| it.acknowledged()) {
                if !may_be_missing && was_polled(facts, message) {
                    accounts.read_back += 1;
                    continue;
                }
                let last = Some(key.last(message)).filter(|it| *it != NONE);
                let offset = last.map(|index| key.log.offsets.at(index));
                if let Some(offset) = offset
                    && let Some(excuse) = removal.as_before(number, message, offset)
                    && losses.ruling(key.key, number).is_none()
                    && let Some(group) = groups.get_mut(&Shared::removal(excuse))
                {
                    group.add(Some(offset));
                    continue;
                }
                let mut removed = None;
                let ruling = ruling(facts, losses, key.key, number, || {
                    removed = removal.of(number);
                    removed?.dismissal()
                });
                let Some(ruling) = ruling else {
                    accounts.read_back += 1;
                    continue;
                };
                let fate = Fate::of(ruling);
                let shared = Shared::of(ruling, &mut reasons_for_losses);
                let group = groups.entry((fate, shared)).or_insert_with(|| {
                    if let (Some(claim), Ruling::Excused(_)) = (removed, ruling) {
                        findings.count_ruling(Kind::Unseen, 0, claim, ruling);
                    }
                    Group {
                        key: key.key,
                        fate,
                        count: 0,
                        offsets: None,
                        first: message.value,
                        ruling,
                    }
                });
                group.add(offset);
            }
            accounts.groups.extend(groups.into_values());
        }
        accounts.groups.sort_by_key(|group| group.fate);
        accounts
    }

    /// The number of messages with that fate.
    pub fn count(&self, fate: Fate) -> u64 {
        if fate == Fate::ReadBack {
            return self.read_back;
        }
        let groups = self.groups.iter().filter(|group| group.fate == fate);
        groups.map(|group| group.count).sum()
    }

    /// The missing messages, the worst fate first.
    pub fn missing(&self) -> &[Group] {
        &self.groups
    }
}

impl Shared {
    /// With the fate, for the messages that an ordinary excuse has removed.
    fn removal(excuse: Excuse) -> (Fate, Shared) {
        let fate = Fate::of(Ruling::Excused(excuse.because([])));
        (fate, Shared::Excuse(excuse, None))
    }

    /// `losses` are the distinct reasons for losses so far.
    fn of(ruling: Ruling, losses: &mut Vec<Ruling>) -> Shared {
        match ruling {
            Ruling::Excused(reason) if reason.excuse.definition().is_harmful => {
                let known = losses.iter().rposition(|it| *it == ruling);
                let position = known.unwrap_or_else(|| {
                    losses.push(ruling);
                    losses.len() - 1
                });
                Shared::Excuse(reason.excuse, Some(position))
            }
            Ruling::Excused(reason) => Shared::Excuse(reason.excuse, None),
            Ruling::NotJudged(lack) => Shared::Lack(lack),
            Ruling::Forbidden | Ruling::Allowed => Shared::Nothing,
        }
    }
}

fn was_polled(facts: &Facts, message: &Message) -> bool {
    match facts.dialect {
        Dialect::Jepsen => message.read_ok(),
        Dialect::Own => message.read(),
    }
}

/// The ruling on a message; `None` if it was read back.
pub(crate) fn ruling(
    facts: &Facts,
    losses: &ProvenLosses,
    key: KeyId,
    number: u32,
    removal: impl FnOnce() -> Option<Ruling>,
) -> Option<Ruling> {
    let is_polled = was_polled(facts, &facts.key(key).messages[number as usize]);
    if facts.history.untold > 0 {
        return (!is_polled).then_some(Ruling::NotJudged(Lack::PollResults));
    }
    let removal = || (facts.dialect == Dialect::Own).then(removal).flatten();
    let unread = (!is_polled).then_some(Ruling::NotJudged(Lack::Read));
    losses.ruling(key, number).or_else(removal).or(unread)
}
