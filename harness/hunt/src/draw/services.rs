//! Draws faults of supporting services. For a broker on an object store, the store is the disk.

use nemesis_core::{Action, FaultKind, Layout, NodeId, Target};
use rand::Rng as _;

use super::chains::Chains;
use crate::{Plan, Service};

const LEAD_IN_MS: u64 = 1_500;
const FAULTS: u32 = 4;
/// Some shapes of a partition have no target.
const REDRAWS: u32 = 30;
/// Each sort gets an equal share, however many kinds it has.
const SORTS: [fn(FaultKind) -> bool; 5] = [
    FaultKind::is_of_http,
    |it| {
        matches!(
            it,
            FaultKind::HttpError | FaultKind::HttpDropResponse | FaultKind::Reset
        )
    },
    FaultKind::is_of_links,
    FaultKind::is_of_one_process,
    FaultKind::is_of_disks,
];

pub(super) fn can_be_hit(services: &[Service], kinds: &[FaultKind]) -> bool {
    let mut survived = services.iter().flat_map(|it| &it.survives);
    survived.any(|kind| kinds.contains(kind) && SORTS.iter().any(|is_of_sort| is_of_sort(*kind)))
}

/// Adds faults that follow each other. None is chained, so the effect of each is measured.
pub(super) fn draw(
    plan: &mut Plan,
    chains: &mut Chains<'_>,
    services: &[Service],
    kinds: &[FaultKind],
) {
    let mut at_ms = LEAD_IN_MS;
    for _ in 0..FAULTS {
        let Some(action) = (0..REDRAWS).find_map(|_| action(chains, services, kinds)) else {
            return;
        };
        let for_ms = chains.rng.0.random_range(3_000..=8_000);
        let can_kill_meanwhile = action.kind().holds() && kinds.contains(&FaultKind::Kill);
        plan.push(at_ms, for_ms, action);
        let kills_broker = can_kill_meanwhile && chains.rng.percent(20);
        if kills_broker {
            // The next process finds what the last one has left unfinished in the store.
            let node = NodeId(chains.rng.0.random_range(1..=chains.facts.brokers));
            let target = Target::Node { node };
            plan.push(at_ms + for_ms / 2, for_ms / 8, Action::Kill { target });
        }
        at_ms += for_ms + chains.rng.0.random_range(1_500..=4_000);
    }
}

fn action(chains: &mut Chains<'_>, services: &[Service], kinds: &[FaultKind]) -> Option<Action> {
    let service = chains.rng.some(services, 1..=1).pop()?;
    let is_of_sort = chains.rng.pick(&SORTS);
    let mut layout = Layout::new(chains.facts.brokers);
    layout.services.push(service.name.clone());
    let mut kinds = kinds.to_vec();
    kinds.retain(|it| is_of_sort(*it) && service.survives.contains(it));
    let kind = chains.rng.some(&kinds, 1..=1).pop()?;
    let mut action = chains.action(kind);
    // Without a target, an HTTP fault finds the services that speak HTTP.
    if !kind.is_of_http() {
        *action.target_mut()? = service.target();
    }
    layout.check(&action, 1).is_ok().then_some(action)
}
