//! Draws the settings of a plan: brokers, replicas, traffic and the behaviour of clients.

use std::fmt::Display;

use super::{Dice, Offer, Speed, Theme};

/// Collects flags, leaving out those that the offer fixes.
struct Flags<'a> {
    offer: &'a Offer,
    words: Vec<String>,
}

impl<'a> Flags<'a> {
    fn new(offer: &'a Offer) -> Self {
        let words = Vec::new();
        Self { offer, words }
    }

    fn is_free(&self, name: &str) -> bool {
        !self.offer.fixed.iter().any(|it| it == name)
    }

    fn has(&self, name: &str) -> bool {
        let flag = format!("--{name}=");
        self.words.iter().any(|word| word.starts_with(&flag))
    }

    fn set(&mut self, name: &str, value: impl Display) {
        if self.is_free(name) {
            self.words.push(format!("--{name}={value}"));
        }
    }

    fn switch(&mut self, name: &str, is_on: bool) {
        if is_on && self.is_free(name) {
            self.words.push(format!("--{name}"));
        }
    }
}

/// The settings that need a cluster of their own, and its speed with them.
pub(super) fn of_cluster(
    dice: &mut Dice,
    of_cleaner: &mut Dice,
    offer: &Offer,
) -> (Vec<String>, Speed) {
    let (mut flags, mut speed) = (Flags::new(offer), offer.speed);
    if dice.percent(50) {
        flags.set("durability", "replicated");
    }
    if offer.is_simulated && dice.percent(16) {
        flags.set("brokers", dice.pick(&[1, 2, 2, 4, 5]));
    }
    // Independent timers, so that every order in which they can expire occurs.
    for timer in &offer.timers {
        if dice.percent(70) {
            let value = dice.log_uniform(*timer.range.start(), *timer.range.end());
            let mut word = format!("--broker-config={}={value}", timer.name);
            if timer.is_range {
                word += &format!("-{}", value * 2);
            }
            flags.words.push(word);
            // Which timer governs what is unknown, so the longest sets the pace.
            if timer.name.ends_with("ms") {
                speed.failover_ms = speed.failover_ms.max(value);
            }
        }
    }
    // It changes the settings of the brokers' cleaners.
    flags.switch(
        "compaction",
        !offer.has_compaction && of_cleaner.percent(15),
    );
    (flags.words, speed)
}

/// The timers of a compacted topic, if the plan has one: from far below the length of a fault to
/// about that length.
pub(super) fn of_compacted_topic(
    dice: &mut Dice,
    offer: &Offer,
    settings: &[String],
    speed: Speed,
) -> Vec<String> {
    let mut flags = Flags::new(offer);
    if offer.has_compaction || settings.iter().any(|it| it == "--compaction") {
        for (name, least, most) in [
            ("segment.ms", 50, 1_000),
            ("delete.retention.ms", 100, speed.failover_ms * 2),
        ] {
            flags.set(
                "topic-config",
                format!("{name}={}", dice.log_uniform(least, most)),
            );
        }
    }
    flags.words
}

pub(super) fn of_run(
    dice: &mut Dice,
    offer: &Offer,
    theme: Theme,
    cluster: &[String],
) -> Vec<String> {
    let mut flags = Flags::new(offer);
    let syncs = cluster.iter().all(|it| it != "--durability=replicated");
    let replicas = replicas(dice, &mut flags, theme, syncs && offer.is_simulated);
    traffic(dice, &mut flags, theme);
    let acks_all = producers(dice, &mut flags, theme, replicas);
    consumers(dice, &mut flags, theme, acks_all);
    flags.switch("change-topics", dice.percent(8));
    let deletes = dice.percent(8) && !flags.has("processors");
    flags.switch("delete-records", deletes);
    if !offer.is_simulated {
        // These take longer than the faults do.
        flags.switch("no-restart", dice.percent(85));
        if dice.percent(70) {
            flags.set("compare-replicas", "off");
        }
    }
    flags.words
}

/// Returns the replication factor.
fn replicas(dice: &mut Dice, flags: &mut Flags<'_>, theme: Theme, syncs: bool) -> u32 {
    let unusual = u32::from(theme != Theme::Outage);
    let (replicas, min_isr) = dice.weighted(&[
        (66, (3, 2)),
        (12, (3, 1)),
        (4 * unusual, (3, 3)),
        (4 * unusual, (2, 1)),
        (4 * unusual, (2, 2)),
        // A single replica promises little unless it syncs.
        (if syncs { 22 } else { 3 } * unusual, (1, 1)),
    ]);
    if replicas != 3 {
        flags.set("replication-factor", replicas);
    }
    if min_isr != replicas.min(2) {
        flags.set("min-insync-replicas", min_isr);
    }
    replicas
}

