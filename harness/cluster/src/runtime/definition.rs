//! The definition of a runtime, and the macro that turns the list of runtimes into enums.
//!
//! To add a runtime, write a module with a `pub(super) const RUNTIME: Definition`, and add a line
//! to the `runtimes!` list in the parent module.

use std::future::ready;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use nemesis_core::journal::Found;
use nemesis_core::{FaultKind, Platform};

use super::{Healed, Layout, Runtime, RuntimeError, Selected};
use crate::artifacts::Artifacts;

type Availability<'a> = BoxFuture<'a, Result<String, String>>;
type Pending<'a, T = ()> = BoxFuture<'a, Result<T, RuntimeError>>;
type DoctorCheck = fn() -> Availability<'static>;

/// Everything that the rest of the harness needs to know about one value of `--runtime`.
pub(super) struct Definition {
    /// The name on the command line: the variant in kebab case.
    pub name: &'static str,
    /// The text in `--help`, without a final period.
    pub help: &'static str,
    /// The platform whose faults it offers.
    pub platform: Platform,
    /// Whether `--runtime auto` may choose it.
    pub auto: bool,
    /// Whether its cluster can outlive the harness (`--keep`).
    pub can_keep: bool,
    /// Checks that a run with these faults can work here, and explains the result either way.
    /// Without a probe, [`super::select`] never returns the runtime.
    pub probe: Option<fn(&[FaultKind]) -> Availability<'_>>,
    /// Its line in `harness doctor`: the purpose column, and the check.
    pub doctor: Option<(&'static str, DoctorCheck)>,
    /// See [`super::enter`].
    pub enter: fn(&Selected, &Artifacts) -> Result<(), RuntimeError>,
    /// If this process is the result of `enter`, the reason why the runtime was selected.
    pub entered: fn() -> Option<String>,
    /// See [`super::up_in_run`].
    pub up: for<'a> fn(Layout, &'a Artifacts) -> Pending<'a, Arc<dyn Runtime>>,
    /// Removes leftovers that are found without a journal. It is given the journals of dead runs,
    /// and whether to remove kept clusters too.
    pub sweep: for<'a> fn(&'a [Found], bool, &'a mut Healed) -> Pending<'a>,
    /// Cleans up after one dead run, which may have used any runtime.
    pub heal: for<'a> fn(&'a Found, &'a mut Healed) -> Pending<'a>,
}

impl Definition {
    /// A runtime that is never selected, cannot be started, and leaves nothing behind.
    pub const fn new(name: &'static str, help: &'static str, platform: Platform) -> Self {
        Self {
            name,
            help,
            platform,
            auto: false,
            can_keep: false,
            probe: None,
            doctor: None,
            enter: |_, _| Ok(()),
            entered: || None,
            up: |_, _| {
                let why = "the harness does not start an external cluster";
                Box::pin(ready(Err(RuntimeError::failed("starting a cluster", why))))
            },
            sweep: |_, _, _| Box::pin(ready(Ok(()))),
            heal: |_, _| Box::pin(ready(Ok(()))),
        }
    }
}

pub(super) const AUTO: Definition = Definition::new(
    "auto",
    "Docker if its engine responds, otherwise namespaces if the kernel allows them, otherwise \
     local",
    Platform::Namespaces,
);

/// Declares the runtimes' modules, `RuntimeName` and `RuntimeKind`.
macro_rules! runtimes {
    ($($module:ident: $name:ident $(=> $kind:ident)?;)*) => {
        $(pub mod $module;)*

        /// The values of `--runtime`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum RuntimeName {
            #[value(help = definition::AUTO.help)]
            Auto,
            $(#[value(help = $module::RUNTIME.help)] $name,)*
        }

        /// The runtimes that implement [`Runtime`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RuntimeKind {
            $($($kind,)?)*
        }

        impl RuntimeName {
            fn definition(self) -> &'static Definition {
                match self {
                    Self::Auto => &definition::AUTO,
                    $(Self::$name => &$module::RUNTIME,)*
                }
            }

            /// The runtime that this name selects; `None` for `auto` and `sim`.
            pub fn kind(self) -> Option<RuntimeKind> {
                match self {
                    $($(Self::$name => Some(RuntimeKind::$kind),)?)*
                    _ => None,
                }
            }
        }

        impl RuntimeKind {
            const ALL: &[Self] = &[$($(Self::$kind,)?)*];

            fn definition(self) -> &'static Definition {
                match self {
                    $($(Self::$kind => &$module::RUNTIME,)?)*
                }
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    #[test]
    fn definitions_use_the_names_of_the_command_line_and_of_stored_runs() {
        for name in crate::runtime::RuntimeName::value_variants() {
            let value = name.to_possible_value().unwrap();
            assert_eq!(value.get_name(), name.name());
            assert_eq!(
                value.get_help().unwrap().to_string(),
                name.definition().help
            );
            assert_eq!(serde_json::json!(name), name.name());
        }
    }
}
