//! The flags that choose the client library, and the protocol and kinds of transactions.

use std::collections::BTreeSet;
use std::time::Duration;

use checker_base::duration::Limits;
use harness_base::flag::{Draw, Flag, Need, Optional, Settings, Theme};
use harness_kafka::kafka::TransactionVersion::{self, V1, V2};

use super::WorkloadSpec;
use super::formats::{RANDOM_ARGUMENTS, RANDOM_VERSIONS};
use super::spec::{has_library, one_of};
use crate::clients::TRANSACTION_SLACK;
use crate::traffic::variant::Variant;
use crate::workloads::DELIVERY_TIMEOUT;

const TIMEOUTS: Limits = Limits::milliseconds(1_000, 900_000);

harness_base::flags! {
    Workload;

    /// Send each batch as a transaction, and abort one in ten on purpose.
    TRANSACTIONS: Flag<bool> = Flag::switch("transactions")
        .recorded_apart()
        // Aborted records would reach the other consumers of an existing topic.
        .needs(&[Need::Transactions, Need::OwnTopic, Need::Without("lagging-ends")])
        .drawn("on or off", |draw, rng| {
            // These two themes check how fast a cluster is, which open transactions would hide.
            let is_timed = matches!(draw.theme, Theme::Outage | Theme::Calm);
            let share = match draw.theme {
                Theme::Requests | Theme::Holds | Theme::Elections => 50,
                Theme::DiskPoints => 60,
                Theme::Coordinators => 75,
                Theme::CrashRecovery => 35,
                _ if has_library(draw) => 45,
                // A real hunt has too few plans to leave them out of many.
                _ if draw.is_dense && !draw.is_simulated => 40,
                _ => 20,
            };
            let share = draw.share_after_draws(share, 4);
            let is_on = draw.is_free(&TRANSACTIONS) && !is_timed && rng.percent(share);
            draw.switch(&TRANSACTIONS, is_on);
        });

    /// The version of the transaction protocol (KIP-890). librdkafka has only version 1, so 2
    /// selects the harness's own client [default: the highest version that both the client and the
    /// cluster support].
    TRANSACTION_VERSION: Optional<TransactionVersion> =
        Flag::text("transaction-version", "1|2", parse_version)
            .shown(|version| version.level().to_string())
            .needs(&[Need::TransactionVersion2, Need::NoOddity])
            .drawn("1 or 2", |draw, rng| {
                if draw.is_on(&TRANSACTIONS) {
                    draw.set(&TRANSACTION_VERSION, rng.pick(&[V1, V2]));
                }
            });

    /// The workload's clients: librdkafka, or own, the harness's own client [default: own in
    /// simulations and with --transaction-version 2, else librdkafka].
    CLIENT_LIBRARY: Optional<String> =
        Flag::text("client-library", "NAME", |text| one_of(text, &["librdkafka", "own"]))
            .shown(String::clone)
            .needs(&[Need::NoOddity, Need::OwnTopic, Need::OwnClient])
            .drawn("librdkafka or own", |draw, rng| {
                if !has_own_client(draw) && rng.percent(25) {
                    draw.set(&CLIENT_LIBRARY, "own".to_owned());
                }
            });

    /// What some transactions do besides sending: poll, abort-in-flight, time-out, fence (a
    /// successor takes the transactional id), or all.
    TRANSACTION_KINDS: Optional<String> = Flag::text("transaction-kinds", "KIND,..", parse_kinds)
        .shown(String::clone)
        .drawn("any of them", |draw, rng| {
            if draw.is_on(&TRANSACTIONS)
                && let least = if draw.is_dense { 2 } else { 0 }
                && let kinds @ [_, ..] = &rng.some(&KINDS.map(|(name, _)| name), least..=4)[..]
            {
                draw.set(&TRANSACTION_KINDS, kinds.join(","));
            }
        });

    /// The producers' transaction.timeout.ms [default: 10s more than --delivery-timeout, or 4s with
    /// the kind time-out].
    TRANSACTION_TIMEOUT: Optional<Duration> = Flag::duration("transaction-timeout", TIMEOUTS)
        .recorded_as_text()
        .drawn("1s to 40s", |draw, rng| {
            // Around the length of a fault, so that some transactions expire during a failover.
            if draw.is_on(&TRANSACTIONS) && rng.percent(50) {
                let timeout = Duration::from_millis(rng.log_uniform(1_000, 10_000));
                draw.set(&TRANSACTION_TIMEOUT, timeout);
            }
        });

    /// Clients that consume the topic as a group, and write to a second topic in transactions that
    /// also commit their offsets. Each message must be processed exactly once.
    PROCESSORS: Flag<u32> = Flag::number("processors", "N", 0, 64)
        .default("0")
        .needs(&[Need::Groups, Need::OwnTopic])
        .drawn("0 to 3", |draw, rng| {
            let share = if draw.theme == Theme::Coordinators { 60 } else { 40 };
            // Processors rule out deletions, and a real plan has two further workloads.
            let share = draw.share_after_draws(share, if draw.is_simulated { 4 } else { 1 });
            if draw.is_on(&TRANSACTIONS) && rng.percent(share) {
                draw.set(&PROCESSORS, rng.pick(&[1, 2, 2, 3]));
            }
        });
}

