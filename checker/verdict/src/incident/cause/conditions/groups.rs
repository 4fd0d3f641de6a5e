//! The preconditions that concern groups and applications.

use checker_analysis::Kind;

use checker_history::application::{LISTING, destination_in};

use super::Condition;

pub const SERVER_ERROR_OF_READ: Condition = Condition::new(
    "server-error-of-offset-fetch",
    "OffsetFetch, which writes nothing, got UNKNOWN_SERVER_ERROR",
    |circumstances| {
        let lead = circumstances.lead;
        lead.failed_api() == Some("OffsetFetch")
            && lead.finding.error.as_deref() == Some("UNKNOWN_SERVER_ERROR")
    },
);
pub const IS_SINK: Condition = Condition::new(
    "is-sink",
    "the application stores these outputs outside Kafka",
    |circumstances| {
        let history = circumstances.history;
        let position = destination_in(&circumstances.lead.finding.details().into());
        let mut outputs = history.outputs();
        let is_listed =
            outputs.any(|output| output.destination == position && output.partition == LISTING);
        // Of several destinations, only a sink has no named topic.
        let destinations = history.destinations();
        let own = destinations
            .get(position)
            .filter(|_| destinations.len() > 1);
        is_listed
            || own.is_some_and(|destination| destination.topics.is_empty())
            || circumstances.lead.kind == Kind::StaleValue
    },
);
