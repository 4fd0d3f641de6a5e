//! What the user has asked of a run, as opposed to what the harness has chosen by itself.

use std::collections::BTreeSet;
use std::time::Duration;

use checker_history::note::Asked;
use harness_base::flag::{Scope, Settings};

use super::flags::{
    LABEL, MEMBERS, NEMESIS, OPTIONAL, PARTITIONS, REQUESTS, Requests, SCHEDULE, TIME,
};
use super::{Choice, RunOptions, schedule_spec};

impl RunOptions {
    pub(super) fn asked(&self) -> Asked {
        let mut optional = self.get(&OPTIONAL).unwrap_or_default();
        // A replay spells these differently, and must have the same history.
        optional.extend([OPTIONAL.name, SCHEDULE.name, PARTITIONS.name, MEMBERS.name]);
        optional.insert(LABEL.name);
        // A replay has named kinds in force, even if `all` has drawn them.
        let given: Settings = self.iter().cloned().collect();
        if given
            .get(&NEMESIS)
            .is_some_and(|list| list.1 != Choice::Named)
        {
            optional.insert(NEMESIS.name);
        }

        let flags = given.iter().map(|setting| setting.flag);
        let lasting = flags.filter(|flag| flag.scope != Scope::Invocation);
        let mut flags: BTreeSet<_> = lasting.map(|flag| flag.name).collect();
        flags.insert(NEMESIS.name);
        flags.retain(|name| !optional.contains(name));

        let mut kinds = self.nemesis().0;
        if !flags.contains(NEMESIS.name) {
            kinds.clear();
        }
        let mut requests = Vec::new();
        if flags.contains(NEMESIS.name) && flags.contains(REQUESTS.name) {
            for named in self.get(&REQUESTS).into_iter().flatten() {
                if let Requests::One(request) = named {
                    requests.push(request.name().to_owned());
                }
            }
        }
        Asked {
            requests,
            faults: kinds.iter().map(|kind| kind.name().to_owned()).collect(),
            flags: flags.into_iter().map(str::to_owned).collect(),
        }
    }

    /// Lengthens the default main phase, so that each fault that `--nemesis` names fits into it.
    pub(crate) fn leave_time_for_faults(&mut self) {
        let is_named = self
            .get(&NEMESIS)
            .is_some_and(|list| list.1 == Choice::Named);
        let are_drawn = self.faults.is_none() && !self.is_given(&SCHEDULE);
        if is_named && are_drawn && !self.is_given(&TIME) {
            let seconds = schedule_spec(self).time_for_every_kind_ms().div_ceil(1_000);
            let time = self.get(&TIME).max(Duration::from_secs(seconds));
            self.derive(&TIME, time);
        }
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
    fn the_default_time_has_room_for_each_named_kind() {
        for (flags, seconds) in [
            ("--nemesis=kill,pause,partition", 36),
            ("--nemesis=kill,pause,partition,slow-disk,stop", 56),
            ("--nemesis=kill,pause,stop,partition --overlap", 47),
        ] {
            let run = options(&format!("--runtime=sim {flags}")).sized();
            assert_eq!(run.get(&TIME).as_secs(), seconds, "{flags}");
            for seed in 0..200 {
                let faults = crate::schedule_of(&run, seed).expect("a schedule").faults;
                let kinds: BTreeSet<_> = faults.iter().map(|fault| fault.action.kind()).collect();
                assert_eq!(kinds.len(), run.nemesis().0.len(), "{flags}, seed {seed}");
            }
        }
    }

    #[test]
    fn a_misspelt_flag_is_refused() {
        let error = RunOptions::parsed(["--optional=procesors".to_owned()]).unwrap_err();
        assert!(error.contains("did you mean processors?"), "{error}");
    }
}
