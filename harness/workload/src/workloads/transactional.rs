//! The flags that choose the protocols of transactions and groups, and the kinds of transactions.

use std::time::Duration;

use harness_base::flag::Flag;
use harness_kafka::kafka::TransactionVersion;

use super::WorkloadSpec;
use crate::clients::TRANSACTION_SLACK;
use crate::workload::transactions::Variant;

/// `--transaction-version`.
pub const TRANSACTION_VERSION: Flag = Flag::text(
    "transaction-version",
    "1|2",
    |text| one_of(text, &["1", "2"]),
    "The version of the transaction protocol (KIP-890). librdkafka has only version 1, so 2 \
     selects the harness's own client [default: the highest that client and cluster have]",
);

/// `--transaction-kinds`.
pub const TRANSACTION_KINDS: Flag = Flag::text(
    "transaction-kinds",
    "KIND,..",
    |list| {
        let names = Vec::from_iter(KINDS.map(|(name, _)| name).into_iter().chain([ALL]));
        (list.split(',')).try_for_each(|kind| one_of(kind.trim(), &names))
    },
    "What some transactions do besides sending: poll, abort-in-flight, time-out, fence (a \
     successor takes the transactional id), or all",
);

/// `--transaction-timeout`.
pub const TRANSACTION_TIMEOUT: Flag = Flag::text(
    "transaction-timeout",
    "MS",
    |text| match text.parse::<u32>() {
        Ok(1_000..=900_000) => Ok(()),
        _ => Err("expected 1000 to 900000 milliseconds".to_owned()),
    },
    "The producers' transaction.timeout.ms [default: 10 s more than --delivery-timeout, or 4000 \
     with the kind time-out]",
);

/// `--processors`.
pub const PROCESSORS: Flag = Flag::number(
    "processors",
    0,
    64,
    "Clients that consume the topic as a group, and write to a second topic in transactions that \
     also commit their offsets. Each message must be processed exactly once",
);

/// `--group-protocol`.
pub const GROUP_PROTOCOL: Flag = Flag::text(
    "group-protocol",
    "NAME",
    |text| one_of(text, &["classic", "consumer"]),
    "The members' group.protocol: classic, or consumer (KIP-848) [default: classic]",
);

/// `--client-library`.
pub const CLIENT_LIBRARY: Flag = Flag::text(
    "client-library",
    "NAME",
    |text| one_of(text, &["librdkafka", "own"]),
    "The workload's clients: librdkafka, or own, the harness's own client [default: own in \
     simulations and with --transaction-version 2, else librdkafka]",
);

const ALL: &str = "all";
const KINDS: [(&str, Variant); 4] = [
    ("poll", Variant::Poll),
    ("abort-in-flight", Variant::AbortInFlight),
    ("time-out", Variant::TimeOut),
    ("fence", Variant::Fence),
];
/// Short enough for several transactions to time out in a run.
const SHORT_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) fn one_of(text: &str, names: &[&str]) -> Result<(), String> {
    match names.contains(&text) {
        true => Ok(()),
        false => Err(format!("`{text}` is not one of {}", names.join(", "))),
    }
}

impl WorkloadSpec {
    /// The version that `--transaction-version` names, if the run has transactions.
    #[must_use]
    pub fn transaction_version(&self) -> Option<TransactionVersion> {
        let given = self.flags.text(&TRANSACTION_VERSION);
        match given.filter(|_| self.transactions)? {
            "1" => Some(TransactionVersion::V1),
            _ => Some(TransactionVersion::V2),
        }
    }

    /// Whether the flags select the harness's own client, even on a real cluster.
    #[must_use]
    pub fn asks_for_own_client(&self) -> bool {
        self.flags.text(&CLIENT_LIBRARY) == Some("own")
            || self.transaction_version() == Some(TransactionVersion::V2)
    }

    /// The producers' `transaction.timeout.ms`.
    #[must_use]
    pub fn transaction_timeout(&self) -> Duration {
        let given = self.flags.text(&TRANSACTION_TIMEOUT);
        match given.and_then(|millis| millis.parse().ok()) {
            Some(millis) => Duration::from_millis(millis),
            None if self.variants().contains(&Variant::TimeOut) => SHORT_TIMEOUT,
            None => self.delivery_timeout + TRANSACTION_SLACK,
        }
    }

    /// The number of clients that consume, transform and produce.
    #[must_use]
    pub fn processors(&self) -> u32 {
        self.flags.number(&PROCESSORS) * u32::from(self.transactions)
    }

    /// Whether there are members, and they use the consumer protocol (KIP-848).
    #[must_use]
    pub fn uses_consumer_protocol(&self) -> bool {
        self.flags.text(&GROUP_PROTOCOL) == Some("consumer")
            && (self.has_group() || self.processors() > 0)
    }

    pub(crate) fn variants(&self) -> Vec<Variant> {
        let list = self.flags.text(&TRANSACTION_KINDS).unwrap_or_default();
        let is_listed = |name| list.split(',').any(|it| [name, ALL].contains(&it.trim()));
        let listed = KINDS.into_iter().filter(|(name, _)| is_listed(name));
        listed.map(|(_, variant)| variant).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_that_are_to_time_out_get_a_short_timeout_unless_one_is_given() {
        let mut spec = WorkloadSpec::default();
        spec.flags.set_text(&TRANSACTION_KINDS, "fence, poll");
        assert_eq!(spec.variants(), [Variant::Poll, Variant::Fence]);
        assert_eq!(spec.transaction_timeout(), Duration::from_secs(40));
        spec.flags.set_text(&TRANSACTION_KINDS, ALL);
        assert_eq!(spec.transaction_timeout(), SHORT_TIMEOUT);
        spec.flags.set_text(&TRANSACTION_TIMEOUT, "1500");
        assert_eq!(spec.transaction_timeout(), Duration::from_millis(1500));
    }
}
