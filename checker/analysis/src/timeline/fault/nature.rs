//! What sort of thing a fault does, and to whom.

use checker_base::text::{capitalised, clip};
use checker_history::fault_effects::FaultEffect;
use serde_json::Value as Json;

use super::{Fault, aimed};

impl Fault {
    /// The brokers among its targets.
    pub fn brokers(&self) -> Vec<i64> {
        let targets = self.targets.as_array().into_iter().flatten();
        targets.filter_map(Json::as_i64).collect()
    }

    /// The brokers at the ends of the links that it cut.
    pub fn ends_of_links(&self) -> impl Iterator<Item = i64> {
        let links = self.details()["links"].as_array().into_iter().flatten();
        links
            .filter_map(Json::as_array)
            .flatten()
            .filter_map(Json::as_i64)
    }

    /// Whether it acted on a user's application.
    pub fn is_of_application(&self) -> bool {
        self.effects.has(FaultEffect::Application)
    }

    /// Whether it is of one of these kinds, or of a variant such as `kill-followers`.
    pub fn is(&self, kinds: &[&str]) -> bool {
        let mut rests = kinds.iter().filter_map(|kind| self.kind.strip_prefix(kind));
        rests.any(|rest| rest.is_empty() || rest.starts_with('-'))
    }

    pub fn has_any(&self, effects: &[FaultEffect]) -> bool {
        self.effects.has_any(effects)
    }

    pub fn is_crash(&self) -> bool {
        self.has_any(&[FaultEffect::Kill, FaultEffect::PowerLoss]) && !self.is_of_service()
    }

    /// Whether it ends a broker's process.
    pub fn is_restart(&self) -> bool {
        self.is_crash() || self.has_any(&[FaultEffect::Shutdown]) && !self.is_of_service()
    }

    pub fn is_of_service(&self) -> bool {
        let mut targets = self.targets.as_array().into_iter().flatten();
        targets.any(Json::is_string) && !self.is_of_application()
    }

    /// Whether it hit a service on which the application depends, such as its database.
    pub fn is_of_applications_service(&self) -> bool {
        self.is_of_application() && self.details()["service"].is_string()
    }

    /// Whether it delayed, stopped or failed a broker's request to its object store.
    pub fn is_of_http(&self) -> bool {
        self.is(&["http"]) || aimed::is_at_http_point(self.details())
    }

    /// Whether it kept a follower from fetching from a leader. `None` stands for any broker.
    pub fn separates(&self, leader: Option<i64>, follower: Option<i64>) -> bool {
        let is = |wanted: Option<i64>, it: &Json| wanted.is_none_or(|id| *it == id);
        let joins = |a: &Json, b: &Json| is(leader, a) && is(follower, b);
        let mut links = self.details()["links"].as_array().into_iter().flatten();
        let mut spared = self.details()["spares"].as_array().into_iter().flatten();
        let is_cut = links.any(|it| joins(&it[0], &it[1]) || joins(&it[1], &it[0]));
        let is_hit = self
            .brokers()
            .iter()
            .any(|it| Some(*it) != leader && is(follower, &(*it).into()));
        is_cut && !self.is_only("controller") && !spared.any(|it| it == "replication")
            || is_hit && (self.is_restart() || self.has_any(&[FaultEffect::Pause]))
    }

    /// The API whose requests it hit, if it is a request fault.
    pub fn api(&self) -> Option<String> {
        let wire = &self.details()["wire"];
        let words = wire["request"].as_str().unwrap_or("produce").split('-');
        let api = String::from_iter(words.map(capitalised));
        wire["percent"].is_number().then(|| clip(&api, 40))
    }

    pub fn is_power_loss(&self) -> bool {
        self.has_any(&[FaultEffect::PowerLoss])
    }

    /// Whether it kept this broker's followers from fetching.
    pub fn cuts_replication_of(&self, broker: i64) -> bool {
        self.ends_of_links().any(|end| end == broker) && !self.is_only("controller")
    }

    pub(super) fn is_only(&self, listener: &str) -> bool {
        self.details()["only"] == Json::from(vec![listener])
    }

    /// Whether it can make a leader lose its leadership.
    pub fn can_depose(&self) -> bool {
        use FaultEffect::{Move, PartialPartition, Partition, Pause};
        let spares_controller = self.is_only("replication")
            || self.details()["spares"]
                .as_array()
                .is_some_and(|it| !it.is_empty());
        self.is_restart()
            || self.has_any(&[Pause, Move])
            || self.has_any(&[Partition, PartialPartition]) && !spares_controller
    }
}
