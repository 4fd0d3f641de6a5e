//! Infers the order of a partition's leaders when ListOffsets responses carry no leader epoch.
//!
//! A response is evidence only if it comes from the current leader, not from a deposed one that has
//! not yet learned of its successor. Without epochs, a broker that takes over from another starts a
//! new term only if both hold:
//!
//! * It cannot be in a term that was seen before: it has never responded as leader, or has since
//!   responded as a follower or been killed, or it reports a higher high watermark than any before.
//! * It is confirmed as leader: before another broker responds, it exceeds the highest high
//!   watermark so far; or it reaches that offset, and the earlier leader does not later exceed it;
//!   or no other broker responds for the rest of a complete history.
//!
//! Any other response has no term, and proves nothing. Nor does the only response of a history.

use checker_history::fault_effects::FaultEffect;
use checker_history::{FaultStage, Function, History, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};

/// The moments at which brokers are known to have lost leadership of every partition that they did
/// not claim then.
pub(super) struct LeadershipLosses {
    /// By broker, ascending: its kills, and its responses with an error for a partition.
    by_broker: FxHashMap<i64, Vec<u32>>,
    /// The starts of restarts of all brokers.
    restarts: Vec<u32>,
}

impl LeadershipLosses {
    pub fn of(history: &History) -> Self {
        let mut by_broker: FxHashMap<i64, Vec<u32>> = FxHashMap::default();
        let with_offsets: FxHashSet<_> = history.samples.iter().map(|one| one.op).collect();
        for (id, op) in history.iter() {
            let field = |name: &str| history.detail(op)?.other.get(name);
            // A response with offsets and no error may belong to a request for other partitions.
            if op.function == Function::ListOffsets
                && op.outcome == Outcome::Ok
                && (field("refused").is_some() || !with_offsets.contains(&id))
                && let Some(broker) = field("asked").and_then(serde_json::Value::as_i64)
            {
                by_broker.entry(broker).or_default().push(op.completed.seq);
            }
        }
        let steps = history.nemesis.iter();
        let effective = steps.filter(|it| it.step == FaultStage::Effective);
        for kill in effective.filter(|it| it.effects().is_only(FaultEffect::Kill)) {
            let targets = kill.targets.as_array().into_iter().flatten();
            for broker in targets.filter_map(serde_json::Value::as_i64) {
                by_broker.entry(broker).or_default().push(kill.at.seq);
            }
        }
        by_broker.values_mut().for_each(|all| all.sort_unstable());
        let restarts = history.restarts().map(|(from, _)| from).collect();
        Self {
            by_broker,
            restarts,
        }
    }

    /// Whether a broker stopped leading between two consecutive claims of its own.
    fn between(&self, earlier: &Confirmed, later: &Confirmed) -> bool {
        let any_between = |events: &[u32]| {
            let next = events.partition_point(|&at| at <= earlier.completed);
            events.get(next).is_some_and(|&at| at < later.completed)
        };
        let own = self.by_broker.get(&earlier.broker);
        any_between(&self.restarts) || own.is_some_and(|all| any_between(all))
    }
}

/// A response by which a broker claims to lead a partition.
pub(super) struct Confirmed {
    pub broker: i64,
    pub completed: u32,
    pub watermark: Option<i64>,
}

/// For each claim, the highest watermark that its broker reports later in the same leadership.
fn watermarks_ahead(
    claims: &[Confirmed],
    leadership_losses: &LeadershipLosses,
) -> Vec<Option<i64>> {
    let mut ahead = vec![None; claims.len()];
    let mut next_of: FxHashMap<i64, usize> = FxHashMap::default();
    for (at, require) in claims.iter().enumerate().rev() {
        let next = next_of.insert(require.broker, at);
        if let Some(next) = next.filter(|&next| !leadership_losses.between(require, &claims[next]))
        {
            ahead[at] = ahead[next].max(claims[next].watermark);
        }
    }
    ahead
}

