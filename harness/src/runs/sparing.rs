//! The flags with which `replay`, `shrink` and `cause` do less to a cluster than the stored run,
//! and those that allow again what it was allowed.

use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_cluster::runtime::namespaces;
use harness_run::ComparisonMethod;

use super::replay::{Again, MovedFiles};
use harness_options::{RunOptions, flags};

#[derive(Clone, Debug, Default)]
pub struct Sparing(Settings);

flags::clap_args!(
    Sparing,
    flags::ALL
        .iter()
        .copied()
        .filter(|flag| flags::is_sparing(flag) || flags::is_allowance(flag.name)),
    |flag, arg| arg.help_heading(match flags::is_sparing(flag) {
        true => "Do less than the stored run did",
        false => "Allow again what the stored run was allowed",
    }),
    |settings| Ok(Self(settings))
);

impl Sparing {
    pub fn is_given(&self) -> bool {
        self.0.iter().any(|setting| flags::is_sparing(setting.flag))
    }

    /// Adds these flags to those of a stored run.
    pub fn apply(&self, run: &mut RunOptions) {
        for allowance in [&flags::ALLOW_DATA_LOSS, &flags::ALLOW_OUTSIDE_ACCESS] {
            if self.0.get(allowance) {
                run.set(allowance, true);
            }
        }
        if self.0.get(&flags::NO_RESTART) {
            run.set(&flags::NO_RESTART, true);
            let stored = run.get(&flags::COMPARE_REPLICAS).unwrap_or_default();
            if ComparisonMethod::named(&stored) == Ok(ComparisonMethod::Restart) {
                run.set(&flags::COMPARE_REPLICAS, "elect".to_owned());
            }
        }
        let Some(wanted) = self.0.get(&flags::COMPARE_REPLICAS) else {
            return;
        };
        let stored = run.get(&flags::COMPARE_REPLICAS);
        let stored = stored.unwrap_or_else(|| "auto".to_owned());
        if ComparisonMethod::named(&wanted) < ComparisonMethod::named(&stored) {
            run.set(&flags::COMPARE_REPLICAS, wanted);
        } else if wanted != stored {
            warning!(
                StoredSettingIgnored,
                "`compare-replicas` is not applied: the stored run has `{stored}`, and \
                 `{wanted}` may do more to the cluster"
            );
        }
    }

    /// The flags and faults of `harness replay`.
    pub(crate) fn options_of_replay(
        &self,
        again: Again,
        moved: &MovedFiles,
    ) -> Result<RunOptions, (Exit, String)> {
        let mut run = again.announced();
        let stored = run.words();
        moved.apply(&mut run).map_err(|why| (Exit::Usage, why))?;
        self.apply(&mut run);
        let added = Vec::from_iter(
            run.words()
                .into_iter()
                .filter(|word| !stored.contains(word)),
        );
        // They may come from a file, and may be why the failure does not return.
        if !added.is_empty() && !namespaces::inside() {
            note!(
                ReplayDiffers,
                "unlike the stored run, this run has {}",
                added.join(" ")
            );
        }
        Ok(run)
    }
}
