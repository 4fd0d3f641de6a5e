//! A run is a function of its configuration and its schedule, and needs no command line.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_verdict::Conclusion;
use harness_cluster::runtime::RuntimeName;
use harness_run::{Config, Event};
use nemesis_core::{FaultKind, Schedule, ScheduleSpec};

#[test]
fn a_configuration_always_gives_the_same_events_and_history() {
    let mut config = Config::default();
    (config.seed, config.cluster.runtime) = (5, RuntimeName::Sim);
    let spec = &mut config.workload;
    (spec.messages, spec.rate, spec.batch, spec.trickles) = (100, 20.0, 4, 0);
    spec.time = Duration::from_secs(12);
    let spec = ScheduleSpec::new(vec![FaultKind::Kill], 3, 6, 12_000);
    let schedule = Schedule::generate(config.seed, &spec).unwrap();
    let run = |config: &Config| {
        let events = Arc::new(Mutex::new(Vec::new()));
        let seen = events.clone();
        let observer = Arc::new(move |event: Event<'_>| match event {
            Event::Phase(name) => seen.lock().unwrap().push(name.to_owned()),
            Event::Fault(_) => seen.lock().unwrap().push("fault".to_owned()),
            _ => {}
        });
        let outcome = harness_run::run(config, &schedule, observer).unwrap();
        assert_eq!(outcome.verdict.verdict, Conclusion::Valid);
        let mut events = events.lock().unwrap().clone();
        events.dedup();
        (events.join(" "), outcome.history.unwrap().lines)
    };
    let first = run(&config);
    assert_eq!(first.0, "main fault healed drain restart drain-again audit");
    assert!(first == run(&config));
}

#[test]
fn a_serialised_configuration_holds_no_secret() {
    let mut config = Config::default();
    config.cluster.broker_config = vec![("ssl.key.password".into(), "open-sesame".into())];
    let text = serde_json::to_string(&config).unwrap();
    assert!(!text.contains("open-sesame"), "{text}");
}
