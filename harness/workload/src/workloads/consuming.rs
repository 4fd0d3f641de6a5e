//! The flags that set how consumers and their group behave.

use std::time::Duration;

use checker_base::duration::Limits;
use harness_base::flag::{Flag, InHunts, Need, Optional, Shrink, Theme};

use super::producing::waits_for_all;
use super::spec::{has_library, one_of};
use super::transactional::{PROCESSORS, TRANSACTIONS, has_own_client};
use super::{SubVia, WorkloadSpec};
use crate::clients::OffsetReset;
use crate::traffic::{members, processors};

const FETCH_WAITS: Limits = Limits::milliseconds(1, 60_000).plausible_from_milliseconds(10);

harness_base::flags! {
    Workload;

    /// How consumers get their partitions.
    SUB_VIA: Flag<SubVia> = Flag::choice("sub-via", "SUB_VIA")
        .recorded_apart()
        .default("assign")
        .in_hunts(InHunts::CommandLine);

    /// Extra consumers that form a consumer group and commit their offsets, in addition to the
    /// consumers of --sub-via assign [default: 2 on the reference broker; 0 on other brokers, for
    /// large-batch and with --schedule].
    MEMBERS: Optional<u32> = Flag::number("members", "N", 0, 256)
        .recorded_apart()
        .needs(&[Need::Groups])
        .shrunk(Shrink::To("0"))
        .drawn("0 or 2", |draw, rng| {
            let needs_group = draw.theme == Theme::Coordinators && !draw.is_on(&TRANSACTIONS);
            let share = if has_library(draw) { 50 } else { 18 };
            let share = draw.share_after_draws(share, if draw.is_simulated { 4 } else { 2 });
            draw.set(&MEMBERS, if rng.percent(share) || needs_group { 2 } else { 0 });
        });

    /// The members' group.protocol: classic, or consumer (KIP-848) [default: classic].
    GROUP_PROTOCOL: Optional<String> =
        Flag::text("group-protocol", "NAME", |text| one_of(text, &["classic", "consumer"]))
            .shown(String::clone)
            .needs(&[Need::ConsumerProtocol, Need::NoOddity])
            .drawn("classic or consumer", |draw, rng| {
                let has_group = draw.plan.get(&MEMBERS) > Some(0) || draw.plan.get(&PROCESSORS) > 0;
                if has_group && rng.percent(40) {
                    draw.set(&GROUP_PROTOCOL, "consumer".to_owned());
                }
            });

    /// Give each member a group.instance.id (KIP-345), so that its replacement takes its partitions
    /// over without a rebalance. It needs the harness's own client.
    STATIC_MEMBERS: Flag<bool> = Flag::switch("static-members")
        .needs(&[Need::Groups, Need::OwnTopic, Need::NoOddity])
        .drawn("on or off", |draw, rng| {
            let has_group = draw.plan.get(&MEMBERS) > Some(0) || draw.plan.get(&PROCESSORS) > 0;
            draw.switch(&STATIC_MEMBERS, has_group && has_own_client(draw) && rng.percent(40));
        })
        .in_stream(21);

    /// At times all members leave their group, its offsets may be rewound, and they join again. In
    /// between, single members leave and pause, as the members of the harness's own client always
    /// do.
    GROUP_CHURN: Flag<bool> = Flag::switch("group-churn")
        .needs(&[Need::Groups, Need::OwnTopic])
        .drawn("on or off", |draw, rng| {
            let members = draw.plan.get(&MEMBERS).max(draw.given.get(&MEMBERS));
            draw.switch(&GROUP_CHURN, members > Some(0) && rng.percent(45));
        })
        .in_stream(13);

    /// How many of the consumers pause for half a second after each poll.
    SLOW_CONSUMERS: Flag<u32> =
        Flag::number("slow-consumers", "N", 0, 256).default("0").in_hunts(InHunts::CommandLine);

    /// The harness's own consumers sometimes forget their offset, and look it up by timestamp.
    SEEK_BY_TIME: Flag<bool> = Flag::switch("seek-by-time")
        .recorded_apart()
        .drawn("on or off", |draw, rng| {
            draw.switch(&SEEK_BY_TIME, has_own_client(draw) && rng.percent(12));
        });

    /// What the harness's own consumers do when their offset is out of range (auto.offset.reset)
    /// [default: error].
    OFFSET_RESET: Optional<OffsetReset> = Flag::choice("offset-reset", "HOW")
        .recorded_apart()
        .drawn("error or earliest", |draw, rng| {
            if has_own_client(draw) && waits_for_all(draw) && rng.percent(60) {
                draw.set(&OFFSET_RESET, OffsetReset::Earliest);
            }
        });

    /// How long a fetch of the harness's own consumers may wait [default: 200ms].
    FETCH_WAIT: Optional<Duration> = Flag::duration("fetch-wait", FETCH_WAITS)
        .recorded_apart()
        .drawn("200ms to 20s", |draw, rng| {
            if has_own_client(draw) && (draw.theme == Theme::Calm || rng.percent(20)) {
                draw.set(&FETCH_WAIT, Duration::from_millis(rng.log_uniform(1_000, 20_000)));
            }
        });
}

impl WorkloadSpec {
    /// The group at whose coordinator faults aim: that of the consumers, or else of the processors.
    pub fn targeted_group(&self, stem: &str) -> String {
        match !self.has_group() && self.processors() > 0 {
            true => processors::group_of(stem),
            false => members::group_of(stem),
        }
    }

    /// Whether there are members, and they use the consumer protocol (KIP-848).
    pub fn uses_consumer_protocol(&self) -> bool {
        self.text(&GROUP_PROTOCOL) == Some("consumer")
            && (self.has_group() || self.processors() > 0)
    }
}
