//! The leader's record of one follower's progress in the current leader epoch.

use std::time::Duration;

use broker_base::types::{BrokerEpoch, Offset};

use crate::replication::cluster::Peer;

/// One follower as its leader sees it. Reset in each leader epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// Its registration and eligibility in the newest image; `None`: not registered.
    registered: Option<Peer>,
    /// The highest broker epoch seen in its fetches.
    fetched_by: Option<BrokerEpoch>,
    /// That incarnation's last fetch offset in this epoch. It holds everything below.
    offset: Option<Offset>,
    /// When it was last caught up with the leader; `None` if never in this epoch.
    caught_up_at: Option<Duration>,
    /// The time of its last fetch, and the leader's log end offset at that time.
    last_fetch: Option<(Duration, Offset)>,
}

impl Progress {
    /// Creates the state at the start of an epoch. ISR members count as caught up as of `now`.
    pub fn begin(registered: Option<Peer>, in_isr: bool, now: Duration) -> Self {
        Self {
            registered,
            caught_up_at: in_isr.then_some(now),
            ..Self::default()
        }
    }

    /// Its last fetch offset in this epoch; `None` blocks the high watermark.
    pub fn offset(&self) -> Option<Offset> {
        self.offset
    }

    /// Whether a fetch by `epoch` comes from an incarnation that has been replaced (KIP-903).
    pub fn is_stale(&self, epoch: BrokerEpoch) -> bool {
        self.newest().is_some_and(|newest| epoch < newest)
    }

    /// The broker epoch to send for it in a proposal.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.fetched_by
            .or(self.registered.map(|peer| peer.broker_epoch))
    }

    /// Whether it may be in the ISR: it is not fenced or shutting down, and its fetches came from
    /// its current incarnation.
    pub fn is_eligible(&self) -> bool {
        self.registered.is_some_and(|peer| {
            peer.eligible
                && self
                    .fetched_by
                    .is_none_or(|epoch| epoch == peer.broker_epoch)
        })
    }

    /// Updates the registration from a newer image. A new incarnation's progress is reset.
    pub fn register(&mut self, peer: Option<Peer>) {
        if let Some(peer) = peer
            && self
                .fetched_by
                .is_some_and(|epoch| epoch < peer.broker_epoch)
        {
            self.forget();
        }
        self.registered = peer;
    }

    /// R4: records a fetch at `offset` by incarnation `epoch` while the leader's log ends at
    /// `leader_end`.
    pub fn record(
        &mut self,
        epoch: BrokerEpoch,
        offset: Offset,
        leader_end: Offset,
        now: Duration,
    ) {
        if self.newest().is_some_and(|newest| newest < epoch) {
            self.forget();
        }
        self.fetched_by = Some(epoch);
        self.offset = Some(offset);
        if offset >= leader_end {
            self.caught_up_at = Some(now);
        } else if let Some((at, end_then)) = self.last_fetch
            && offset >= end_then
        {
            self.caught_up_at = self.caught_up_at.max(Some(at));
        }
        self.last_fetch = Some((now, leader_end));
    }

    /// R4: records that it repeated its last fetch at `at`, if that reaches `leader_end`.
    pub(crate) fn repeat(&mut self, leader_end: Offset, at: Duration) {
        if let (Some(epoch), Some(offset)) = (self.fetched_by, self.offset)
            && offset >= leader_end
            && self.last_fetch.is_some_and(|(last, _)| last < at)
        {
            self.record(epoch, offset, leader_end, at);
        }
    }

    /// R8: whether it has been behind for longer than `lag_max`, and still is.
    pub fn lags(&self, leader_end: Offset, now: Duration, lag_max: Duration) -> bool {
        self.offset.is_none_or(|offset| offset < leader_end) && !self.is_recent(now, lag_max)
    }

    /// Whether it was caught up within the last `lag_max`, by a fetch in this epoch.
    pub(crate) fn is_caught_up(
        &self,
        leader_end: Offset,
        now: Duration,
        lag_max: Duration,
    ) -> bool {
        self.offset
            .is_some_and(|offset| offset >= leader_end || self.is_recent(now, lag_max))
    }

    /// Whether it fetched within the last `lag_max`, in this epoch.
    pub(crate) fn is_fetching(&self, now: Duration, lag_max: Duration) -> bool {
        self.last_fetch
            .is_some_and(|(at, _)| now.saturating_sub(at) <= lag_max)
    }

    fn is_recent(&self, now: Duration, lag_max: Duration) -> bool {
        self.caught_up_at
            .is_some_and(|at| now.saturating_sub(at) <= lag_max)
    }

    fn newest(&self) -> Option<BrokerEpoch> {
        self.fetched_by
            .max(self.registered.map(|peer| peer.broker_epoch))
    }

    fn forget(&mut self) {
        self.fetched_by = None;
        self.offset = None;
        self.last_fetch = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG_MAX: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn peer(epoch: i64) -> Option<Peer> {
        let broker_epoch = BrokerEpoch(epoch);
        Some(Peer {
            broker_epoch,
            eligible: true,
        })
    }

    #[test]
    fn a_follower_that_keeps_pace_with_a_moving_end_does_not_lag() {
        let mut progress = Progress::begin(peer(1), true, at(0));
        for second in 0..20 {
            let end = i64::try_from(second).expect("small") * 10;
            // Always fetches at the previous log end offset, never at the current one.
            progress.record(BrokerEpoch(1), Offset(end - 10), Offset(end), at(second));
        }
        assert!(!progress.lags(Offset(190), at(19), LAG_MAX));
        assert!(progress.lags(Offset(190), at(30), LAG_MAX));
    }

    #[test]
    fn a_silent_member_lags_only_once_there_is_something_to_fetch() {
        let mut progress = Progress::begin(peer(1), true, at(0));
        progress.record(BrokerEpoch(1), Offset(5), Offset(5), at(1));
        assert!(!progress.lags(Offset(5), at(100), LAG_MAX));
        assert!(progress.lags(Offset(6), at(100), LAG_MAX));
    }

    #[test]
    fn a_new_incarnation_starts_from_nothing() {
        let mut progress = Progress::begin(peer(3), true, at(0));
        progress.record(BrokerEpoch(3), Offset(9), Offset(9), at(0));
        assert!(progress.is_stale(BrokerEpoch(2)));
        progress.register(peer(4));
        assert_eq!(
            progress.offset(),
            None,
            "the image knows of a newer incarnation"
        );
        assert!(progress.is_stale(BrokerEpoch(3)));

        progress.record(BrokerEpoch(6), Offset(2), Offset(9), at(1));
        assert_eq!(progress.offset(), Some(Offset(2)));
        assert!(
            !progress.is_eligible(),
            "the image does not know incarnation 6 yet"
        );
        progress.register(peer(6));
        assert!(progress.is_eligible());
        assert_eq!(progress.offset(), Some(Offset(2)));
    }

    #[test]
    fn an_outsider_was_never_caught_up_in_this_epoch() {
        let progress = Progress::begin(peer(1), false, at(0));
        assert!(progress.lags(Offset(1), at(0), LAG_MAX));
        assert!(!progress.is_caught_up(Offset(0), at(0), LAG_MAX));
    }
}
