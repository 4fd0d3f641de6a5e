//! Acknowledged topic changes, and brokers that contradict them.
//!
//! The change must be the last one on its subject (the topic's existence, or one config): every
//! other one failed, or was acknowledged before this one was invoked. Brokers learn of changes at
//! different times, and a partitioned broker not at all, so a single response proves nothing. A
//! broker's last responses must all contradict the change, for at least [`SETTLED`], after the last
//! fault has ended.

use std::collections::BTreeMap;

use checker_history::{FaultStage, Function, History, OpId, Outcome, TopicState};

/// The time in nanoseconds within which a healthy broker learns of a change.
pub(crate) const SETTLED: i64 = 10_000_000_000;

type Observed<'h> = (OpId, &'h TopicState);

/// One topic's changes and responses, in order of completion.
#[derive(Default)]
pub(crate) struct Topic<'h> {
    /// The changes that may have taken effect.
    pub(crate) changes: Vec<Observed<'h>>,
    /// By broker, since the last fault.
    responses: BTreeMap<Option<i64>, Vec<Observed<'h>>>,
}

/// Returns `None` if nothing can be checked: a fault is still active, or a change's content is
/// unknown.
pub(crate) fn collect(history: &History) -> Option<BTreeMap<&str, Topic<'_>>> {
    if history.details.iter().all(|detail| detail.topic.is_none()) {
        return None;
    }
    let steps = history.nemesis.iter();
    let last_steps: BTreeMap<_, _> = steps.map(|one| ((&one.fault, &one.id), one.step)).collect();
    if last_steps.values().any(|step| *step < FaultStage::Healed) {
        return None;
    }
    let calm = history.nemesis.last().map_or(0, |step| step.at.seq);
    let mut topics: BTreeMap<&str, Topic> = BTreeMap::new();
    for (id, op) in history.iter() {
        if op.function == Function::ChangeTopic && op.outcome != Outcome::Fail {
            let state = history.topic_state(op)?;
            topics
                .entry(&state.topic)
                .or_default()
                .changes
                .push((id, state));
        } else if op.function == Function::InspectTopic
            && op.outcome == Outcome::Ok
            && op.invoked.seq > calm
            && let Some(state) = history.topic_state(op)
        {
            let responses = &mut topics.entry(&state.topic).or_default().responses;
            responses.entry(state.asked).or_default().push((id, state));
        }
    }
    Some(topics)
}

impl<'h> Topic<'h> {
    /// The change that definitely came after all others on its subject.
    pub(crate) fn last(
        &self,
        history: &History,
        concerns: impl Fn(&TopicState) -> bool,
    ) -> Option<Observed<'h>> {
        let mut changes = self.changes.iter().filter(|(_, state)| concerns(state));
        let last = *changes.next_back()?;
        let op = history.op(last.0);
        let mut others = changes.map(|(id, _)| history.op(*id));
        let alone = others.all(|other| other.outcome == Outcome::Ok && other.precedes(op));
        (alone && op.outcome == Outcome::Ok).then_some(last)
    }

    /// A broker that keeps contradicting a change, with the change and its first and last such
    /// response.
    pub(crate) fn contradiction(
        &self,
        history: &History,
        change: OpId,
        wrong: impl Fn(&TopicState) -> bool,
    ) -> Option<(Option<i64>, [OpId; 3])> {
        let contradicts = |(id, reported): &&Observed| {
            wrong(reported) && history.op(change).precedes(history.op(*id))
        };
        self.responses.iter().find_map(|(broker, responses)| {
            let mut contradictions = responses.iter().rev().take_while(contradicts);
            let (last, first) = (contradictions.next()?.0, contradictions.last()?.0);
            let (from, to) = (
                history.op(first).completed.time,
                history.op(last).invoked.time,
            );
            (from >= 0 && to.saturating_sub(from) >= SETTLED)
                .then_some((*broker, [change, first, last]))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::forbidden;
    use checker_history::read::read_from;

    /// The outcome, the operation, and the topic's state.
    type Event = (&'static str, &'static str, &'static str);

    const DELETE: Event = ("ok", "change", r#""exists":false"#);
    const THERE: Event = ("ok", "inspect", r#""exists":true,"settings":{"a":"1"}"#);
    const SET: Event = ("ok", "change", r#""settings":{"a":"2"}"#);

    /// The findings for operations six seconds apart, preceded by `before`.
    fn found(before: &str, steps: &[Event]) -> Vec<&'static str> {
        let mut text = before.to_owned();
        for (at, (outcome, f, state)) in (1_i64..).zip(steps) {
            let time = at * 6_000_000_000;
            for kind in ["invoke", outcome] {
                text += &format!(
                    r#"{{"time":{time},"process":{at},"type":"{kind}","f":"{f}-topic","value":{{"topic":"t",{state}}}}}"#
                );
                text.push('\n');
            }
        }
        let history = read_from(text.as_bytes(), "test").expect("a history");
        forbidden(&history)
    }

    #[test]
    fn a_broker_may_be_late_but_not_for_ever() {
        assert_eq!(
            found("", &[DELETE, THERE, THERE, THERE]),
            ["deleted-topic-returned"]
        );
        assert_eq!(
            found("", &[SET, THERE, THERE, THERE]),
            ["setting-forgotten"]
        );
        assert!(found("", &[DELETE, THERE, THERE]).is_empty());
        let gone = ("ok", "inspect", DELETE.2);
        assert!(found("", &[DELETE, THERE, THERE, THERE, gone]).is_empty());
    }

    #[test]
    fn an_undecided_change_may_come_at_any_time() {
        let create = ("info", "change", r#""exists":true"#);
        for change in [DELETE, SET] {
            assert!(found("", &[create, change, THERE, THERE, THERE]).is_empty());
            assert!(found("", &[("info", "change", change.2), THERE, THERE, THERE]).is_empty());
        }
    }

    #[test]
    fn a_broker_that_is_cut_off_cannot_know() {
        let cut = r#"{"time":0,"process":"nemesis","type":"info","f":"partition","value":{"fault":"partition","id":1,"step":"effective"}}"#;
        assert!(found(&format!("{cut}\n"), &[DELETE, THERE, THERE, THERE]).is_empty());
    }
}
