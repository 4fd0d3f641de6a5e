//! PURE: broker sessions, by which the active controller tracks liveness.
//!
//! Sessions are not replicated, so a new controller gives every broker a full session before
//! fencing it. Time during which the controller was out of touch with a majority, or was paused,
//! does not count either, because the missing heartbeats may be its own fault.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::controller::command::Command;
use broker_rules::controller::image::{MetadataImage, Profile};

use crate::rpc::{Heartbeat, HeartbeatResponse};

/// One broker's session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Session {
    /// The broker is unfenced, and will be fenced at the deadline.
    Open {
        epoch: BrokerEpoch,
        deadline: Duration,
    },
    /// The broker is fenced until a heartbeat shows that it has applied the entry that fenced it.
    Fenced { epoch: BrokerEpoch, caught_up: u64 },
}

/// The sessions of all brokers; empty while this broker is not the active controller.
#[derive(Clone, Debug, Default)]
pub struct Sessions {
    timeout: Duration,
    /// The term in which this broker is the active controller.
    term: Option<u64>,
    last_check: Duration,
    brokers: BTreeMap<BrokerId, Session>,
    /// Each broker's reported profile, with the epoch in which it was reported.
    profiles: BTreeMap<BrokerId, (BrokerEpoch, Profile)>,
    /// The metadata version that each broker supports, with the epoch in which it was reported.
    versions: BTreeMap<BrokerId, (BrokerEpoch, u8)>,
    /// The enabled seeded bugs.
    bugs: BugSet,
}

/// The result of handling a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatResult {
    /// The response to the broker.
    pub response: HeartbeatResponse,
    /// The registration to propose for unfencing, if any.
    pub unfence: Option<(BrokerId, BrokerEpoch)>,
}