/// The term of each claim that can be attributed to the leader of its time.
pub(super) fn infer(
    claims: &[Confirmed],
    leadership_losses: &LeadershipLosses,
    cut_off: bool,
) -> Vec<Option<i64>> {
    if claims.len() < 2 {
        return vec![None; claims.len()];
    }
    let ahead = watermarks_ahead(claims, leadership_losses);
    let mut terms = Vec::with_capacity(claims.len());
    let mut current: Option<(i64, i64)> = None;
    let mut highest = None;
    let mut last_of: FxHashMap<i64, usize> = FxHashMap::default();
    for streak in claims.chunk_by(|a, b| a.broker == b.broker) {
        let reached = streak.iter().filter_map(|require| require.watermark).max();
        let leader_goes_on = current.is_some_and(|(leader, _)| ahead[last_of[&leader]] > highest);
        let is_last = terms.len() + streak.len() == claims.len();
        let confirmed =
            reached > highest || reached == highest && !leader_goes_on || is_last && !cut_off;
        let mut took_over = false;
        for require in streak {
            let before = last_of.insert(require.broker, terms.len());
            let lost_leadership =
                before.is_none_or(|at| leadership_losses.between(&claims[at], require));
            let leads = current.is_some_and(|(leader, _)| leader == require.broker);
            let is_new = lost_leadership || !leads && require.watermark > highest;
            if is_new && confirmed && !took_over {
                current = Some((require.broker, current.map_or(0, |(_, term)| term + 1)));
            }
            let own = current.filter(|&(leader, _)| leader == require.broker);
            terms.push(own.map(|(_, term)| term));
            took_over |= own.is_some();
        }
        highest = highest.max(reached);
    }
    terms
}

#[cfg(test)]
mod tests {
    use checker_history::KeyId;
    use checker_history::script::script;

    use crate::Watermarks;
    use crate::testing::{names, own};

    fn terms(text: &str) -> Vec<Option<i64>> {
        let watermarks = Watermarks::collect(&script(text));
        let responses = &watermarks.of(KeyId(0)).answers;
        responses.iter().map(|response| response.term).collect()
    }

    const AS_FOLLOWER: &str =
        r#"{"process":"sampler","type":"ok","f":"list-offsets","value":{},"asked":1}"#;

    #[test]
    fn a_new_leader_whose_watermark_is_lower_is_found() {
        let text = "sample x hw=9 asked=1\nsample x hw=7 asked=2\nsample x hw=12 asked=2";
        assert_eq!(terms(text), [Some(0), Some(1), Some(1)]);
        assert_eq!(names(&own(text)), ["watermark-regression"]);
    }

    #[test]
    fn a_deposed_leader_proves_nothing() {
        let text = "sample x hw=5 asked=1\nsample x hw=9 asked=2\nsample x hw=5 asked=1";
        assert_eq!(terms(text), [Some(0), Some(1), None]);
        assert!(names(&own(text)).is_empty());
    }

    #[test]
    fn nor_does_one_whose_term_was_never_sampled() {
        let text = "sample x hw=9 asked=2\nsample x hw=5 asked=1\nsample x hw=10 asked=2";
        assert_eq!(terms(text), [Some(0), None, Some(0)]);
        assert!(names(&own(text)).is_empty());
    }

    #[test]
    fn nor_does_one_that_is_first_seen_after_its_successor() {
        let text = "sample x hw=5 asked=2\nsample x hw=5 asked=1\nsample x hw=9 asked=2
                    sample x hw=5 asked=1\nsample x hw=9 asked=2";
        assert_eq!(terms(text), [Some(0), None, Some(0), None, Some(0)]);
    }

    #[test]
    fn a_former_leader_that_was_seen_as_follower_can_lead_again() {
        let text = format!(
            "sample x hw=5 asked=1\nsample x hw=9 asked=2\nsample x hw=5 asked=1\n{AS_FOLLOWER}
             sample x hw=9 asked=1"
        );
        assert_eq!(terms(&text), [Some(0), Some(1), None, Some(2)]);
    }
}
