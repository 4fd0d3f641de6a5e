//! Chooses the faults of a stored run that its failure probably needs.

use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Chain, FaultKind, Timing, Trigger};

use crate::Plan;

/// What the stored run tells about its failure.
#[derive(Default)]
pub(crate) struct Story {
    /// The ids of the faults around the incident, the most suspect first.
    pub suspects: Vec<u32>,
    pub executed: Vec<ExecutedFault>,
    /// Whether the clients may put more load on the cluster than they did.
    pub may_add_load: bool,
}

impl Story {
    /// The suspects alone; the episode of the most suspect fault; and the episodes of all suspects
    /// with the one before them, which may have prepared the failure. Without a suspect it is no
    /// fault at all, since the clients' requests may suffice.
    pub(super) fn faults_to_try(&self, plan: &Plan) -> Vec<Vec<u32>> {
        let episodes = plan.episodes();
        let position_of = |id: &u32| episodes.iter().position(|episode| episode.contains(id));
        let mut positions = Vec::from_iter(self.suspects.iter().filter_map(position_of));
        let Some(&most_suspect) = positions.first() else {
            return vec![Vec::new()];
        };
        let earliest = positions.iter().copied().fold(most_suspect, usize::min);
        positions.extend(earliest.checked_sub(1));
        let with_context = positions.iter().flat_map(|at| &episodes[*at]);
        vec![
            self.suspects_with_their_needs(plan),
            episodes[most_suspect].clone(),
            with_context.copied().collect(),
        ]
    }

    fn suspects_with_their_needs(&self, plan: &Plan) -> Vec<u32> {
        let mut ids = self.suspects.clone();
        for chain in &plan.chains {
            ids.extend(self.twins_in(chain, plan));
            // An event is usually provoked by the previous fault, which may wait for an event too.
            for pair in chain.faults.windows(2).rev() {
                let [previous, next] = pair else { continue };
                if ids.contains(&next.fault) && is_provoked(next.when) {
                    ids.push(previous.fault);
                }
            }
        }
        ids
    }

    /// A fault of all brokers is a fault for each of them, and a story names only some of those.
    fn twins_in(&self, chain: &Chain, plan: &Plan) -> Vec<u32> {
        let sort_of = |timing: &Timing| Some((kind_of(plan, timing.fault)?, timing.until?));
        let is_suspect = |timing: &&Timing| self.suspects.contains(&timing.fault);
        let sorts = Vec::from_iter(chain.faults.iter().filter(is_suspect).filter_map(sort_of));
        let is_twin = |timing: &&Timing| sort_of(timing).is_some_and(|sort| sorts.contains(&sort));
        let twins = chain.faults.iter().filter(is_twin);
        twins.map(|timing| timing.fault).collect()
    }
}

fn kind_of(plan: &Plan, id: u32) -> Option<FaultKind> {
    let fault = plan.faults.iter().find(|fault| fault.id == id)?;
    Some(fault.action.kind())
}

/// Whether it takes a fault to bring this event about.
fn is_provoked(event: Trigger) -> bool {
    !matches!(
        event,
        Trigger::PreviousFault | Trigger::PreviousHealed | Trigger::Acknowledgement
    )
}
