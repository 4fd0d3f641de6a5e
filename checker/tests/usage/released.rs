//! Programs written against the first release compile unchanged.

/// `cargo test` compiles the examples. This test pins them to commit 4ce238e, so that a breaking
/// change cannot be hidden by editing them. New features get new examples.
#[test]
fn the_examples_are_those_that_were_released() {
    for (name, released) in [
        ("check_in_code.rs", 0xae41_3d27),
        ("gallery.rs", 0xf3f2_43d1),
        ("while_it_runs.rs", 0xed21_0176),
    ] {
        let path = format!("{}/examples/{name}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).expect(name);
        let mut crc = flate2::Crc::new();
        crc.update(text.replace("\r\n", "\n").as_bytes());
        assert_eq!(crc.sum(), released, "examples/{name} was changed");
    }
}

#[test]
fn what_was_renamed_has_its_old_name_too() {
    use checker::history::{FaultStage, Step, events};
    use checker::report::{data, scene};
    use checker::verdict::profile::Bench;

    assert_eq!(
        [Step::Healed, events::Step::Healed],
        [FaultStage::Healed; 2]
    );
    assert_eq!(scene::Place::Fixed, scene::OnZoom::Fixed);
    assert_eq!(None::<data::order::Place>, None::<data::order::KeyOffset>);
    assert_eq!(data::faults::people(&serde_json::json!([1, "a"])), "1, a");
    let bench = Bench::new(&checker::History::default(), &checker::Options::default());
    assert_eq!(bench.expect("good options").profile.name, "safe");
}

#[test]
#[expect(deprecated, reason = "the old names are what is tested")]
fn deprecated_names_of_the_report_still_compile() {
    use checker::report::{chart, data, digest, facts, scene};

    assert_eq!(scene::Words::SMALL, scene::TextStyle::SMALL);
    assert_eq!(None::<data::leaders::Reign>, None);
    assert!(!data::faults::Fault::default().bit());
    let _ = (
        chart::lanes::called,
        digest::Finding::told,
        facts::Facts::bitten,
    );
}
