//! The faults that change a cluster in use, and the flags that they need.

use nemesis_core::{Action, Capability, Fault, FaultKind};

use super::{Choice, RunOptions, RuntimeName, flags};

impl RunOptions {
    fn has_fault(&self, kind: FaultKind) -> bool {
        let named = self.get(&flags::NEMESIS).filter(|it| it.1 == Choice::Named);
        named.is_some_and(|it| it.0.contains(&kind))
    }

    /// Whether the steps of a rolling upgrade are drawn, and not taken from a file.
    pub(super) fn draws_upgrade(&self) -> bool {
        self.has_fault(FaultKind::Upgrade)
            && self.faults.is_none()
            && !self.is_given(&flags::SCHEDULE)
    }

    pub(super) fn validate_changes(&self) -> Result<(), String> {
        let has_commands = self.target_file().is_some() || self.is_driven();
        for kind in self.nemesis().0 {
            let needs_commands =
                kind.needs(Capability::SecondRelease) || kind.needs(Capability::MembershipCommands);
            let needs = match () {
                () if kind.needs(Capability::Rollouts) && self.get(&flags::SELECTOR).is_none() => {
                    "--kubernetes and --selector (see docs/kubernetes.md)"
                }
                () if needs_commands && !has_commands => {
                    "--target kafka, or a target file or a driver with its commands (see \
                     docs/faults.md#changes-to-a-cluster)"
                }
                () if kind == FaultKind::Upgrade && self.lacks_second_release() => {
                    "a second release: --upgrade-image NAME, or an `image` or a `command` under \
                     [upgrade] in the target file"
                }
                () if self.has_existing_topic()
                    && (kind.needs(Capability::Reassignments) || kind == FaultKind::AddBroker) =>
                {
                    "a topic that the run creates: the topic of --topic is never moved"
                }
                () => continue,
            };
            return Err(format!("--nemesis {kind} needs {needs}"));
        }
        let moves_coordinators = |fault: &Fault| {
            matches!(
                fault.action,
                Action::ElectLeaders {
                    coordinators: true,
                    ..
                }
            )
        };
        let is_external = self.runtime() == RuntimeName::External;
        if is_external && self.faults.iter().flatten().any(moves_coordinators) {
            let why = "elect-leaders moves the coordinators only on a cluster that the harness \
                       starts; remove `coordinators` from the schedule";
            return Err(why.to_owned());
        }
        Ok(())
    }

    fn lacks_second_release(&self) -> bool {
        let file = self.target_file();
        file.is_some_and(|it| !it.has_second_release()) && !self.is_given(&flags::UPGRADE_IMAGE)
    }

    /// Why one of the flags of an upgrade has no effect.
    pub(super) fn why_no_upgrade(&self, flag: &str) -> Option<&'static str> {
        let is_asked = self.has_fault(FaultKind::Upgrade) || self.is_given(&flags::SCHEDULE);
        match flag {
            "downgrade" if !self.draws_upgrade() => Some("it needs --nemesis upgrade"),
            "upgrade-image" if !is_asked => Some("it needs --nemesis upgrade"),
            "upgrade-image" if self.target_platform() != Some(nemesis_core::Platform::Docker) => {
                Some("it needs --target kafka or a target file, in containers")
            }
            _ => None,
        }
    }
}
