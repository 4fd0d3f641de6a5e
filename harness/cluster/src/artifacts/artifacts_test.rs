//! Tests of which broker is chosen, and how the choice is reported.

use super::*;

/// A directory with a `harness` binary, and a `broker` binary that contains this text.
fn installed(text: &str) -> (tempfile::TempDir, Executable) {
    let dir = tempfile::tempdir().unwrap();
    let harness = dir.path().join("harness");
    std::fs::write(&harness, "\x7fELF").unwrap();
    std::fs::write(dir.path().join(BESIDE), format!("\x7fELF {text}")).unwrap();
    let harness = Executable::open(&harness).unwrap();
    (dir, harness)
}

const BUGS: Wanted<'_> = Wanted {
    named: None,
    seeded_bugs: true,
};

#[test]
fn a_broker_of_the_same_build_beside_the_harness_is_taken() {
    let (_dir, harness) = installed(broker::build::WITHOUT_SEEDED_BUGS);
    let found = find(&harness, Wanted::default()).unwrap();
    assert_eq!((found.seeded_bugs, &found.choice), (false, &Choice::Beside));
    assert_eq!(found.describe()["choice"], "beside the harness");
    // It has no seeded bugs, but the harness does.
    let found = find(&harness, BUGS).unwrap();
    assert!(found.seeded_bugs && found.broker.is_file_of(&harness));
    assert!(
        found.to_string().contains("broker has no seeded bugs"),
        "{found}"
    );
}

#[test]
fn a_broker_of_another_build_is_rejected_with_a_reason() {
    let (dir, harness) = installed("built from sources 0, without switches of seeded bugs");
    let found = find(&harness, Wanted::default()).unwrap();
    assert!(found.broker.is_file_of(&harness));
    assert!(found.to_string().contains("from another build"), "{found}");
    std::fs::remove_file(dir.path().join(BESIDE)).unwrap();
    let found = find(&harness, Wanted::default()).unwrap();
    assert_eq!(found.choice, Choice::Itself(None));
}

#[test]
fn a_broker_that_is_named_must_be_one() {
    let (dir, harness) = installed(broker::build::WITHOUT_SEEDED_BUGS);
    let of = |path: &str, seeded_bugs| {
        let named = Some(Path::new(path));
        find(&harness, Wanted { named, seeded_bugs })
    };
    let error = |path: &str, seeded_bugs| of(path, seeded_bugs).unwrap_err().to_string();
    let broker = dir.path().join(BESIDE);
    let broker = broker.to_str().unwrap();
    assert_eq!(of(broker, false).unwrap().choice, Choice::Named);
    assert!(error(broker, true).contains("has none; omit --broker-binary"));
    assert!(error("/bin/true", false).contains("is not the reference broker"));
    assert!(error("/no/such/broker", false).contains("No such file"));
    assert!(error(file!(), false).contains("cannot be run"));
}
