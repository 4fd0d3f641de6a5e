//! Draws chains that follow one broker through faults of different kinds, so that each meets what
//! the earlier ones have left. The leadership moves in between and at the end, so that the broker
//! serves what it then has.

use nemesis_core::Trigger::{IsrExpanded, PreviousFault, PreviousHealed};
use nemesis_core::{Action, FaultKind, Replica, Target, Trigger};
use rand::seq::SliceRandom as _;

use super::{Chains, fits_any_chain};
use crate::Step;

/// What happens to the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Harm {
    Restart,
    Crash,
    Pause,
    CutReplication,
    CutController,
    /// Any other kind that can be aimed at it.
    Other,
}

const HARMS: [Harm; 6] = [
    Harm::Restart,
    Harm::Crash,
    Harm::Pause,
    Harm::CutReplication,
    Harm::CutController,
    Harm::Other,
];

/// When the next step of a chain starts.
#[derive(Clone, Copy)]
struct Start {
    when: Trigger,
    wait_ms: u64,
}

impl Chains<'_> {
    pub(super) fn history_of_one_broker(&mut self) -> Vec<Step> {
        let first_role = self.first_role();
        // The broker loses that role, and faults at whoever has it next can give it back.
        let leader = match first_role {
            Target::Leader { .. } | Target::Replica { .. } => self.leader(),
            _ => first_role.clone(),
        };
        let mut harms = self.rng.some(&HARMS, 3..=4);
        harms.shuffle(&mut self.rng.0);

        let mut steps = Vec::new();
        let mut target = first_role;
        let mut start = Start {
            when: PreviousFault,
            wait_ms: 0,
        };
        for harm in harms {
            let Some(action) = self.harm(harm, &target) else {
                continue;
            };
            // A blackout, for example, chooses its own brokers.
            if action.target().is_some() {
                let which = Replica::Same;
                target = Target::Replica { which };
            }
            start = self.add_harm(&mut steps, action, start);
            if self.rng.percent(35) {
                start = self.add_change_of_leader(&mut steps, &leader, start);
            }
        }
        if !steps.is_empty() {
            self.add_change_of_leader(&mut steps, &leader, start);
        }
        steps
    }

    fn first_role(&mut self) -> Target {
        let has_followers = u32::from(self.facts.replicas > 1);
        let roles = [
            (4, self.leader()),
            (4 * has_followers, self.follower()),
            (1, Target::Controller),
            (
                8 * u32::from(self.facts.has_group),
                Target::GroupCoordinator,
            ),
            (
                8 * u32::from(self.facts.transactions),
                Target::TransactionCoordinator,
            ),
        ];
        self.rng.weighted(&roles)
    }

    fn harm(&mut self, harm: Harm, target: &Target) -> Option<Action> {
        match harm {
            Harm::Restart => self.stop(target),
            Harm::Crash => self.crash(target),
            Harm::Pause => self.aimed(FaultKind::Pause, target),
            Harm::CutReplication => self.cut_replication(target),
            Harm::CutController => self.cut_controller(target),
            Harm::Other => {
                let mut kinds = self.offered.clone();
                kinds.retain(|kind| fits_any_chain(*kind) && self.action(*kind).target().is_some());
                let kind = self.rng.some(&kinds, 1..=1).pop()?;
                // A request fault may have been drawn for all brokers.
                self.aimed(kind, target)
                    .filter(|action| action.target().is_some())
            }
        }
    }

    /// Returns when the next step starts.
    fn add_harm(&mut self, steps: &mut Vec<Step>, action: Action, start: Start) -> Start {
        let stops_broker = action.kind().stops_brokers();
        let is_noticed = self.rng.percent(50);
        let for_ms = match is_noticed {
            true => self.speed.failover_ms + self.short_delay_ms(),
            false => self.short_delay_ms(),
        };
        steps.push(Step::new(action, for_ms).when(start.when, start.wait_ms));

        let rejoins = is_noticed && stops_broker && self.facts.replicas > 1;
        let when = self.rng.weighted(&[
            (2, PreviousHealed),
            (3 * u32::from(rejoins), IsrExpanded),
            // A broker that is down cannot be taken down.
            (u32::from(!stops_broker), PreviousFault),
        ]);
        let wait_ms = self.short_delay_ms();
        Start { when, wait_ms }
    }

    /// Returns when the next step starts.
    fn add_change_of_leader(
        &mut self,
        steps: &mut Vec<Step>,
        leader: &Target,
        start: Start,
    ) -> Start {
        // An election trusts the ISR, which may still list a broker that has lost writes.
        let may_elect = !steps.iter().any(|step| step.action.kind().loses_unsynced());
        let elections = self.burst_of_elections().filter(|_| may_elect);
        let change = elections.or_else(|| {
            let for_ms = self.speed.failover_ms + self.short_delay_ms();
            Some(Step::new(self.depose(leader)?, for_ms))
        });
        let Some(change) = change else {
            return start;
        };
        steps.push(change.when(start.when, start.wait_ms));
        Start {
            when: PreviousHealed,
            wait_ms: self.short_delay_ms(),
        }
    }
}
