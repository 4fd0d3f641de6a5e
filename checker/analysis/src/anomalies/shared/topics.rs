//! Shared code for the anomalies in which a broker contradicts a change of a topic.

use checker_history::{History, OpId};

use crate::findings::Details;

/// The detail of a [`crate::evidence::topics::Topic::contradiction`].
pub(crate) fn contradiction_details<'h>(
    history: &'h History,
    topic: &str,
    (broker, ops): (Option<i64>, [OpId; 3]),
) -> Details<'h> {
    Details::new(history)
        .json("topic", topic)
        .asked(broker)
        .ops(&ops)
}
