//! The flags that set how producers behave.
//!
//! librdkafka pipelines the requests for one partition only if record batches are tiny, so with
//! `--pipeline` each request carries one message. With `--new-producer-every`, a new producer has a
//! new id, or a new epoch with transactions, and starts at sequence 0. A librdkafka producer takes
//! half a second to start.

use std::time::Duration;

use checker_base::duration::Limits;
use harness_base::flag::{Draw, Flag, InHunts, Need, Optional, Theme};

use super::transactional::{TRANSACTIONS, has_own_client};
use crate::clients::Acks;

const REQUEST_TIMEOUTS: Limits = Limits::milliseconds(50, 60_000).plausible_from_milliseconds(100);

harness_base::flags! {
    Workload;

    /// The producers' acks: 0, 1 or all.
    ACKS: Flag<Acks> = Flag::parsed("acks", "ACKS")
        .recorded_apart()
        .default("all")
        .brief("The producers' acks: 0, 1 or all")
        .needs(&[Need::Without("lagging-ends")])
        .drawn("all, 1 or 0", |draw, rng| {
            let is_timed = matches!(draw.theme, Theme::Outage | Theme::Calm);
            let may_be_weak = draw.is_free(&ACKS) && !is_timed && !draw.is_on(&TRANSACTIONS);
            // With one replica, acks=1 promises as much as acks=all.
            if may_be_weak && rng.percent(if draw.replicas == 1 { 55 } else { 10 }) {
                use Acks::{One, Zero};
                draw.set(&ACKS, rng.pick(&[One, One, One, One, Zero]));
            }
        });

    /// Turn off producer idempotence. It is always off unless acks=all.
    NO_IDEMPOTENCE: Flag<bool> = Flag::switch("no-idempotence")
        .recorded_apart()
        .drawn("on or off", |draw, rng| {
        let is_off = waits_for_all(draw) && rng.percent(8) && !draw.is_on(&TRANSACTIONS);
        draw.switch(&NO_IDEMPOTENCE, is_off);
    });

    /// Produce requests in flight per producer and partition, up to 5. In real runs each request
    /// then carries one message [default: 1].
    PIPELINE: Optional<u16> = Flag::number("pipeline", "N", 1, 5)
        .recorded_apart()
        .needs(&[Need::Idempotence])
        .drawn("1, 2 or 5", |draw, rng| {
            if is_idempotent(draw) && rng.percent(if is_about_sequences(draw) { 85 } else { 25 }) {
                draw.set(&PIPELINE, rng.pick(&[2, 5, 5]));
            }
        });

    /// Replace each producer after N batches with a new producer, whose sequence numbers start at
    /// 0. With 0, a producer is replaced only after a failure.
    NEW_PRODUCER_EVERY: Flag<u32> = Flag::number("new-producer-every", "N", 0, 1_000_000)
        .default("0")
        .needs(&[Need::Idempotence])
        .drawn("0, 1 or 3", |draw, rng| {
            let share = if is_about_sequences(draw) { 80 } else { 20 };
            if draw.drawn.is_given(&PIPELINE) && rng.percent(share) {
                draw.set(&NEW_PRODUCER_EVERY, rng.pick(&[1, 1, 3]));
            }
        });

    /// The time after which a producer gives up on an unacknowledged message.
    DELIVERY_TIMEOUT: Flag<Duration> =
        Flag::duration("delivery-timeout", Limits::seconds(1, 86_400).plausible_up_to_seconds(900))
            .recorded_apart()
            .default("30s")
            .in_hunts(InHunts::CommandLine);

    /// Add a producer that is repeatedly replaced by a new instance, while the old instances keep
    /// sending. It needs the harness's own client.
    ZOMBIES: Flag<bool> = Flag::switch("zombies")
        .recorded_apart()
        .needs(&[Need::Idempotence])
        .drawn("on or off", |draw, rng| {
            draw.switch(&ZOMBIES, has_own_client(draw) && is_idempotent(draw) && rng.percent(10));
        });

    /// The time without a response after which the harness's own producers retry a batch [default:
    /// 4s].
    REQUEST_TIMEOUT: Optional<Duration> = Flag::duration("request-timeout", REQUEST_TIMEOUTS)
        .recorded_apart()
        .drawn("100ms to 4s", |draw, rng| {
            let may_retry = has_own_client(draw) && waits_for_all(draw);
            if may_retry && draw.theme != Theme::Outage && rng.percent(40) {
                // A healthy broker on an object store takes a second.
                let least = if draw.is_simulated { 100 } else { 1_500 };
                draw.set(&REQUEST_TIMEOUT, Duration::from_millis(rng.log_uniform(least, 2_000)));
            }
        });
}

/// Whether the plan leaves `acks` at its default.
pub(super) fn waits_for_all(draw: &Draw<'_>) -> bool {
    !draw.plan.is_given(&ACKS)
}

fn is_idempotent(draw: &Draw<'_>) -> bool {
    waits_for_all(draw) && !draw.drawn.get(&NO_IDEMPOTENCE)
}

/// Sequence numbers matter most with several requests in flight, and for a first batch. A
/// transactional producer that is replaced at once would never meet its own late requests.
fn is_about_sequences(draw: &Draw<'_>) -> bool {
    draw.theme == Theme::Requests && !draw.is_on(&TRANSACTIONS)
}
