//! A partition's leaders over time, which incidents tell and the report draws.

use checker_history::{History, Moment};

use super::watermarks::KeyResponses;

/// One leader's term. Responses are samples, so it began before `first` and may outlast `last`.
#[derive(Clone, Copy, Debug)]
pub struct Term {
    /// Its leader epoch, or the checker's own number if brokers report none.
    pub number: i64,
    /// The leader; -1, as in Kafka, if no response names one.
    pub broker: i64,
    /// Its leader epoch, as reported.
    pub epoch: Option<i64>,
    /// The first response that showed it.
    pub first: Moment,
    /// The leader's last response, which may follow its successor's first.
    pub last: Moment,
}

impl Term {
    /// ` (leader epoch 3)`, if that is known.
    pub fn epoch_note(&self) -> String {
        let note = |epoch| format!(" (leader epoch {epoch})");
        self.epoch.map(note).unwrap_or_default()
    }
}

/// The terms, in ascending order.
pub fn leader_terms(history: &History, responses: &KeyResponses) -> Vec<Term> {
    let mut terms: Vec<Term> = Vec::new();
    if history.is_leaderless() {
        return terms;
    }
    for response in &responses.answers {
        let (sample, latest) = (response.sample, terms.last().map(|it| it.number));
        let broker = sample.leader.or(sample.asked).unwrap_or(-1);
        let seen = history.op(sample.op).completed;
        // Some brokers report no leader epoch as long as the log is empty.
        let is_early = latest < Some(0) && broker >= 0;
        let Some(number) = response.term.or(is_early.then_some(-1)) else {
            continue;
        };
        if Some(number) > latest {
            // Without an epoch, only another broker shows that there was an election.
            let early = terms.pop_if(|it| it.number < 0 && it.broker == broker);
            terms.push(Term {
                number,
                broker,
                epoch: sample.epoch,
                first: early.map_or(seen, |it| it.first),
                last: seen,
            });
        } else if let Some(term) = terms.iter_mut().rfind(|it| it.number == number)
            && !response.is_of_follower()
        {
            term.broker = if term.broker < 0 { broker } else { term.broker };
            term.last = seen;
        }
    }
    terms
}
