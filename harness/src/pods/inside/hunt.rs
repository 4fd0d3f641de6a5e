//! Makes the hunt of a pod a worker of its Job's hunt.

use std::collections::BTreeSet;
use std::path::Path;

use harness_base::interrupt;
use harness_hunt::Refusal;
use harness_hunt::hunt::Setup;
use harness_hunt::hunt::divided::{Launcher, Report, Worker};
use harness_hunt::investigation::Failure;
use harness_options::flags;
use harness_run::results::ci::Shard;

use super::state;
use crate::hunt::{OnRunArgs, smallest_failure};
use crate::in_pod::is_in_pod;
use crate::pods::infrastructure;
use crate::pods::protocol::{ASSIGNMENT, Assignment, LEDGER, Message, RESULTS};

/// Does nothing outside the pods of `harness hunt --pods`.
pub fn join_job(setup: &mut Setup) -> Result<(), Refusal> {
    match is_in_pod() {
        true => join(setup).map_err(infrastructure),
        false => Ok(()),
    }
}

fn join(setup: &mut Setup) -> anyhow::Result<()> {
    let assignment: Assignment = state::setting(ASSIGNMENT)?;
    let Some(hunt) = &assignment.hunt else {
        return Ok(());
    };
    let shard = Shard::try_from((state::index()? + 1, hunt.pods)).map_err(anyhow::Error::msg)?;
    setup.choices.ledger = state::setting(LEDGER)?;
    setup.choices.ledger.divide(shard);
    // The cores of a node are not the pod's to fill.
    let args = &mut setup.subject.args;
    let jobs = args.get(&flags::JOBS).unwrap_or(1);
    args.derive(&flags::JOBS, Some(jobs));
    setup.choices.may_unshare &= jobs > 1;
    setup.limits.time = assignment.time_left();
    setup.worker = Some(Worker::new(Box::new(ThroughFiles {
        assignment,
        opened: BTreeSet::new(),
    })));
    Ok(())
}

struct ThroughFiles {
    assignment: Assignment,
    opened: BTreeSet<String>,
}

impl Launcher for ThroughFiles {
    fn send(&mut self, report: Report) -> anyhow::Result<()> {
        Ok(state::append(&Message::Hunt(report))?)
    }

    fn wait_for_orders(&self) {
        state::wait_until(|| {
            state::is_all_acknowledged()
                || state::is_launcher_gone(&self.assignment)
                || interrupt::is_interrupted()
        });
    }

    fn folder_to_shrink(&self) -> Option<String> {
        let mut uploads = state::uploads().into_iter();
        uploads.find(|name| !self.opened.contains(name))
    }

    fn open_failure(&mut self, folder: &str) -> Result<Failure, String> {
        self.opened.insert(folder.to_owned());
        let run = Path::new(RESULTS).join(folder);
        let mut args = OnRunArgs::of(&run, self.assignment.time_left());
        args.anomaly = state::anomaly_to_shrink(folder);
        smallest_failure(&args).map_err(|(_, why)| why)
    }
}