/// Whether the plan so far has the harness's own client.
pub(super) fn has_own_client(draw: &Draw<'_>) -> bool {
    let selects = |it: &Settings| {
        it.get(&TRANSACTION_VERSION) == Some(V2)
            || it.get(&RANDOM_VERSIONS)
            || it.get(&RANDOM_ARGUMENTS)
            || it.get(&CLIENT_LIBRARY).is_some_and(|name| name == "own")
    };
    draw.is_simulated || selects(&draw.plan) || selects(draw.given)
}

const ALL: &str = "all";
const KINDS: [(&str, Variant); 4] = [
    ("poll", Variant::Poll),
    ("abort-in-flight", Variant::AbortInFlight),
    ("time-out", Variant::TimeOut),
    ("fence", Variant::Fence),
];
/// Short enough for several transactions to time out in a run.
const SHORT_TIMEOUT: Duration = Duration::from_secs(4);

fn parse_version(text: &str) -> Result<TransactionVersion, String> {
    one_of(text, &["1", "2"]).map(|text| if text == "1" { V1 } else { V2 })
}

fn parse_kinds(list: &str) -> Result<String, String> {
    let names = Vec::from_iter(KINDS.map(|(name, _)| name).into_iter().chain([ALL]));
    (list.split(',')).try_for_each(|kind| one_of(kind.trim(), &names).map(drop))?;
    Ok(list.to_owned())
}

impl WorkloadSpec {
    /// The version that `--transaction-version` names, if the run has transactions.
    pub fn transaction_version(&self) -> Option<TransactionVersion> {
        let given = self.get(&TRANSACTION_VERSION);
        given.filter(|_| self.get(&TRANSACTIONS))
    }

    /// Whether the flags select the harness's own client, even on a real cluster.
    pub fn asks_for_own_client(&self) -> bool {
        self.text(&CLIENT_LIBRARY) == Some("own")
            || self.get(&RANDOM_VERSIONS)
            || self.get(&RANDOM_ARGUMENTS)
            || self.transaction_version() == Some(V2)
    }

    /// The producers' `transaction.timeout.ms`.
    pub fn transaction_timeout(&self) -> Duration {
        match self.get(&TRANSACTION_TIMEOUT) {
            Some(timeout) => timeout,
            None if self.variants().contains(&Variant::TimeOut) => SHORT_TIMEOUT,
            None => self.get(&DELIVERY_TIMEOUT) + TRANSACTION_SLACK,
        }
    }

    /// The number of clients that consume, transform and produce.
    pub fn processors(&self) -> u32 {
        self.get(&PROCESSORS) * u32::from(self.get(&TRANSACTIONS))
    }

    /// The kinds of transactions that the flag names, and that are not among the `begun`.
    pub(super) fn missed_kinds(&self, begun: &BTreeSet<Variant>) -> Vec<&'static str> {
        let list = self.text(&TRANSACTION_KINDS).unwrap_or_default();
        let is_named = |name| list.split(',').any(|listed| listed.trim() == name);
        let missed = KINDS
            .into_iter()
            .filter(|(name, variant)| is_named(*name) && !begun.contains(variant));
        missed.map(|(name, _)| name).collect()
    }

    pub(crate) fn variants(&self) -> Vec<Variant> {
        let list = self.text(&TRANSACTION_KINDS).unwrap_or_default();
        let is_listed = |name| list.split(',').any(|it| [name, ALL].contains(&it.trim()));
        let listed = KINDS.into_iter().filter(|(name, _)| is_listed(name));
        listed.map(|(_, variant)| variant).collect()
    }
}

#[cfg(test)]
mod tests {
    use harness_base::flag::AnyFlag as _;

    use super::*;

    #[test]
    fn transactions_that_are_to_time_out_get_a_short_timeout_unless_one_is_given() {
        let mut spec = WorkloadSpec::default();
        spec.flags
            .insert(TRANSACTION_KINDS.setting("fence, poll").unwrap());
        assert_eq!(spec.variants(), [Variant::Poll, Variant::Fence]);
        assert_eq!(spec.transaction_timeout(), Duration::from_secs(40));
        spec.flags.insert(TRANSACTION_KINDS.setting(ALL).unwrap());
        assert_eq!(spec.transaction_timeout(), SHORT_TIMEOUT);
        spec.flags
            .insert(TRANSACTION_TIMEOUT.setting("1500").unwrap());
        assert_eq!(spec.transaction_timeout(), Duration::from_millis(1500));
    }
}
