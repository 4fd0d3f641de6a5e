//! Draws the brokers' timers, and with them the pace of a plan.

use harness_base::flag::{Draw, Speed, Theme, Timer};
use harness_base::rng::Rng;

use super::BROKER_CONFIG;

/// The share of simulated plans whose timers are all short. Their faults are over in half the time,
/// and most of a simulation's cost follows its time.
const SHORT_PERCENT: u32 = 85;
/// The share of plans in which any other timer is not at its default.
const DRAWN_PERCENT: u32 = 70;
/// The same for the expiry of idle state, which excuses some duplicates and lost offsets.
const EXPIRY_PERCENT: u32 = 30;

/// The timers are independent, so that every order in which they can expire occurs.
pub(super) fn draw(draw: &mut Draw<'_>, rng: &mut Rng) {
    let can_be_short = draw
        .timers
        .iter()
        .any(|timer| timer.most_if_short.is_some());
    let are_short =
        can_be_short && !draw.given.is_given(&BROKER_CONFIG) && rng.percent(SHORT_PERCENT);
    let mut longest_ms = 0;
    for timer in draw.timers {
        let least = *timer.range.start();
        if timer.is_session_timeout && draw.theme == Theme::StaleLeader {
            // The leader must outlast all other timers. Its chains never wait until it is fenced.
            set(draw, timer, *timer.range.end());
        } else if is_expiry(timer) {
            if rng.percent(EXPIRY_PERCENT) {
                let value = rng.log_uniform(least, *timer.range.end());
                set(draw, timer, value);
            }
        } else if let Some(most) = timer.most_if_short.filter(|_| are_short) {
            let value = rng.log_uniform(least, most);
            longest_ms = longest_ms.max(set(draw, timer, value));
        } else if rng.percent(DRAWN_PERCENT) {
            let value = rng.log_uniform(least, *timer.range.end());
            set(draw, timer, value);
            // Which timer governs what is unknown, so the longest sets the pace.
            if timer.name.ends_with("ms") {
                draw.speed.failover_ms = draw.speed.failover_ms.max(value);
            }
        }
    }
    if are_short {
        draw.speed = Speed {
            failover_ms: longest_ms,
            isr_shrink_ms: longest_ms,
        };
    }
}

/// No failover waits for such a timer.
fn is_expiry(timer: &Timer) -> bool {
    let name = timer.name.replace('-', ".");
    name.ends_with(".id.expiration.ms") || name == "offsets.retention.minutes"
}

/// Returns the longest time that the timer can then take.
fn set(draw: &mut Draw<'_>, timer: &Timer, value: u64) -> u64 {
    let (text, longest) = match timer.is_range {
        true => (format!("{value}-{}", value * 2), value * 2),
        false => (value.to_string(), value),
    };
    // The user's own settings are not among the timers, so they fix none.
    draw.plan.set(&BROKER_CONFIG, (timer.name.clone(), text));
    longest
}
