//! What the user has asked of a run, as opposed to what the harness has chosen by itself.

use std::collections::BTreeSet;

use checker_history::note::Asked;
use harness_base::flag::Scope;

use super::flags::{NEMESIS, OPTIONAL};
use super::{Choice, RunOptions};

impl RunOptions {
    pub(super) fn asked(&self) -> Asked {
        let mut optional = self.get(&OPTIONAL).unwrap_or_default();
        optional.insert(OPTIONAL.name);
        // A replay has named kinds in force, even if `all` has drawn them.
        let nemesis = self.iter().find(|setting| setting.is(&NEMESIS));
        let nemesis = nemesis.cloned().into_iter().collect();
        if Self::new(nemesis).nemesis_choice() != Choice::Named {
            optional.insert(NEMESIS.name);
        }

        let given = self.iter().map(|setting| setting.flag);
        let lasting = given.filter(|flag| flag.scope != Scope::Invocation);
        let mut flags: BTreeSet<_> = lasting.map(|flag| flag.name).collect();
        flags.insert(NEMESIS.name);
        flags.retain(|name| !optional.contains(name));

        let mut kinds = self.nemesis().0;
        if !flags.contains(NEMESIS.name) {
            kinds.clear();
        }
        Asked {
            faults: kinds.iter().map(|kind| kind.name().to_owned()).collect(),
            flags: flags.into_iter().map(str::to_owned).collect(),
        }
    }

    fn nemesis_choice(&self) -> Choice {
        self.get(&NEMESIS).map_or(Choice::Named, |list| list.1)
    }

    /// Lets the run leave out these flags too.
    pub fn make_optional(&mut self, names: impl IntoIterator<Item = &'static str>) {
        let mut optional = self.get(&OPTIONAL).unwrap_or_default();
        optional.extend(names);
        self.set(&OPTIONAL, optional);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(line: &str) -> RunOptions {
        RunOptions::parsed(line.split(' ').map(str::to_owned)).expect("flags")
    }

    #[test]
    fn what_is_given_is_asked_for_unless_it_is_optional() {
        let line = "--runtime=sim --nemesis=kill,pause --transactions --processors=2 --seed=1";
        let asked = options(line).asked();
        assert_eq!(asked.faults, ["kill", "pause"]);
        assert_eq!(
            asked.flags,
            ["nemesis", "processors", "runtime", "transactions"]
        );

        let asked = options(&format!("{line} --optional=nemesis,processors")).asked();
        assert!(asked.faults.is_empty());
        assert_eq!(asked.flags, ["runtime", "transactions"]);
    }

    #[test]
    fn the_kinds_that_all_has_drawn_stay_optional_in_a_replay() {
        let mut run = options("--runtime=sim --nemesis=all");
        assert!(run.asked().faults.is_empty());
        run.set_faults(crate::schedule_of(&run, 1).expect("a schedule").faults);
        assert!(run.asked().faults.is_empty());
    }

    #[test]
    fn a_misspelt_flag_is_refused() {
        let error = RunOptions::parsed(["--optional=procesors".to_owned()]).unwrap_err();
        assert!(error.contains("did you mean processors?"), "{error}");
    }
}
