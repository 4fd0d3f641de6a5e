//! Derives the fault schedule from a run's flags and seed.

use nemesis_core::schedule::SpecError;
use nemesis_core::{Chain, Schedule, ScheduleSpec};

use super::{Choice, NemesisList, RunOptions, ambush, flags};

/// The input to schedule generation. It is independent of the broker under test.
pub fn schedule_spec(args: &RunOptions) -> ScheduleSpec {
    let partitions = u32::try_from(args.partitions()).unwrap_or(1);
    let main_ms = u64::try_from(args.get(&flags::TIME).as_millis()).unwrap_or(u64::MAX);
    let NemesisList(kinds, choice) = args.nemesis();
    let mut spec = ScheduleSpec::new(kinds, args.get(&flags::BROKERS), partitions, main_ms);
    spec.clients = args.get(&flags::CUT_CLIENTS);
    spec.overlap = args.get(&flags::OVERLAP);
    spec.downgrade = args.get(&flags::DOWNGRADE);
    spec.random = choice == Choice::Random;
    spec.coordinators = [args.coordinators(), args.layout().service_targets()].concat();
    spec
}

/// Returns the faults that the run was given, or else generates them from `seed`.
pub fn schedule_of(args: &RunOptions, seed: u64) -> Result<Schedule, SpecError> {
    let mut schedule = without_ambush(args, seed)?;
    if args.chains.is_empty() {
        ambush::add(args, seed, &mut schedule.faults);
    }
    Ok(schedule)
}

/// The chains of [`schedule_of`].
pub fn chains_of(args: &RunOptions, seed: u64) -> Vec<Chain> {
    let given = args.chains.clone();
    if !given.is_empty() || args.get(&flags::AMBUSH).is_none() {
        return given;
    }
    let schedule = without_ambush(args, seed);
    schedule.map_or(given, |mut it| ambush::add(args, seed, &mut it.faults))
}

fn without_ambush(args: &RunOptions, seed: u64) -> Result<Schedule, SpecError> {
    let spec = schedule_spec(args);
    match &args.faults {
        None => {
            let mut schedule = Schedule::generate(seed, &spec)?;
            schedule.aim_at(&args.requests());
            args.layout().aim_at_disks(&mut schedule.faults);
            args.spare_services(&mut schedule.faults);
            args.aim_at_application(&mut schedule.faults);
            Ok(schedule)
        }
        Some(faults) => {
            let mut kinds = faults.iter().map(|fault| fault.action.kind());
            match kinds.find(|kind| spec.nodes < 2 && args.layout().rules_out(*kind).is_some()) {
                Some(kind) => Err(SpecError::TooFewNodes { kind }),
                None => Ok(Schedule::new(seed, spec, faults.clone())),
            }
        }
    }
}