fn traffic(dice: &mut Dice, flags: &mut Flags<'_>, theme: Theme) {
    let is_simulated = flags.offer.is_simulated;
    let partitions = match theme {
        Theme::Outage => 1,
        Theme::Calm => dice.pick(&[2, 3, 9]),
        // Each further partition is another order of replicas, at almost no cost.
        _ if !is_simulated => dice.pick(&[1, 3, 6, 6]),
        _ => dice.pick(&[1, 1, 1, 2, 3]),
    };
    flags.set("partitions", partitions);
    flags.set("messages", 1);
    flags.set("consumers", dice.pick(&[1, 1, 2]));
    let producers = match theme {
        Theme::Requests | Theme::Calm => dice.pick(&[4, 8]),
        _ => dice.pick(&[1, 2, 4]),
    };
    flags.set("producers", producers);
    let (batch, batches_per_second) = match theme {
        Theme::Calm if is_simulated => (dice.pick(&[1, 2, 8]), dice.log_uniform(2, 60)),
        _ if is_simulated => (dice.pick(&[1, 2, 8]), dice.log_uniform(5, 30)),
        Theme::Requests => (dice.pick(&[4, 8]), dice.log_uniform(40, 100)),
        _ if dice.percent(15) => (5_000, 1),
        _ => (dice.pick(&[1, 8, 20]), dice.log_uniform(5, 50)),
    };
    flags.set("batch", batch);
    flags.set("rate", batch * batches_per_second);
    flags.set("size", dice.pick(&["100..200", "100..4000"]));
    // A batch waits for all its partitions, so these keep the others busy while one has no leader.
    let has_trickles = !is_simulated && theme != Theme::Requests && partitions > 1;
    flags.set("trickles", if has_trickles { partitions } else { 0 });
}

/// Returns whether producers wait for all in-sync replicas.
fn producers(dice: &mut Dice, flags: &mut Flags<'_>, theme: Theme, replicas: u32) -> bool {
    let is_about_requests = theme == Theme::Requests;
    // These two themes check how fast a cluster is, which open transactions would hide.
    let is_timed = theme == Theme::Outage || theme == Theme::Calm;
    let share = if is_about_requests { 50 } else { 20 };
    let is_drawn = flags.is_free("transactions") && !is_timed && dice.percent(share);
    flags.switch("transactions", is_drawn);
    let is_transactional = is_drawn || flags.offer.has_transactions;
    if is_transactional {
        transactions(dice, flags);
    }
    let may_be_weak = flags.is_free("acks") && !is_timed && !is_transactional;
    // With one replica, acks=1 promises as much as acks=all.
    if may_be_weak && dice.percent(if replicas == 1 { 55 } else { 10 }) {
        flags.set("acks", dice.pick(&[1, 1, 1, 1, 0]));
        return false;
    }
    let idempotent = !dice.percent(8) || is_transactional;
    flags.switch("no-idempotence", !idempotent);
    // Sequence numbers matter most with several requests in flight, and for a first batch.
    // A transactional producer that is replaced at once would never meet its own late requests.
    let is_about_sequences = is_about_requests && !is_transactional;
    if idempotent && dice.percent(if is_about_sequences { 85 } else { 25 }) {
        flags.set("pipeline", dice.pick(&[2, 5, 5]));
        if dice.percent(if is_about_sequences { 80 } else { 20 }) {
            flags.set("new-producer-every", dice.pick(&[1, 1, 3]));
        }
    }
    if flags.offer.is_simulated {
        flags.switch("zombies", idempotent && dice.percent(10));
        if theme != Theme::Outage && dice.percent(40) {
            flags.set("request-timeout", dice.log_uniform(100, 2_000));
        }
    }
    true
}

fn transactions(dice: &mut Dice, flags: &mut Flags<'_>) {
    let version = dice.pick(&[1, 2]);
    flags.set("transaction-version", version);
    if version == 1 && !flags.offer.is_simulated && dice.percent(25) {
        flags.set("client-library", "own");
    }
    let kinds = dice.some(&["poll", "abort-in-flight", "time-out", "fence"], 0..=4);
    if !kinds.is_empty() {
        flags.set("transaction-kinds", kinds.join(","));
    }
    // Around the length of a fault, so that some transactions expire during a failover.
    if dice.percent(50) {
        flags.set("transaction-timeout", dice.log_uniform(1_000, 10_000));
    }
    if dice.percent(40) {
        flags.set("processors", dice.pick(&[1, 2, 2, 3]));
    }
}

fn consumers(dice: &mut Dice, flags: &mut Flags<'_>, theme: Theme, acks_all: bool) {
    let members = if dice.percent(18) { 2 } else { 0 };
    flags.set("members", members);
    let has_group = members > 0 && flags.is_free("members") || flags.has("processors");
    if has_group && dice.percent(40) {
        flags.set("group-protocol", "consumer");
    }
    if !flags.offer.is_simulated {
        return;
    }
    flags.switch("seek-by-time", dice.percent(12));
    if acks_all && dice.percent(60) {
        flags.set("offset-reset", "earliest");
    }
    if theme == Theme::Calm || dice.percent(20) {
        flags.set("fetch-wait", dice.log_uniform(1_000, 20_000));
    }
}
