//! Waits until a cluster serves clients, and gives up early on one that never will.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use harness_base::history::Proof;
use harness_base::interrupt::{self, Interrupted};
use harness_base::limits::Wait;
use harness_cluster::runtime::RuntimeKind;
use harness_kafka::kafka::{ClusterView, RequestError};
use harness_kafka::secure::admission;
use nemesis_core::{Cluster, NodeState};
use tokio::time::Instant;

use super::{NotReady, Testbed, WITHIN};

/// A starting broker has loaded its users within this time.
const ADMITS_WITHIN: Duration = Duration::from_secs(10);
/// A cluster that reports no controller for this long is assumed to expose none.
const CONTROLLER_WITHIN: Duration = Duration::from_secs(10);
/// From then on, a silent broker is examined.
const EXAMINED_AFTER: Duration = Duration::from_secs(3);
/// Brokers that all serve clients learn of each other within this time, or within this fraction of
/// the time that their start may take.
const ACQUAINTED_WITHIN: Duration = Duration::from_secs(10);
const ACQUAINTED_SHARE: u32 = 12;

type Views = BTreeMap<i32, ClusterView>;
/// The brokers that each broker lists.
type Lists = BTreeMap<i32, BTreeSet<i32>>;

/// Whether each broker lists only virtual brokers, or a zone that it belongs to and whose members
/// agree. A broker of Apache Kafka that is fenced, or has stale metadata, does neither.
fn seem_partial_by_design(lists: &Lists) -> bool {
    lists.iter().all(|(id, list)| {
        let is_virtual = !list.is_empty() && list.iter().all(|other| !lists.contains_key(other));
        let is_zone = list.contains(id) && list.iter().all(|other| lists.get(other) == Some(list));
        is_virtual || is_zone
    })
}

impl Testbed {
    /// Waits until every broker responds, and knows all other brokers and a controller. On a
    /// timeout, the error describes the last state seen.
    pub async fn ready(&self, wait: Wait<'_>) -> Result<(), NotReady> {
        self.until_ready(wait, Duration::MAX).await
    }

    /// The same within the start limit, for a real cluster whose brokers were just started.
    pub async fn restarted(&self) -> Result<(), NotReady> {
        let is_aborted = || interrupt::so_far() == Some(Interrupted::Twice);
        self.ready(self.limits().start().wait(&is_aborted)).await
    }

    /// The same before a run's first fault. If the brokers seem healthy, and still do not
    /// list each other, that is probably their design.
    pub(super) async fn formed(&self, wait: Wait<'_>) -> Result<(), NotReady> {
        let patience = ACQUAINTED_WITHIN.max(wait.limit().time() / ACQUAINTED_SHARE);
        self.until_ready(wait, patience).await
    }

    /// `patience` limits the time for which only the lists of brokers are wrong, and do not change.
    async fn until_ready(&self, wait: Wait<'_>, patience: Duration) -> Result<(), NotReady> {
        let all: BTreeSet<i32> = self.brokers.ids().into_iter().collect();
        let is_foreign = self.claim.is_some() || self.runtime.is_some() && self.admin.is_empty();
        let began = Instant::now();
        let mut last_lists = Lists::new();
        let mut settled_at = began;
        loop {
            let views = self.brokers.views(None, WITHIN).await;
            let known = |view: &ClusterView| BTreeSet::from_iter(view.brokers.iter().map(|b| b.id));
            let is_whole =
                |view| known(view) == all || self.may_hide_brokers() && !known(view).is_empty();
            let optional = is_foreign && began.elapsed() >= CONTROLLER_WITHIN;
            let lacking = views
                .iter()
                .find(|(_, view)| !is_whole(view) || (view.controller.is_none() && !optional));
            let silent = self.silent(&views);
            let silent = self.brokers.addresses().find(|(id, _)| silent.contains(id));
            let lists = Lists::from_iter(views.iter().map(|(id, view)| (*id, known(view))));
            let is_forming = silent.is_some()
                || lists != last_lists
                || !seem_partial_by_design(&lists)
                || views.values().any(|view| view.controller.is_none());
            if is_forming {
                settled_at = Instant::now();
            }
            last_lists = lists;
            let has_settled = settled_at.elapsed() > patience;
            let waited = if has_settled {
                patience
            } else {
                wait.limit().time()
            };
            let seconds = waited.as_secs();
            let mut what = match (silent, lacking) {
                (None, None) => {
                    // A broker need not respond while it starts.
                    self.limits().take_unanswered_request();
                    return Ok(());
                }
                (Some((id, at)), _) => {
                    format!("broker {id} did not respond at {at}")
                }
                (None, Some((id, view))) if is_whole(view) => {
                    format!("broker {id} reported no controller")
                }
                (None, Some((id, view))) => format!(
                    "broker {id} listed only brokers {:?} of {all:?} for {seconds} s (only a \
                     cluster that is declared --leaderless may do so; a target file says \
                     `leaderless = true`, or raises `start-timeout-seconds` for a slow cluster)",
                    known(view)
                ),
            };
            let mut is_permanent = has_settled;
            let is_over = has_settled || wait.is_over();
            self.check_admission(&wait).await?;
            let silent = silent
                .map(|it| it.0)
                .filter(|_| is_over || began.elapsed() >= EXAMINED_AFTER);
            if silent.is_some()
                && let Some((id, what)) = self.exited().await
            {
                return Err(NotReady::Late {
                    silent: Some(id),
                    proof: Proof::Permanent(what),
                });
            }
            if let Some(id) = silent.filter(|_| is_foreign) {
                match self.direct.view(id, None, WITHIN).await {
                    Err(
                        error @ (RequestError::Malformed { .. } | RequestError::Protocol { .. }),
                    ) => (what, is_permanent) = (error.to_string(), true),
                    Ok(_) | Err(RequestError::Unreachable { .. }) => {}
                    Err(error) => what += &format!(" ({error})"),
                }
            }
            let silent = silent.and_then(|id| u32::try_from(id).ok());
            if is_permanent {
                let proof = Proof::Permanent(what);
                return Err(NotReady::Late { silent, proof });
            }
            if is_over && let Err(unmet) = wait.check(what) {
                let proof = unmet.expired().ok_or(NotReady::Interrupted)?.into();
                return Err(NotReady::Late { silent, proof });
            }
            tokio::time::sleep(self.pause()).await;
        }
    }

