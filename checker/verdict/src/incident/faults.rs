//! Chooses the faults that an incident's story mentions, and says what each did.
//!
//! They are the faults in effect at the time, or else the last one shortly before. A headline names
//! a fault only if it touched the incident's brokers, and stands out from the others.

use std::cmp::Reverse;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::timeline::{Change, Fault};
use checker_history::fault_effects::FaultEffect;

use super::Sources;
use super::groups::{Family, Group, interrupting};
use super::meanwhile::Meanwhile;
use super::scope::Scope;
use checker_history::Moment;

/// The most faults in one story.
const FAULTS_MAX: usize = 3;
/// A fault that was healed longer ago than this is not mentioned, unless the cluster never
/// recovered.
const AFTERMATH_NS: i64 = 10_000_000_000;
/// Retries and elections go on for this long after any fault.
const SETTLING_NS: i64 = 2_000_000_000;

/// The faults around an incident.
#[derive(Default)]
pub(super) struct Suspects<'a> {
    /// The most suspect first.
    pub all: Vec<&'a Fault>,
    /// Why a headline must not name the first.
    pub doubt: Option<Doubt>,
}

#[derive(Clone, Copy)]
pub(super) enum Doubt {
    /// So many restarts fit equally well.
    Restarts(usize),
    /// There was an election, which none of the faults explains.
    Election,
    /// Several other faults fit equally well.
    Tie,
}

/// How a fault bears on an incident, the weakest tie first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Bearing {
    /// It began after the new leader had taken over, or hit none of the incident's brokers.
    Remote,
    HitsParty,
    HitsSends,
    /// It restarted a broker, deposed a leader or a coordinator, or cut off the new leader in the
    /// incident's time.
    Upheaval,
    /// It deposed the old leader, or interrupted the application.
    Prime,
    PowerLossOfNewLeader,
}

pub(super) fn around<'a>(
    sources: &Sources<'a>,
    group: &Group,
    scope: &Scope,
    meanwhile: &Meanwhile,
) -> Suspects<'a> {
    let lead = group.lead();
    let faults = &sources.timeline.faults;
    // A broker that ignores a failed fsync leaves that fault without its measurable effect.
    let needs_effect = lead.kind != Kind::GoesOnAfterFailedSync;
    let of_application = lead.kind.is_of_application();
    let mut began: Vec<&Fault> = faults.iter().collect();
    began.retain(|fault| !fault.skipped && (fault.took_effect() || !needs_effect));
    began.retain(|fault| fault.began.seq <= scope.to.seq);
    began.retain(|fault| of_application || !fault.is_of_application());
    // A broker that is gone may be noticed only after faults of other brokers.
    let names_broker = lead.finding.broker.is_some();
    if scope.lingers && names_broker && began.iter().any(|fault| scope.is_hit_by(fault)) {
        began.retain(|fault| scope.is_hit_by(fault));
    }
    let (mut suspects, earlier): (Vec<_>, Vec<_>) =
        began.into_iter().partition(|fault| scope.overlaps(fault));
    if suspects.is_empty() {
        let last = earlier
            .into_iter()
            .max_by_key(|fault| fault.over().map(|over| over.seq));
        suspects.extend(
            last.filter(|fault| scope.lingers || scope.follows_within(AFTERMATH_NS, fault)),
        );
    }
    // Earlier faults of the old leader did not depose it.
    let deposing = suspects.iter().rfind(|fault| {
        scope
            .change
            .is_some_and(|change| can_have_caused(fault, change))
    });
    let prime = if of_application && !scope.lingers {
        interrupting(faults, (lead.from, lead.to))
    } else {
        deposing.map(|fault| fault.began.seq)
    };
    // A slow disk only widens the window for another fault.
    if suspects.iter().any(|fault| fault.kind != "slow-disk") {
        suspects.retain(|fault| fault.kind != "slow-disk");
    }
    let weight = |fault: &Fault| {
        let bearing = bearing(fault, group, scope, meanwhile, prime);
        (
            has_touched(fault, group, scope),
            bearing,
            findings_met(fault, group, scope),
        )
    };
    suspects.sort_by_cached_key(|fault| Reverse((weight(fault), fault.began.seq)));
    let doubt = suspects.first().and_then(|first| {
        let (_, bearing, _) = weight(first);
        let equals = suspects
            .iter()
            .take_while(|fault| weight(fault) == weight(first));
        let can_unseat = first.can_depose()
            || first.is_of_service()
            || first.has_any(&[FaultEffect::DiskFailure]);
        // An election that was seen only later may have followed the incident.
        let mut elections = meanwhile.elections.iter();
        let follows_election = elections.any(|change| change.new.first.seq <= scope.to.seq);
        match equals.clone().count() {
            _ if bearing < Bearing::Upheaval && !can_unseat && follows_election => {
                Some(Doubt::Election)
            }
            1 => None,
            count if equals.clone().all(|fault| fault.is_restart()) => Some(Doubt::Restarts(count)),
            _ if bearing == Bearing::Upheaval && follows_election => Some(Doubt::Election),
            _ => Some(Doubt::Tie),
        }
    });
    suspects.truncate(FAULTS_MAX);
    Suspects {
        all: suspects,
        doubt,
    }
}

