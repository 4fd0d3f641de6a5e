//! [`LATER`] plays an anomaly that was added after the release.

use checker_history::read::read_path;

use super::analysis::facts::Facts;
use super::analysis::{About, Judge, Kind, recheck, run};
use super::kind::LATER;
use super::online::Session;
use super::verdict::profile::AppliedProfile;
use super::{History, Options};

fn bad_history() -> String {
    let (root, name) = (env!("CARGO_MANIFEST_DIR"), LATER.name());
    format!("{root}/tests/gallery/kafka/{name}/bad.jsonl")
}

fn history() -> History {
    read_path(bad_history().as_ref()).unwrap()
}

#[test]
fn a_later_anomaly_is_forbidden_under_the_stand_in_and_passes_its_recheck() {
    let (history, options) = (history(), Options::default());
    let applied = AppliedProfile::new(&history, &options).unwrap();
    let (findings, _) = run(&Facts::judged_by(&history, &applied), &applied, &options);
    let forbidden = Vec::from_iter(findings.forbidden());
    let [(Kind::STAND_IN, found)] = forbidden[..] else {
        panic!("{forbidden:?}");
    };
    assert_eq!(found.listed[0].details["actual-type"], LATER.name());
    recheck::kafka(&history, &findings).unwrap();
}

#[test]
fn a_judge_that_cannot_be_asked_about_a_later_anomaly_forbids_it() {
    struct Lenient;
    impl Judge for Lenient {
        fn allows(&self, _: Kind, _: Option<About>) -> bool {
            true
        }
    }
    let (history, options) = (history(), Options::default());
    let applied = AppliedProfile::new(&history, &options).unwrap();
    let (findings, _) = run(&Facts::judged_by(&history, &applied), &Lenient, &options);
    assert!(findings.get(Kind::STAND_IN).is_some());
}

#[test]
fn a_later_anomaly_is_an_error_and_a_violation_of_a_session() {
    let text = std::fs::read_to_string(bad_history()).unwrap();
    // A full check needs a profile, which the first poll selects, and reports a finding only when
    // the next one has it too.
    let polls = [100_u64, 200, 300].map(|seconds| {
        let time = seconds * 1_000_000_000;
        format!(r#"{{"time":{time},"process":77,"type":"ok","f":"poll","value":[["poll",{{}}]]}}"#)
    });
    let mut session = Session::new(Options::default()).with_full_checks();
    let lines = text.lines().chain(polls.iter().map(String::as_str));
    let errors = Vec::from_iter(lines.filter_map(|line| session.feed(line).err()));
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].to_string().contains(LATER.name()), "{errors:?}");
    let alarm = session.violation().unwrap();
    assert_eq!((alarm.kind, alarm.allowed), (Kind::STAND_IN, false));
    assert!(alarm.sentence().starts_with(LATER.name()), "{alarm:?}");
    assert_eq!(
        session.verdict().unwrap().unwrap().verdict.word(),
        "invalid"
    );
}
