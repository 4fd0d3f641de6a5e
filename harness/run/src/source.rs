//! Where the cluster under test comes from: a runtime in which the harness starts it, or an
//! external cluster, with or without a driver that controls its brokers.

use std::path::Path;

use anyhow::{Context as _, anyhow, bail};
use harness_base::threads::block_on;
use harness_cluster::artifacts::{self, Artifacts, Executable, Wanted};
use harness_cluster::runtime::{self, RuntimeChoice, RuntimeKind, Selected, namespaces};
use harness_cluster::target::Target;
use harness_cluster::target_file::{TargetCluster, TargetFile};
use nemesis_core::FaultKind;

use crate::config::Config;
use crate::driver::OpenDriver;
use crate::flags;
use crate::leftovers::{journal_dir, report_leftovers_in};

pub(crate) enum ClusterSource {
    Managed(Box<ManagedRuntime>),
    Driver(OpenDriver),
    Bootstrap(String),
}

/// Removes what killed runs left behind.
pub fn heal_killed_runs(out: &Path) -> anyhow::Result<()> {
    report_leftovers_in(out);
    for line in block_on(runtime::heal(&journal_dir(out), false))??.removed {
        notice!("removed what a killed run left behind: {line}");
    }
    Ok(())
}

impl ClusterSource {
    /// See [`ManagedRuntime::select`].
    pub fn of(config: &Config, faults: &[FaultKind]) -> anyhow::Result<Self> {
        let driver = match &config.open_driver {
            Some(driver) => Some(driver.clone()),
            None => config.open_driver(true).map_err(|(_, why)| anyhow!(why))?,
        };
        Ok(match (driver, &config.get(&flags::BOOTSTRAP)) {
            (Some(driver), _) => {
                heal_killed_runs(&config.get(&flags::OUT))?;
                Self::Driver(driver)
            }
            (None, Some(bootstrap)) => Self::Bootstrap(bootstrap.clone()),
            (None, None) => Self::Managed(Box::new(ManagedRuntime::select(config, faults)?)),
        })
    }

    pub fn runtime_name(&self) -> &'static str {
        match self {
            Self::Managed(managed) => managed.kind.name(),
            _ => RuntimeKind::External.name(),
        }
    }

    /// The program of the reference broker, if that is under test.
    pub fn broker(&self) -> Option<&Artifacts> {
        let Self::Managed(managed) = self else {
            return None;
        };
        Some(&managed.artifacts).filter(|it| it.choice != artifacts::Choice::Other)
    }

    pub fn target_file(&self) -> Option<&TargetFile> {
        let Self::Managed(managed) = self else {
            return None;
        };
        Some(&managed.target.as_ref()?.file)
    }

    /// Whether every broker can be killed and started again.
    pub fn can_restart(&self) -> bool {
        match self {
            Self::Managed(_) => self.target_file().is_none_or(TargetFile::keeps_data),
            Self::Driver(open) => open.can_restart(),
            Self::Bootstrap(_) => false,
        }
    }
}

/// Prefers plain processes to namespaces, in which an application cannot reach its database.
fn with_localhost(
    selected: Selected,
    choice: RuntimeChoice,
    faults: &[FaultKind],
) -> anyhow::Result<Selected> {
    if selected.kind != RuntimeKind::Namespaces || namespaces::inside() {
        return Ok(selected);
    }
    let local = RuntimeKind::Local;
    let lacking = faults
        .iter()
        .find(|fault| fault.fidelity(local.platform()).is_none());
    match (choice, lacking) {
        (RuntimeChoice::Auto, None) => {
            let mut selected = block_on(runtime::select_for(RuntimeChoice::Only(local), faults))??;
            selected.why = "the application can then reach services on localhost".to_owned();
            Ok(selected)
        }
        (RuntimeChoice::Auto, Some(fault)) => bail!(refusal!(
            ApplicationCutOff,
            "without Docker, the fault `{fault}` needs a network namespace, in which the \
             application reaches no database on localhost; pass --runtime namespaces if it needs \
             none, or else leave out that fault"
        )),
        (RuntimeChoice::Only(_), _) => {
            note!(
                Advice,
                "the application runs in the cluster's network namespace, and reaches no database \
                 on localhost; if it needs one, use --runtime docker or local"
            );
            Ok(selected)
        }
    }
}

/// A runtime in which the harness can start a cluster on this machine.
pub struct ManagedRuntime {
    /// Which runtime.
    pub kind: RuntimeKind,
    /// Why it was chosen.
    pub why: String,
    /// The programs that its nodes run.
    pub artifacts: Artifacts,
    /// The target file that describes its nodes, if one does.
    pub(crate) target: Option<TargetCluster>,
}

impl ManagedRuntime {
    /// Chooses a runtime that offers `faults`, and enters its namespaces if it has any. That
    /// executes this program again, so call it while there is only one thread.
    pub fn select(config: &Config, faults: &[FaultKind]) -> anyhow::Result<Self> {
        let mut target = config.target()?;
        if let Some(target) = &mut target {
            // A hunt starts one cluster for all the kinds that it may draw.
            target.adds_broker |= faults.contains(&FaultKind::AddBroker);
        }
        let choice = match (&target, config.get(&flags::RUNTIME).kind()) {
            (Some(target), _) => {
                let image = config.text(&flags::IMAGE);
                RuntimeChoice::Only(RuntimeKind::of_target(
                    &target.file,
                    config.get(&flags::RUNTIME),
                    image,
                ))
            }
            (_, None | Some(RuntimeKind::External)) => RuntimeChoice::Auto,
            (_, Some(kind)) => RuntimeChoice::Only(kind),
        };
        heal_killed_runs(&config.get(&flags::OUT))?;
        let mut selected = block_on(runtime::select_for(choice, faults))??;
        if config.workload.stays_up() && selected.kind == RuntimeKind::Namespaces {
            if choice != RuntimeChoice::Auto {
                bail!(
                    "no other program can reach a cluster in namespaces; name a command after --, \
                     or use --runtime docker or local"
                );
            }
            let local = RuntimeChoice::Only(RuntimeKind::Local);
            selected = block_on(runtime::select_for(local, faults))??;
        }
        let is_command = config.workload.application.container.is_none();
        if config.workload.command().is_some() && is_command {
            selected = with_localhost(selected, choice, faults)?;
        }
        let (kind, name, why) = (selected.kind, selected.kind.name(), &selected.why);
        let missing = |fault: &&FaultKind| fault.fidelity(kind.platform()).is_none();
        if let Some(fault) = faults.iter().find(missing) {
            bail!(
                "--nemesis {fault} is not possible in {name} ({why}); see `harness list nemeses`, \
                 or use --runtime {name} with --nemesis all"
            );
        }
        let harness = Executable::this().context("cannot find the harness's own executable")?;
        let named = config.get(&flags::BROKER_BINARY);
        let wanted = Wanted {
            named: named.as_deref(),
            seeded_bugs: !config.get(&flags::SEEDED_BUG).is_empty(),
        };
        let artifacts = match config.broker() {
            Target::Broker => artifacts::find(&harness, wanted)?,
            Target::Kafka => Artifacts::of_agent_alone(&harness),
        };
        runtime::enter(&selected, &artifacts)?;
        let why = selected.why;
        Ok(Self {
            kind,
            why,
            artifacts,
            target,
        })
    }
}
