//! Which settings of files and the environment a command other than `run` takes, and why it does
//! not take the others. Those settings are flags of `run`, and one file serves every command, so
//! a command warns of them and never refuses them.

use harness_base::flag::{AnyFlag, InHunts};
use harness_run::ComparisonMethod;

use super::command::Command;
use harness_options::flags;
use harness_options::settings::Setting;

/// What a command does with a stored setting.
#[derive(Debug, PartialEq, Eq)]
pub enum Use {
    Applied,
    /// It is not applied, for this reason.
    Warned(String),
    /// The command starts no run, and has no flag of that name.
    Unrelated,
}

/// A command, as far as it decides about stored settings.
pub struct Taker<'a> {
    pub command: &'a Command,
    /// Its definition, which has its name and its flags.
    pub clap: &'a clap::Command,
    /// Whether its flags or the stored settings name an external cluster.
    pub is_external: bool,
}

impl Taker<'_> {
    pub fn use_of(&self, flag: &dyn AnyFlag, setting: &Setting) -> Use {
        let name = self.clap.get_name();
        let mut own_flags = self.clap.get_arguments();
        let is_declared = own_flags.any(|arg| arg.get_long() == Some(flag.name));
        // A hunt declares these only to say why it refuses them.
        let is_refused =
            matches!(self.command, Command::Hunt { .. }) && flag.in_hunts == InHunts::Nowhere;
        if !is_declared || is_refused {
            return match self.why_without_run_flags() {
                Some(why) => Use::Warned(why.to_owned()),
                None => Use::Unrelated,
            };
        }
        if flags::is_allowance(flag.name) {
            return Use::Warned("only the command line can give it".to_owned());
        }
        let is_one_of = |names: &[&str]| names.contains(&flag.name);
        let of_pods = [
            flags::HARNESS_IMAGE.name,
            flags::POD_PATCH.name,
            flags::SCHEDULING_TIMEOUT.name,
        ];
        let is_applied = match self.command {
            _ if flag.name == flags::DRY_RUN.name => true,
            // These select no cluster, and `doctor` must try the pods that runs will use.
            _ if is_one_of(&of_pods) => true,
            _ if stops_brokers(flag, setting) => false,
            Command::Hunt { .. } => self.is_for_hunts(flag, setting),
            Command::Conform(_) | Command::Test(_) => flag.in_hunts == InHunts::Anywhere,
            Command::Heal { .. } => is_one_of(&[flags::OUT.name, flags::JSON.name]),
            Command::Collect(_) => {
                is_one_of(&[flags::OUT.name, flags::JSON.name, flags::KUBERNETES.name])
            }
            Command::Replay { .. } => {
                flags::is_sparing(flag) || is_one_of(&[flags::OUT.name, flags::JSON.name])
            }
            Command::Shrink(_) | Command::Cause(_) => flags::is_sparing(flag),
            _ => false,
        };
        if is_applied {
            return Use::Applied;
        }
        Use::Warned(match self.command {
            Command::Bench(_) => {
                format!(
                    "in that place, the setting is meant for single runs; set it under [{name}]"
                )
            }
            _ => format!(
                "in that place, the setting is meant for single runs; `harness {name}` takes --{} \
                 on its command line",
                flag.name
            ),
        })
    }

    fn is_for_hunts(&self, flag: &dyn AnyFlag, setting: &Setting) -> bool {
        match flag.in_hunts {
            InHunts::Anywhere => true,
            InHunts::AnywhereIfExternal => self.is_external,
            // `delete-records = false` spares a cluster too.
            InHunts::CommandLine => {
                self.is_external && flag.draw.is_some() && setting.is_turned_off()
            }
            InHunts::Nowhere => false,
        }
    }

    /// Why a command that starts runs lacks some flags of `run`.
    fn why_without_run_flags(&self) -> Option<&'static str> {
        Some(match self.command {
            Command::Hunt { .. } => "a hunt plans its runs itself, and has no such setting",
            Command::Conform(_) => {
                "the conformance cases have their own topics and clients, inject no fault, and \
                 restart no broker"
            }
            Command::Replay { .. } | Command::Shrink(_) | Command::Cause(_) => {
                "the stored run has its own cluster, settings and faults"
            }
            Command::Test(_) => "each test has its own settings and faults",
            Command::Bench(_) => {
                "a benchmark has its own workloads, and kills brokers only in a cluster that it \
                 starts (--deaths)"
            }
            _ => return None,
        })
    }
}

/// Whether this is `compare-replicas = "restart"`. It would make a command do more to a cluster
/// than it does by default, so it must be typed.
fn stops_brokers(flag: &dyn AnyFlag, setting: &Setting) -> bool {
    let is_restart =
        |value: &String| ComparisonMethod::named(value) == Ok(ComparisonMethod::Restart);
    flag.name == flags::COMPARE_REPLICAS.name && setting.values.iter().any(is_restart)
}

/// Why a command cannot apply one of its own flags, given its other flags. `run`, `conform` and
/// `hunt` check theirs later, in `options::inapplicable`.
pub fn why_unused(command: &Command, flag: &str) -> Option<&'static str> {
    match command {
        Command::Bench(args) => args.why_unused(flag),
        Command::Conform(args) => args.why_unused(flag),
        _ => None,
    }
}

#[cfg(test)]
#[path = "stored_settings_test.rs"]
mod tests;
