//! The commands that start runs.

use harness_base::exit::Exit;
pub use harness_base::exit::exit_of;
use harness_cluster::artifacts;

use super::args::RunArgs;
pub use super::args::{schedule_of, schedule_spec};
use super::runtime;
pub use crate::runs::{
    PowerLossArgs, ReplayArgs, ReplayTargets, ReplayTimes, doctor, heal, power_loss, replay,
};

#[must_use]
pub fn main(args: &RunArgs) -> Exit {
    match args.checked() {
        Ok(options) => crate::runs::main(&options),
        Err(why) => {
            to_stderr!("error: {why}");
            Exit::Usage
        }
    }
}

/// The command that reproduces a run.
#[must_use]
pub fn replay_command(args: &RunArgs, seed: u64, folder: &str) -> String {
    crate::runs::replay_command(&args.options(), seed, folder)
}

#[doc(hidden)]
#[deprecated = "`harness_run::Config` names the cluster"]
pub enum Place {
    Own(Own),
    Driven(std::sync::Arc<dyn runtime::driver::Driver>),
    Theirs(String),
}

#[doc(hidden)]
#[deprecated = "use `harness_run::ManagedRuntime`"]
pub struct Own {
    pub kind: runtime::RuntimeKind,
    pub why: String,
    pub artifacts: artifacts::Artifacts,
}

/// Use [`harness_run::run`], which simulates and checks a seed.
#[doc(hidden)]
pub mod simulated {
    use checker::Verdict;
    use harness_base::exit::Exit;
    use nemesis::Schedule;

    use crate::compat::args::{RunArgs, schedule_of};
    pub use harness_options::Ambush;
    use harness_options::{RunOptions, RuntimeName, flags};

    pub mod power_loss {
        #[deprecated = "use `harness::run::power_loss`"]
        pub fn main(args: &crate::runs::PowerLossArgs) -> anyhow::Result<super::Exit> {
            crate::runs::power_loss::tabulate(args)
        }
    }

    #[derive(Clone, Debug, Default)]
    #[deprecated = "use `harness_run::Outcome`"]
    pub struct Simulated {
        pub history: Vec<u8>,
        pub broken: Vec<String>,
        pub panics: Vec<String>,
        pub breaches: Vec<harness_workload::clients::ProtocolViolation>,
        pub acknowledged: u64,
        pub elections: u64,
        pub executed: Vec<nemesis::executor::ExecutedFault>,
        pub simulated: std::time::Duration,
    }

    impl Simulated {
        pub fn counts(&self) -> bool {
            self.acknowledged >= 1000 && self.elections >= 1 && self.simulated.as_secs() >= 30
        }
    }

    fn in_simulation(args: &RunArgs) -> std::io::Result<RunOptions> {
        let mut options = args.checked().map_err(std::io::Error::other)?;
        options.derive(&flags::RUNTIME, RuntimeName::Sim);
        Ok(options)
    }

    #[deprecated = "use `harness::run::main`"]
    pub fn main(args: &RunArgs, first: u64) -> anyhow::Result<Exit> {
        let mut options = in_simulation(args)?;
        options.set(&flags::SEED, first);
        Ok(crate::runs::main(&options))
    }

    #[deprecated = "use `harness_run::run`"]
    pub fn simulate(args: &RunArgs, seed: u64, faults: Schedule) -> std::io::Result<Simulated> {
        let config = in_simulation(args)?.resolve(seed);
        let outcome = harness_run::run(&config, &faults.into(), std::sync::Arc::new(|_| {}));
        let harness_run::Outcome {
            history, summary, ..
        } = outcome.map_err(std::io::Error::other)?;
        Ok(Simulated {
            history: history.map(|it| it.lines).unwrap_or_default(),
            broken: [summary.testbed_failures, summary.exits].concat(),
            panics: summary.panics,
            breaches: summary.violations,
            acknowledged: summary.acknowledged,
            elections: summary.elections,
            executed: crate::compat::frozen(&summary.executed.unwrap_or_default()),
            simulated: summary.elapsed,
        })
    }

    #[deprecated = "use `harness_run::Outcome::verdict`"]
    pub fn judge(_: &RunArgs, simulated: &Simulated) -> anyhow::Result<Verdict> {
        let history = checker::history::read::read_from(&simulated.history[..], "history")?;
        Ok(checker::check(&history, &checker::Options::default())?)
    }

    #[deprecated = "use `harness_run::run`"]
    pub fn of_seed(args: &RunArgs, seed: u64) -> anyhow::Result<(Simulated, Verdict)> {
        let simulated = simulate(args, seed, schedule_of(args, seed)?)?;
        judge(args, &simulated).map(|verdict| (simulated, verdict))
    }
}
