//! Where a run takes place: in a runtime of ours, or on somebody else's cluster.

use std::sync::Arc;

use anyhow::{Context as _, bail};
use nemesis::FaultKind;

use super::housekeeping::heal_others;
use crate::args::{Choice, RunArgs, RuntimeName, Target};
use harness_base::threads::block_on;
use harness_cluster::artifacts::{self, Artifacts, Executable, Wanted};
use harness_cluster::runtime::driver::Driver;
use harness_cluster::runtime::{self, RuntimeChoice, RuntimeKind};

/// Which cluster is under test.
pub enum Place {
    /// One of our own.
    Own(Own),
    /// Somebody else's, whose processes can be worked.
    Driven(Arc<dyn Driver>),
    /// Somebody else's, at these addresses.
    Theirs(String),
}

impl Place {
    /// The runtime's name.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Own(own) => own.kind.name(),
            Self::Driven(_) | Self::Theirs(_) => RuntimeKind::External.name(),
        }
    }

    /// What runs our own broker, where that is under test.
    pub(super) fn broker(&self) -> Option<&Artifacts> {
        match self {
            Self::Own(own) => {
                Some(&own.artifacts).filter(|own| own.choice != artifacts::Choice::Other)
            }
            Self::Driven(_) | Self::Theirs(_) => None,
        }
    }

    /// Whether every broker can be killed and started again.
    pub(super) fn restarts(&self) -> bool {
        match self {
            Self::Own(_) => true,
            Self::Driven(driver) => driver.offers(FaultKind::Kill) && driver.reaches_brokers(),
            Self::Theirs(_) => false,
        }
    }
}

/// What a cluster of our own is made of.
pub struct Own {
    /// Which runtime.
    pub kind: RuntimeKind,
    /// Why that one.
    pub why: String,
    /// What its nodes run.
    pub artifacts: Artifacts,
}

/// Chooses the runtime, finds what nodes run, and enters its namespaces where it has some: call it
/// while there is one thread.
pub(crate) fn own_runtime(args: &RunArgs) -> anyhow::Result<Own> {
    let choice = match args.runtime() {
        _ if args.target.target == Target::Kafka => RuntimeChoice::Only(RuntimeKind::Docker),
        RuntimeName::Docker => RuntimeChoice::Only(RuntimeKind::Docker),
        RuntimeName::Namespaces => RuntimeChoice::Only(RuntimeKind::Namespaces),
        RuntimeName::Local => RuntimeChoice::Only(RuntimeKind::Local),
        RuntimeName::Auto | RuntimeName::External | RuntimeName::Sim => RuntimeChoice::Auto,
    };
    // Small runtimes of their own, gone before namespaces are entered: that needs one thread.
    heal_others(&args.out)?;
    let selected = block_on(runtime::select_for(choice, &args.nemesis().0))??;
    if args.nemesis().1 != Choice::Named
        && selected.kind != RuntimeKind::Local
        && !runtime::namespaces::inside()
        && let Err(why) = runtime::disks::possible_on(args.platform())
    {
        to_stderr!("faults of disks are left out: {why}");
    }
    if args.keep && selected.kind != RuntimeKind::Docker {
        let (name, why) = (selected.kind.name(), selected.why);
        bail!("--keep needs Docker: {name} ends with the harness ({why})");
    }
    let missing = |kind: &&FaultKind| kind.fidelity(selected.kind.platform()).is_none();
    if let Some(kind) = args.nemesis().0.iter().find(missing) {
        let (name, why) = (selected.kind.name(), selected.why);
        bail!(
            "--nemesis {kind} is not possible in {name} ({why}); `harness list nemeses` says what \
             is, or give --runtime {name} and --nemesis all"
        );
    }
    let harness = Executable::this().context("the harness does not find its own program")?;
    let wanted = Wanted {
        named: args.broker_binary.as_deref(),
        seeded_bugs: args.seeded_bug.is_some(),
    };
    let artifacts = match args.target.target {
        Target::Broker => artifacts::find(&harness, wanted)?,
        Target::Kafka => Artifacts::of_agent_alone(&harness),
    };
    runtime::enter(&selected, &artifacts)?;
    Ok(Own {
        kind: selected.kind,
        why: selected.why,
        artifacts,
    })
}
