//! Converts between the responses of the client protocol and the outcomes that the workload
//! records.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use harness_base::history::Kind;
use rdkafka::types::RDKafkaErrorCode as Code;
use tokio::time::Instant;

use super::protocol::{Failure, Response, SendResult};
use crate::clients::outcome::code_of;
use crate::clients::{
    BatchOutcome, DeliveryOutcome, ErrorSummary, Outgoing, ReadProblem, code_name, code_text,
    conclude,
};

/// librdkafka's code of an error, or its code for any error if it has none of that name.
pub fn code_named(failure: &Failure) -> Code {
    static BY_NAME: LazyLock<BTreeMap<&str, Code>> = LazyLock::new(|| {
        let codes = (-199..200).map(code_of);
        codes.map(|code| (code_name(code), code)).collect()
    });
    BY_NAME.get(failure.code()).copied().unwrap_or(Code::Fail)
}

pub fn failure_of(code: Code, definite: bool) -> Failure {
    Failure {
        definite,
        ..Failure::new(code_name(code), code_text(code))
    }
}

/// The response to a `send` of librdkafka.
pub fn encode(outcome: &BatchOutcome) -> Response {
    let now = Instant::now();
    // An idempotent producer that gave up on a message has lost its sequence.
    let fatal = |failure| Failure {
        fatal: true,
        ..failure
    };
    let mut results = Vec::new();
    for (index, delivery) in outcome.fates.iter().enumerate() {
        let mut result = SendResult::default();
        match *delivery {
            DeliveryOutcome::Acknowledged(offset) => {
                let arrival = outcome.heard.get(index).copied().flatten();
                result.age_us = arrival.map(|arrival| (now - arrival).as_micros() as u64);
                result.offset = offset;
            }
            DeliveryOutcome::NotPersisted(code) => {
                result.error = Some(fatal(failure_of(code, true)))
            }
            DeliveryOutcome::Unknown(code) => result.error = Some(fatal(failure_of(code, false))),
        }
        results.push(result);
    }
    Response {
        results: Some(results),
        epoch_bumped: outcome.epoch_bumped.then_some(true),
        ..Response::default()
    }
}

/// The outcome of a `send` of so many messages. Time in the pipe makes an acknowledgement appear
/// later, never earlier.
pub fn decode(response: &Response, messages: usize) -> BatchOutcome {
    let now = Instant::now();
    let of_all = SendResult {
        error: response.error.clone(),
        ..SendResult::default()
    };
    let results = response.results.as_deref().unwrap_or_default();
    let mut errors = ErrorSummary::default();
    let mut deliveries = Vec::new();
    let mut heard = Vec::new();
    for index in 0..messages {
        let result = results.get(index).unwrap_or(&of_all);
        let Some(failure) = &result.error else {
            let offset = result.offset.filter(|offset| *offset >= 0);
            deliveries.push(DeliveryOutcome::Acknowledged(offset));
            heard.push(now.checked_sub(Duration::from_micros(result.age_us.unwrap_or(0))));
            continue;
        };
        errors.add_named(failure.code(), &failure.message);
        heard.push(None);
        deliveries.push(match failure.definite {
            true => DeliveryOutcome::NotPersisted(code_named(failure)),
            false => DeliveryOutcome::Unknown(code_named(failure)),
        });
    }
    let internal = response.internal.as_ref();
    BatchOutcome {
        acknowledged_by: internal
            .map(|it| it.acknowledged_by.clone())
            .unwrap_or_default(),
        retried: internal.and_then(|it| it.retried.clone()),
        heard,
        errors,
        epoch_bumped: response.epoch_bumped == Some(true),
        ..conclude(deliveries)
    }
}

/// The error of a poll. An offset that is out of range gets the name that histories have for it.
pub fn read_problem(failure: Failure) -> ReadProblem {
    let is_out_of_range = code_named(&failure) == Code::OffsetOutOfRange;
    ReadProblem {
        partition: failure.partition,
        code: match is_out_of_range {
            true => code_name(Code::AutoOffsetReset).into(),
            false => failure.code().to_owned().into(),
        },
        ends: failure.fatal || is_out_of_range,
        message: failure.message,
    }
}

/// The outcome of a batch whose client was killed: every message is indeterminate.
pub fn killed(batch: &[Outgoing]) -> BatchOutcome {
    let mut errors = ErrorSummary::default();
    errors.add_crash(batch.len());
    BatchOutcome {
        kind: Kind::Info,
        errors,
        ..conclude(vec![
            DeliveryOutcome::Unknown(Code::BrokerDestroy);
            batch.len()
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_survives_a_round_trip() {
        let mut outcome = conclude(vec![
            DeliveryOutcome::Acknowledged(Some(7)),
            DeliveryOutcome::Acknowledged(None),
            DeliveryOutcome::NotPersisted(Code::MessageTimedOut),
            DeliveryOutcome::Unknown(Code::NotLeaderForPartition),
        ]);
        outcome.heard = vec![Instant::now().checked_sub(Duration::from_secs(1))];
        outcome.epoch_bumped = true;
        let line = serde_json::to_string(&encode(&outcome)).unwrap();
        let again = decode(&serde_json::from_str(&line).unwrap(), 4);
        assert!(again.epoch_bumped);
        assert_eq!(again.fates, outcome.fates);
        assert_eq!((again.kind, &again.errors), (Kind::Info, &outcome.errors));
        let age = again.heard[0].expect("acknowledged").elapsed();
        assert!(age >= Duration::from_millis(999), "{age:?}");
        assert_eq!(again.heard[2], None);
    }

    #[test]
    fn the_error_of_a_whole_send_leaves_each_message_indeterminate() {
        let outcome = decode(&Response::failed(Failure::new("Timeout", "too late")), 2);
        assert_eq!(outcome.kind, Kind::Info);
        assert_eq!(outcome.errors.to_json().unwrap()["messages"]["Timeout"], 2);
    }

    #[test]
    fn the_batch_of_a_killed_client_is_indeterminate() {
        let message = Outgoing {
            partition: 0,
            value: 1,
            bytes: 100,
        };
        let outcome = killed(&[message; 3]);
        assert_eq!((outcome.kind, outcome.fates.len()), (Kind::Info, 3));
        assert_eq!(outcome.errors.to_json().unwrap()["code"], "_CLIENT_CRASHED");
    }
}