impl Sessions {
    /// Creates an empty set of sessions, each of which expires `timeout` after its last heartbeat.
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            ..Self::default()
        }
    }

    /// Clears the sessions, because this broker is not the active controller.
    pub fn resign(&mut self) {
        self.term = None;
        self.forget();
    }

    /// Sessions from one term are meaningless in another.
    fn forget(&mut self) {
        if !self.bugs.has(SeededBug::StickyControllerClock) {
            self.brokers.clear();
        }
    }

    /// Enables the seeded `bugs`.
    pub fn with_bugs(self, bugs: BugSet) -> Self {
        Self { bugs, ..self }
    }

    /// Synchronizes the sessions with `image` and returns the registrations whose sessions have
    /// expired. The active controller of `term` must call it at least four times per session
    /// timeout. `in_touch` means that a majority responded recently.
    pub fn check_expiry(
        &mut self,
        now: Duration,
        term: u64,
        in_touch: bool,
        image: &MetadataImage,
    ) -> Vec<(BrokerId, BrokerEpoch)> {
        if self.term != Some(term) {
            self.forget();
            self.term = Some(term);
        }
        self.follow(now, image);
        let was_paused = now.saturating_sub(self.last_check) > self.timeout / 2;
        self.last_check = now;
        let mut ended = Vec::new();
        for (id, session) in &mut self.brokers {
            if let Session::Open { epoch, deadline } = session {
                if !in_touch || was_paused {
                    *deadline = now + self.timeout;
                } else if *deadline <= now {
                    ended.push((*id, *epoch));
                }
            }
        }
        ended
    }

    /// Shortens a session to `grace` because the broker's connection to the controller port closed.
    /// A live process reconnects for its next heartbeat, and a killed one's partitions need not
    /// wait for the full session. This is only a hint: fencing a live broker costs an election,
    /// never a record. A connection that is merely silent does not trigger it.
    pub fn disconnected(&mut self, now: Duration, id: BrokerId, grace: Duration) {
        if let Some(Session::Open { deadline, .. }) = self.brokers.get_mut(&id) {
            *deadline = (*deadline).min(now + grace);
        }
    }

    /// The reported profiles that `image` lacks. Empty while one of the `voters` may be on format 1
    /// and unable to read the command.
    pub fn new_profiles(
        &self,
        voters: usize,
        image: &MetadataImage,
    ) -> Vec<(BrokerId, BrokerEpoch, Profile)> {
        let changed: Vec<_> = self
            .profiles
            .iter()
            .filter(|(id, (epoch, _))| is_registered(image, **id, *epoch))
            .filter(|(id, (_, profile))| image.profiles.get(id) != Some(profile))
            .map(|(id, (epoch, profile))| (*id, *epoch, profile.clone()))
            .collect();
        match self.term.is_some() && (image.all_upgraded() || changed.len() == voters) {
            true => changed,
            false => Vec::new(),
        }
    }

    /// Whether the current registrations of all `voters` support metadata format 3.
    pub fn all_read_users(&self, voters: usize, image: &MetadataImage) -> bool {
        self.common_version(voters, image) >= 3
    }

    /// The highest metadata version that the current registrations of all `voters` support.
    fn common_version(&self, voters: usize, image: &MetadataImage) -> u8 {
        let reported = self.versions.iter();
        let current = reported.filter(|(id, (epoch, _))| is_registered(image, **id, *epoch));
        let versions: Vec<u8> = current.map(|(_, (_, version))| *version).collect();
        let lowest = versions.iter().min().filter(|_| versions.len() == voters);
        lowest.copied().unwrap_or(1)
    }

    /// The commands that finalize what all `voters` support and `image` lacks.
    pub(crate) fn new_features(&self, voters: usize, image: &MetadataImage) -> Vec<Command> {
        let supported = self.common_version(voters, image);
        let version = supported.min(image.highest_safe_version());
        let mut commands = Vec::new();
        if self.term.is_none() || version < 5 {
            return commands;
        }
        let reported = self.versions.iter();
        let voters: Vec<_> = reported.map(|(id, (epoch, _))| (*id, *epoch)).collect();
        if image.may_enable_transactions() {
            commands.push(Command::EnableTransactions(voters.clone()));
        }
        if image.metadata_version < Some(version) {
            commands.push(match version {
                5 => Command::FinalizeVersion { version, voters },
                _ => Command::RequireVersion { version, voters },
            });
        }
        commands
    }

    /// Keeps exactly one session for each registration in `image`.
    fn follow(&mut self, now: Duration, image: &MetadataImage) {
        self.brokers.retain(|id, _| image.brokers.contains_key(id));
        for broker in image.brokers.values() {
            let fresh = match self.brokers.get(&broker.id) {
                Some(Session::Open { epoch, .. }) => broker.fenced || *epoch != broker.epoch,
                Some(Session::Fenced { epoch, .. }) => !broker.fenced || *epoch != broker.epoch,
                None => true,
            };
            if !fresh {
                continue;
            }
            let epoch = broker.epoch;
            let session = if broker.fenced {
                let caught_up = image.index;
                Session::Fenced { epoch, caught_up }
            } else {
                let deadline = now + self.timeout;
                Session::Open { epoch, deadline }
            };
            self.brokers.insert(broker.id, session);
        }
    }

    /// Handles a broker's heartbeat. `image` is the latest locally applied image.
    pub fn heartbeat(
        &mut self,
        now: Duration,
        heartbeat: Heartbeat,
        image: &MetadataImage,
    ) -> HeartbeatResult {
        let response = |response| HeartbeatResult {
            response,
            unfence: None,
        };
        if self.term.is_none() {
            return response(HeartbeatResponse::NotController);
        }
        self.follow(now, image);
        let id = heartbeat.id;
        if let Some(profile) = heartbeat.profile
            && is_registered(image, id, heartbeat.epoch)
        {
            self.profiles.insert(id, (heartbeat.epoch, profile));
            let implied = if heartbeat.reads_users { 3 } else { 2 };
            let version = heartbeat.metadata_version.max(implied);
            self.versions.insert(id, (heartbeat.epoch, version));
        }
        match self.brokers.get_mut(&id) {
            Some(Session::Open { epoch, deadline }) if *epoch == heartbeat.epoch => {
                *deadline = now + self.timeout;
                response(HeartbeatResponse::Alive { fenced: false })
            }
            Some(Session::Fenced { epoch, caught_up }) if *epoch == heartbeat.epoch => {
                let stopping = image.brokers[&id].in_controlled_shutdown;
                let ready = heartbeat.applied >= *caught_up && !stopping;
                HeartbeatResult {
                    response: HeartbeatResponse::Alive { fenced: true },
                    unfence: ready.then_some((id, heartbeat.epoch)),
                }
            }
            _ => response(HeartbeatResponse::UnknownRegistration),
        }
    }
}

