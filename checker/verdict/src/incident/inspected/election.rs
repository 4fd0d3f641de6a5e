//! Where each replica's leader epochs ended just after an election. A later truncation erases that.

use checker_base::text::moment;
use checker_history::Moment;
use serde::Deserialize;

use crate::phrase::joined;

#[derive(Deserialize)]
pub struct Election {
    key: String,
    epoch: i64,
    replicas: Vec<ReplicaEpochs>,
}

#[derive(Deserialize)]
struct ReplicaEpochs {
    broker: i64,
    /// The last one ends where the log does.
    ends: Vec<EpochEnd>,
}

#[derive(Deserialize)]
struct EpochEnd {
    epoch: i64,
    offset: i64,
}

/// Tells the first observation of a partition from a leader epoch on.
pub fn tell(elections: &[(Moment, Election)], key: &str, epoch: i64) -> Option<String> {
    let mut elections = elections.iter();
    let (at, election) = elections.find(|(_, one)| one.key == key && one.epoch >= epoch)?;
    let describe = |replica: &ReplicaEpochs| {
        let end = |end: &EpochEnd| format!("epoch {} until offset {}", end.epoch, end.offset);
        let ends = Vec::from_iter(replica.ends.iter().map(end));
        format!("broker {} had {}", replica.broker, joined(&ends))
    };
    let clauses = Vec::from_iter(election.replicas.iter().map(describe));
    let time = moment(at.time);
    let epoch = election.epoch;
    let sentence = format!(
        "At {time}, in leader epoch {epoch}, {}.",
        clauses.join("; ")
    );
    (!clauses.is_empty()).then_some(sentence)
}
