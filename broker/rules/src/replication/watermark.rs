//! The high watermark: everything below it is committed.
//!
//! A leader's can only increase within its epoch ([`LeaderHw`] enforces invariant I1 by type). A
//! follower's ([`FollowerHw`]) copies its leader's, and may decrease, because a new leader can
//! start with a stale value. One converts into the other only on a role change.

use broker_base::types::Offset;

/// A leader's high watermark, which never decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaderHw(Offset);

impl LeaderHw {
    /// A new leader starts from its high watermark as a follower, which may be stale.
    pub fn inherit(local: FollowerHw) -> Self {
        Self(local.0)
    }

    /// The offset.
    pub fn get(self) -> Offset {
        self.0
    }

    /// Raises it to `to`; a lower value changes nothing. Returns whether it rose.
    pub fn raise(&mut self, to: Offset) -> bool {
        let rises = to > self.0;
        if rises {
            self.0 = to;
        }
        rises
    }
}

/// A follower's high watermark: the leader's last reported one, clamped to the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FollowerHw(Offset);

impl FollowerHw {
    /// Recovers it from the checkpoint, which may be stale or, after a lost tail, beyond the log.
    pub fn recovered(checkpoint: Offset, log_start: Offset, own_end: Offset) -> Self {
        Self(within(checkpoint, log_start, own_end))
    }

    /// Converts a leader's high watermark when its leadership ends.
    pub fn deposed(leader: LeaderHw) -> Self {
        Self(leader.0)
    }

    /// The offset.
    pub fn get(self) -> Offset {
        self.0
    }

    /// Adopts the leader's high watermark, clamped to the local log. Returns whether it changed, in
    /// either direction.
    pub fn learn(&mut self, leader: Offset, log_start: Offset, own_end: Offset) -> bool {
        let next = within(leader, log_start, own_end);
        let moves = next != self.0;
        self.0 = next;
        moves
    }
}

fn within(hw: Offset, log_start: Offset, own_end: Offset) -> Offset {
    hw.min(own_end).max(log_start)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_restart_caps_the_checkpoint_at_what_was_recovered() {
        let recovered = |hw, start, end| {
            FollowerHw::recovered(Offset(hw), Offset(start), Offset(end))
                .get()
                .get()
        };
        assert_eq!(recovered(7, 0, 5), 5);
        assert_eq!(recovered(3, 0, 5), 3);
        assert_eq!(recovered(3, 4, 5), 4);
    }

    proptest! {
        #[test]
        fn a_leaders_watermark_only_rises(
            start in 0i64..100,
            steps in prop::collection::vec(0i64..100, 0..50)
        ) {
            let local = FollowerHw::recovered(Offset(start), Offset(0), Offset(100));
            let mut hw = LeaderHw::inherit(local);
            let mut highest = hw.get();
            for step in steps {
                let rose = hw.raise(Offset(step));
                prop_assert_eq!(rose, Offset(step) > highest);
                prop_assert!(hw.get() >= highest);
                highest = highest.max(Offset(step));
                prop_assert_eq!(hw.get(), highest);
            }
            prop_assert_eq!(FollowerHw::deposed(hw).get(), highest);
        }

        #[test]
        fn a_followers_watermark_stays_within_its_log(
            steps in prop::collection::vec((0i64..100, 0i64..50, 0i64..50), 0..50)
        ) {
            let mut hw = FollowerHw::recovered(Offset(0), Offset(0), Offset(0));
            for (leader, start, length) in steps {
                let before = hw.get();
                let end = start + length;
                let moved = hw.learn(Offset(leader), Offset(start), Offset(end));
                prop_assert_eq!(moved, hw.get() != before);
                prop_assert!(Offset(start) <= hw.get() && hw.get() <= Offset(end));
                prop_assert!(hw.get() <= Offset(leader.max(start)));
            }
        }
    }
}