/// The last fault of a supporting service.
pub(super) fn last_of_service<'a>(sources: &Sources<'a>, name: &str) -> Option<&'a Fault> {
    sources.timeline.faults.iter().rfind(|fault| {
        let mut targets = fault.targets.as_array().into_iter().flatten();
        fault.has_acted() && targets.any(|target| target == name)
    })
}

/// Whether a follower's fault can bear on this type of finding, and not only the leader's.
fn involves_followers(group: &Group) -> bool {
    let kind = group.lead().kind;
    let is_of_one_response = matches!(
        kind,
        Kind::SearchSkip | Kind::FetchSkip | Kind::AnswersMixedUp | Kind::MalformedResponse
    );
    !is_of_one_response && !matches!(kind, Kind::BrokerExit | Kind::BrokerUnavailable)
}

/// Whether a fault touched the parties of an incident at its time. A headline names no other.
pub(super) fn has_touched(fault: &Fault, group: &Group, scope: &Scope) -> bool {
    let kind = group.lead().kind;
    let mut hit = fault.brokers();
    hit.extend(fault.ends_of_links());
    let hits_party = hit.is_empty()
        || scope.brokers.is_empty()
        || involves_followers(group)
        || hit.iter().any(|broker| scope.brokers.contains(broker));
    // What a broker has forgotten, or has lost from its disk, stays lost.
    let has_lasting_effect = fault.is_restart() || fault.has_any(&[FaultEffect::Damage]);
    // A stall is a failure to recover from the last fault, however long ago that was.
    let is_unrecovered = kind.is(Tag::Liveness) || kind.is_of_application();
    let is_in_time = scope.overlaps(fault) || scope.follows_within(SETTLING_NS, fault);
    hits_party && (is_in_time || has_lasting_effect || is_unrecovered)
}

fn can_have_caused(fault: &Fault, change: Change) -> bool {
    let is_in_time = fault.began.seq <= change.new.first.seq;
    let hits_leader = fault.can_depose() && fault.brokers().contains(&change.old.broker);
    is_in_time && (hits_leader || fault.effects.is_only(FaultEffect::Election))
}

fn bearing(
    fault: &Fault,
    group: &Group,
    scope: &Scope,
    meanwhile: &Meanwhile,
    prime: Option<u32>,
) -> Bearing {
    let is_of_sends = group.family() == Family::Rewrite
        || matches!(group.lead().kind, Kind::SequenceRefused | Kind::Duplicate);
    let has_elected = |change: &Change| {
        let began = change.old.last.seq.min(change.new.first.seq);
        can_have_caused(fault, *change) && fault.acts_between(began, u32::MAX)
    };
    let has_restarted = meanwhile
        .restarts
        .iter()
        .any(|restart| restart.position == fault.position);
    let has_deposed_coordinator = |&(broker, seen): &(i64, Moment)| {
        let hits_it = fault.brokers().contains(&broker);
        fault.can_depose() && hits_it && fault.began.seq <= seen.seq && scope.overlaps(fault)
    };
    let mut coordinators = meanwhile.deposed_coordinators.iter();
    match scope.change {
        Some(change) if fault.began.seq > change.new.first.seq => Bearing::Remote,
        Some(change) if fault.is_power_loss() && fault.brokers().contains(&change.new.broker) => {
            Bearing::PowerLossOfNewLeader
        }
        _ if prime == Some(fault.began.seq) => Bearing::Prime,
        Some(change) if fault.cuts_replication_of(change.new.broker) => Bearing::Upheaval,
        _ if has_restarted || meanwhile.elections.iter().any(has_elected) => Bearing::Upheaval,
        _ if coordinators.any(has_deposed_coordinator) => Bearing::Upheaval,
        None if is_of_sends && fault.api().is_some_and(|api| api == "Produce") => {
            Bearing::HitsSends
        }
        _ if scope.is_hit_by(fault) => Bearing::HitsParty,
        _ => Bearing::Remote,
    }
}

/// How many of the incident's findings overlap a fault. With an election, that alone dates it.
fn findings_met(fault: &Fault, group: &Group, scope: &Scope) -> usize {
    let members = group.members.iter().filter(|_| scope.change.is_none());
    members
        .filter(|member| fault.acts_between(member.from.seq, member.to.seq))
        .count()
}
