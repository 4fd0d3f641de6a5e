//! The messages that an analysis has found missing, each with its ruling. Later analyses do not
//! report them again, and [`crate::accounts`] counts them.

use checker_history::KeyId;
use rustc_hash::FxHashMap;

use crate::excuses::{Claim, Ruling};

/// The messages that an analysis has found missing, by key and message number.
#[derive(Debug, Default)]
pub struct ProvenLosses {
    /// Each with its position in `rulings`.
    proven: FxHashMap<(KeyId, u32), u32>,
    /// The same for those that are not proven lost.
    unproven: FxHashMap<(KeyId, u32), u32>,
    /// Consecutive messages mostly share theirs.
    rulings: Vec<Ruling>,
}

/// Of two rulings on one message, the one with the greater weight counts.
fn weight(ruling: Ruling) -> u8 {
    match ruling {
        Ruling::Forbidden => 2,
        Ruling::NotJudged(_) => 1,
        Ruling::Allowed | Ruling::Excused(_) => 0,
    }
}

impl ProvenLosses {
    /// Records that a message is proven lost.
    pub fn add(&mut self, key: KeyId, number: u32) {
        self.insert(true, (key, number), Ruling::Forbidden);
    }

    /// Records the ruling on a message that a read has missed. One that was removed is no loss.
    pub(crate) fn missed(&mut self, claim: &Claim, number: u32, ruling: Ruling) {
        match ruling {
            Ruling::NotJudged(_) => self.insert(false, (claim.key, number), ruling),
            _ if claim.dismissal().is_some() => {}
            _ => self.insert(true, (claim.key, number), ruling),
        }
    }

    /// Records the ruling on a message that is missing without proof of a loss.
    pub(crate) fn unproven(&mut self, key: KeyId, number: u32, ruling: Ruling) {
        self.insert(false, (key, number), ruling);
    }

    /// Replaces the provisional ruling on a message that is proven lost.
    pub(super) fn revise(&mut self, message: (KeyId, u32), provisional: Ruling, ruling: Ruling) {
        let Some(&position) = self.proven.get(&message) else {
            return;
        };
        if self.rulings[position as usize] == provisional {
            self.proven.remove(&message);
        }
        self.insert(true, message, ruling);
    }

    fn insert(&mut self, is_proven: bool, message: (KeyId, u32), ruling: Ruling) {
        if self.rulings.last() != Some(&ruling) {
            self.rulings.push(ruling);
        }
        let position = self.rulings.len() as u32 - 1;
        let messages = match is_proven {
            true => &mut self.proven,
            false => &mut self.unproven,
        };
        let known = messages.entry(message).or_insert(position);
        if weight(ruling) > weight(self.rulings[*known as usize]) {
            *known = position;
        }
    }

    /// The ruling on a message, if it has one.
    pub(crate) fn ruling(&self, key: KeyId, number: u32) -> Option<Ruling> {
        let both = [&self.proven, &self.unproven].into_iter();
        let positions = both.filter_map(|messages| messages.get(&(key, number)));
        let rulings = positions.map(|&position| self.rulings[position as usize]);
        rulings.max_by_key(|&ruling| weight(ruling))
    }

    /// Whether any message has a ruling.
    pub(crate) fn has_rulings(&self) -> bool {
        !self.rulings.is_empty()
    }

    /// Whether a message is proven lost.
    pub fn holds(&self, key: KeyId, number: u32) -> bool {
        self.proven.contains_key(&(key, number))
    }

    /// The number of messages proven lost.
    pub fn len(&self) -> usize {
        self.proven.len()
    }

    /// How many of them have no excuse.
    pub fn unexcused(&self) -> usize {
        let rulings = self.proven.values().map(|&it| self.rulings[it as usize]);
        rulings.filter(|it| *it == Ruling::Forbidden).count()
    }

    /// Whether no message is proven lost.
    pub fn is_empty(&self) -> bool {
        self.proven.is_empty()
    }
}
