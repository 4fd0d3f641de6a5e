//! Injects each kind of anomaly into an ok operation.

use crate::partition::State;
use crate::record::{MicroOp, Polled};
use crate::{Injection, World};

/// Larger than any value of a partition.
const UNWRITTEN: i64 = 1 << 40;

/// Injects the due anomalies that fit this operation. `last` is the client's last record from each
/// partition.
pub fn damage(
    mops: &mut [MicroOp],
    last: &[Option<(i64, i64)>],
    world: &mut World,
    polled_up_to: &[i64],
) {
    damage_sends(mops, world, polled_up_to);
    let own = mops.iter().find_map(|mop| match *mop {
        MicroOp::Send(partition, value, Some(offset)) => Some((partition, (offset, value))),
        MicroOp::Send(..) | MicroOp::Poll(_) => None,
    });
    for mop in mops {
        if let MicroOp::Poll(Some(polled)) = mop {
            if let Some((partition, record)) = own
                && world.injector.take(Injection::PrecommittedRead)
            {
                polled.push((partition, vec![record]));
                return;
            }
            damage_poll(polled, last, world);
        }
    }
}

fn damage_sends(mops: &[MicroOp], world: &mut World, polled_up_to: &[i64]) {
    for mop in mops {
        let MicroOp::Send(partition, value, Some(offset)) = *mop else {
            continue;
        };
        let log = &mut world.partitions[partition as usize];
        let unread = polled_up_to[partition as usize] < offset;
        if unread && world.injector.take(Injection::LostWrite) {
            log.decide(offset, State::Aborted);
        } else if world.injector.take(Injection::Duplicate) {
            log.append(value, State::Plain);
        }
    }
}

fn damage_poll(polled: &mut Polled, last: &[Option<(i64, i64)>], world: &mut World) {
    let injector = &mut world.injector;
    for (partition, records) in polled {
        let seen = last[*partition as usize];
        let count = records.len();
        if count >= 3 && injector.take(Injection::IntPollSkip) {
            records.remove(count / 2);
        } else if count >= 3 && injector.take(Injection::InconsistentOffsets) {
            records[count - 1].1 = records[0].1;
        } else if count >= 2 && injector.take(Injection::IntNonmonotonicPoll) {
            records.swap(count - 1, count - 2);
        } else if count >= 2 && injector.take(Injection::UnwrittenRead) {
            records[count - 1].1 += UNWRITTEN;
        } else if count >= 2 && seen.is_some() && injector.take(Injection::PollSkip) {
            records.remove(0);
        } else if let Some(seen) = seen
            && injector.take(Injection::NonmonotonicPoll)
        {
            records.insert(0, seen);
        }
    }
}

/// Swaps two messages of a batch that went to the same partition.
pub fn swap_two_sends(mops: &mut [MicroOp], world: &mut World) {
    for at in 1..mops.len() {
        let (head, tail) = mops.split_at_mut(at);
        let (Some(MicroOp::Send(a, _, Some(first))), Some(MicroOp::Send(b, _, Some(second)))) =
            (head.last_mut(), tail.first_mut())
        else {
            continue;
        };
        if a == b && world.injector.take(Injection::IntNonmonotonicSend) {
            world.partitions[*a as usize].swap_values(*first, *second);
            std::mem::swap(first, second);
            return;
        }
    }
}
