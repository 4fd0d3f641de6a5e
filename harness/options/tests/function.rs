//! A run is a function of its configuration and its schedule.

use std::sync::{Arc, Mutex};

use checker_verdict::Conclusion;
use harness_options::RunOptions;
use harness_run::{Config, Event};
use nemesis_core::{FaultKind, Schedule, ScheduleSpec};

#[test]
fn a_configuration_always_gives_the_same_events_and_history() {
    let flags =
        "--runtime=sim --nemesis=kill --messages=100 --rate=20 --batch=4 --trickles=0 --time=12";
    let options = RunOptions::parsed(flags.split(' ').map(str::to_owned));
    let config = options.unwrap().resolve(5);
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