fn is_registered(image: &MetadataImage, id: BrokerId, epoch: BrokerEpoch) -> bool {
    image
        .brokers
        .get(&id)
        .is_some_and(|broker| broker.epoch == epoch)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker_base::types::Endpoint;
    use broker_rules::controller::image::BrokerImage;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);
    const ONE: BrokerId = BrokerId(1);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Broker 1, registered with `epoch`.
    fn image(index: u64, epoch: i64, fenced: bool) -> MetadataImage {
        let endpoint = Endpoint {
            host: "h".to_owned(),
            port: 1,
        };
        let broker = BrokerImage {
            id: ONE,
            epoch: BrokerEpoch(epoch),
            incarnation: uuid::Uuid::from_u128(1),
            fenced,
            in_controlled_shutdown: false,
            client: endpoint.clone(),
            replication: endpoint,
        };
        MetadataImage {
            index,
            brokers: BTreeMap::from([(ONE, Arc::new(broker))]),
            ..MetadataImage::default()
        }
    }

    fn beat(epoch: i64, applied: u64) -> Heartbeat {
        Heartbeat {
            id: ONE,
            epoch: BrokerEpoch(epoch),
            applied,
            profile: None,
            reads_users: false,
            metadata_version: 0,
        }
    }

    /// Checks for expiry every second over a range, and returns the last check's result.
    fn check_expiry(
        sessions: &mut Sessions,
        seconds: std::ops::RangeInclusive<u64>,
        term: u64,
        in_touch: bool,
        image: &MetadataImage,
    ) -> usize {
        let mut ended = 0;
        for second in seconds {
            ended = sessions
                .check_expiry(at(second), term, in_touch, image)
                .len();
        }
        ended
    }

    #[test]
    fn features_wait_for_the_current_process_of_every_voter() {
        let mut sessions = Sessions::new(TIMEOUT);
        let (first, restarted) = (image(7, 7, false), image(9, 9, true));
        sessions.check_expiry(at(0), 1, true, &first);
        let mut heartbeat = beat(7, 7);
        heartbeat.profile = Some(Profile {
            rack: None,
            min_insync_replicas: 2,
        });
        sessions.heartbeat(at(1), heartbeat.clone(), &first);
        assert_eq!(sessions.new_features(1, &first), []);
        heartbeat.metadata_version = 5;
        sessions.heartbeat(at(2), heartbeat, &first);
        let voters = vec![(ONE, BrokerEpoch(7))];
        let ready = [
            Command::EnableTransactions(voters.clone()),
            Command::FinalizeVersion { version: 5, voters },
        ];
        assert_eq!(sessions.new_features(1, &first), ready);
        assert_eq!(sessions.new_features(2, &first), [], "one is silent");
        assert_eq!(sessions.new_features(1, &restarted), [], "rolled back");
        let finalized = MetadataImage {
            transactions_since: Some(7),
            metadata_version: Some(5),
            ..first
        };
        assert_eq!(sessions.new_features(1, &finalized), []);
    }

    #[test]
    fn the_upgrade_waits_for_the_current_process_of_every_voter() {
        let mut sessions = Sessions::new(TIMEOUT);
        let (first, restarted) = (image(7, 7, false), image(9, 9, true));
        sessions.check_expiry(at(0), 1, true, &first);
        sessions.heartbeat(at(1), beat(7, 7), &first);
        assert_eq!(sessions.new_profiles(1, &first), [], "of format 1");
        let profile = Some(Profile {
            rack: None,
            min_insync_replicas: 2,
        });
        sessions.heartbeat(
            at(2),
            Heartbeat {
                profile: profile.clone(),
                reads_users: false,
                ..beat(7, 7)
            },
            &first,
        );
        assert_eq!(sessions.new_profiles(1, &first).len(), 1);
        assert_eq!(sessions.new_profiles(2, &first), [], "one is silent");
        assert_eq!(sessions.new_profiles(1, &restarted), [], "rolled back");
        assert!(!sessions.all_read_users(1, &first), "it is of format 2");
        sessions.heartbeat(
            at(3),
            Heartbeat {
                profile,
                reads_users: true,
                ..beat(7, 7)
            },
            &first,
        );
        assert!(sessions.all_read_users(1, &first));
        assert!(!sessions.all_read_users(2, &first) && !sessions.all_read_users(1, &restarted));
    }

    #[test]
    fn a_disconnected_broker_is_fenced_after_the_grace_unless_it_heartbeats() {
        let grace = Duration::from_secs(2);
        for heartbeat_again in [false, true] {
            let mut sessions = Sessions::new(TIMEOUT);
            let image = image(1, 7, false);
            assert_eq!(check_expiry(&mut sessions, 0..=3, 1, true, &image), 0);
            sessions.disconnected(at(3), ONE, grace);
            assert_eq!(
                check_expiry(&mut sessions, 4..=4, 1, true, &image),
                0,
                "within the grace"
            );
            if heartbeat_again {
                sessions.heartbeat(at(4), beat(7, 1), &image);
                assert_eq!(check_expiry(&mut sessions, 5..=13, 1, true, &image), 0);
                assert_eq!(check_expiry(&mut sessions, 14..=14, 1, true, &image), 1);
            } else {
                assert_eq!(check_expiry(&mut sessions, 5..=5, 1, true, &image), 1);
            }
        }
    }

    #[test]
    fn a_disconnect_never_extends_a_session() {
        let mut sessions = Sessions::new(TIMEOUT);
        let image = image(1, 7, false);
        assert_eq!(check_expiry(&mut sessions, 0..=9, 1, true, &image), 0);
        sessions.disconnected(at(9), ONE, TIMEOUT);
        assert_eq!(check_expiry(&mut sessions, 10..=10, 1, true, &image), 1);
    }

    #[test]
    fn silence_ends_a_session_and_a_heartbeat_extends_it() {
        let mut sessions = Sessions::new(TIMEOUT);
        let image = image(5, 5, false);
        assert_eq!(check_expiry(&mut sessions, 0..=6, 1, true, &image), 0);
        let alive = sessions.heartbeat(at(6), beat(5, 5), &image);
        assert_eq!(alive.response, HeartbeatResponse::Alive { fenced: false });
        assert_eq!(check_expiry(&mut sessions, 7..=15, 1, true, &image), 0);
        let ended = sessions.check_expiry(at(16), 1, true, &image);
        assert_eq!(ended, [(ONE, BrokerEpoch(5))]);
    }

    #[test]
    fn a_new_controller_gives_every_broker_a_full_session() {
        let mut sessions = Sessions::new(TIMEOUT);
        let image = image(5, 5, false);
        sessions.check_expiry(at(0), 1, true, &image);
        sessions.resign();
        let response = sessions.heartbeat(at(1), beat(5, 5), &image).response;
        assert_eq!(response, HeartbeatResponse::NotController);
        assert_eq!(check_expiry(&mut sessions, 100..=109, 3, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 110..=110, 3, true, &image), 1);
        // This also holds if it never resigned in between.
        assert_eq!(check_expiry(&mut sessions, 111..=120, 5, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 121..=121, 5, true, &image), 1);
    }

    /// The absence is too short for the pause detection to notice.
    #[test]
    fn m52_fences_a_broker_that_had_no_full_session_under_the_new_controller() {
        let sticky = BugSet::NONE.with(SeededBug::StickyControllerClock);
        let fenced = [BugSet::NONE, sticky].map(|bugs| {
            let mut sessions = Sessions::new(TIMEOUT).with_bugs(bugs);
            let image = image(5, 5, false);
            check_expiry(&mut sessions, 0..=7, 1, true, &image);
            sessions.resign();
            // Term 3 begins at second 9; its first session ends at 19.
            check_expiry(&mut sessions, 9..=12, 3, true, &image)
        });
        assert_eq!(fenced, [0, 1]);
    }

    #[test]
    fn time_out_of_touch_with_a_majority_does_not_count() {
        let mut sessions = Sessions::new(TIMEOUT);
        let image = image(5, 5, false);
        assert_eq!(check_expiry(&mut sessions, 0..=5, 1, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 6..=59, 1, false, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 60..=68, 1, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 69..=69, 1, true, &image), 1);
    }

    #[test]
    fn a_paused_controller_fences_no_broker() {
        let mut sessions = Sessions::new(TIMEOUT);
        let image = image(5, 5, false);
        assert_eq!(check_expiry(&mut sessions, 0..=5, 1, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 30..=39, 1, true, &image), 0);
        assert_eq!(check_expiry(&mut sessions, 40..=40, 1, true, &image), 1);
    }

    #[test]
    fn a_fenced_broker_is_unfenced_once_it_has_applied_what_fenced_it() {
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.check_expiry(at(0), 1, true, &image(9, 5, true));
        let behind = sessions.heartbeat(at(1), beat(5, 8), &image(9, 5, true));
        assert_eq!(behind.response, HeartbeatResponse::Alive { fenced: true });
        assert_eq!(behind.unfence, None);
        let caught_up = sessions.heartbeat(at(2), beat(5, 9), &image(20, 5, true));
        assert_eq!(caught_up.unfence, Some((ONE, BrokerEpoch(5))));
        let open = sessions.heartbeat(at(3), beat(5, 9), &image(21, 5, false));
        assert_eq!(open.response, HeartbeatResponse::Alive { fenced: false });
    }

    #[test]
    fn a_heartbeat_of_another_registration_is_rejected() {
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.check_expiry(at(0), 1, true, &image(9, 5, false));
        for epoch in [4, 6] {
            let response = sessions.heartbeat(at(1), beat(epoch, 9), &image(9, 5, false));
            assert_eq!(response.response, HeartbeatResponse::UnknownRegistration);
        }
        // A new registration starts its own session.
        assert_eq!(
            sessions.check_expiry(at(9), 1, true, &image(12, 10, false)),
            []
        );
        assert_eq!(
            sessions.check_expiry(at(18), 1, true, &image(12, 10, false)),
            []
        );
    }

    #[test]
    fn a_stopping_broker_is_not_unfenced() {
        let mut sessions = Sessions::new(TIMEOUT);
        let mut image = image(9, 5, true);
        let broker = image.brokers.get_mut(&ONE).expect("there");
        Arc::make_mut(broker).in_controlled_shutdown = true;
        sessions.check_expiry(at(0), 1, true, &image);
        let beat = sessions.heartbeat(at(1), beat(5, 9), &image);
        assert_eq!(beat.unfence, None);
    }
}