    /// The brokers that have no view, unless all of them can be standbys.
    pub(crate) fn silent(&self, views: &Views) -> Vec<i32> {
        let silent = Vec::from_iter(
            self.brokers
                .ids()
                .into_iter()
                .filter(|it| !views.contains_key(it)),
        );
        if silent.len() > self.standbys() {
            silent
        } else {
            Vec::new()
        }
    }

    fn standbys(&self) -> usize {
        self.runtime.as_ref().map_or(0, |it| it.standbys())
    }

    /// The least number of brokers that serve clients.
    pub(crate) fn active_brokers(&self) -> usize {
        self.brokers.ids().len() - self.standbys()
    }

    /// Whether Metadata need not list each broker at its own address.
    pub(super) fn may_hide_brokers(&self) -> bool {
        self.is_leaderless
            || self.standbys() > 0
            || self
                .runtime
                .iter()
                .any(|it| !it.proxies_in_front().is_empty())
    }

    /// The address of a broker that responds, or of the proxy in front.
    pub(crate) async fn any_address(&self) -> String {
        let front = self
            .runtime
            .iter()
            .flat_map(|it| it.proxies_in_front())
            .next();
        let active = match self.standbys() {
            0 => None,
            _ => self.direct.views(None, WITHIN).await.into_keys().next(),
        };
        let broker = self
            .brokers
            .addresses()
            .find(|(id, _)| active.is_none_or(|it| it == *id));
        front.map_or_else(
            || broker.unwrap_or_default().1.to_owned(),
            |it| it.to_string(),
        )
    }

    /// A broker that has exited by itself. Nobody but the harness would start it again.
    pub(crate) async fn exited(&self) -> Option<(u32, String)> {
        let cluster: &dyn Cluster = match self.runtime.as_deref() {
            Some(runtime) if runtime.kind() == RuntimeKind::External => return None,
            Some(runtime) => runtime,
            None => self.simulated.as_deref()?,
        };
        for node in cluster.nodes() {
            if let Ok(NodeState::Stopped { code: Some(code) }) = cluster.state(node).await
                && !cluster.is_being_restarted(node).await
            {
                return Some((node.0, format!("{node:#} exited with code {code}")));
            }
        }
        None
    }

    /// Fails if a broker rejects the clients, so that the caller stops waiting. Without a login,
    /// that looks like a slow start, so a broker that the harness starts gets the whole limit.
    pub(super) async fn check_admission(&self, wait: &Wait<'_>) -> Result<(), RequestError> {
        let connector = self.client_access.access.connector.as_deref();
        let may_be_starting = connector.is_none() && self.runtime.is_some();
        let admits_within = match may_be_starting {
            true => wait.limit().time(),
            false => ADMITS_WITHIN,
        };
        if wait.elapsed() >= admits_within {
            let addresses: Vec<&str> = self.direct.addresses().map(|(_, at)| at).collect();
            admission::check(&addresses, connector).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_by_design(lists: [&[i32]; 3]) -> bool {
        let sets = lists.map(|list| BTreeSet::from_iter(list.iter().copied()));
        seem_partial_by_design(&(1..).zip(sets).collect())
    }

    #[test]
    fn a_fenced_broker_is_not_taken_for_a_zone() {
        assert!(is_by_design([&[1, 2], &[1, 2], &[3]]));
        assert!(is_by_design([&[101], &[101], &[102]]));
        assert!(!is_by_design([&[1, 2], &[1, 2], &[1, 2]]));
        assert!(!is_by_design([&[1, 2], &[1, 2], &[1, 2, 3]]));
        assert!(!is_by_design([&[1, 2], &[1, 2], &[]]));
    }
}
