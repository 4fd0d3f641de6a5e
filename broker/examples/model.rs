//! The model at any bound, and the cases of the KIPs:
//! `cargo run --release -p broker --example model -- --bound large [--seconds 3600]`.
//!
//! Bounds: `small`, `three-records`, `delayed`, `medium`, `crashes`, `reassignments`, `large`, or
//! the name of a case (`kip-101` ..). Says how many states there are, and how long it took; exits
//! with 1 when a property breaks. With `--seconds` it stops after that time and says that it has
//! not seen all.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use broker_base::seeded_bug::BugSet;
use broker_base::types::Durability;
use broker_model::kips;
use broker_model::properties::{RECOVERS, SAFETY};
use broker_model::system::{Bounds, System};
use stateright::{Checker, HasDiscoveries, Model};

fn bounds(name: &str) -> Option<Bounds> {
    let small = Bounds::SMALL;
    let crashes = Bounds {
        epochs: 3,
        changes: 4,
        fences: 1,
        crashes: 1,
        moves: 1,
        durability: Durability::Replicated,
        ..small
    };
    Some(match name {
        "small" => small,
        "three-records" => Bounds {
            records: 3,
            ..small
        },
        "delayed" => Bounds {
            delayed: 1,
            ..small
        },
        "medium" => Bounds {
            records: 2,
            delayed: 1,
            ..small
        },
        "crashes" => crashes,
        "reassignments" => Bounds {
            reassignments: 2,
            epochs: 5,
            changes: 6,
            moves: 0,
            ..crashes
        },
        "large" => Bounds {
            records: 3,
            delayed: 1,
            lost_replies: 1,
            failovers: 1,
            ..crashes
        },
        case => kips::ALL.iter().find(|known| known.name == case)?.bounds,
    })
}

fn value<'a>(arguments: &'a [String], name: &str) -> Option<&'a str> {
    let at = arguments.iter().position(|argument| argument == name)?;
    arguments.get(at + 1).map(String::as_str)
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    let name = value(&arguments, "--bound").unwrap_or("small");
    let Some(bounds) = bounds(name) else {
        eprintln!(
            "{name} is no bound: small, three-records, delayed, medium, crashes, reassignments, \
             large, or kip-..."
        );
        return ExitCode::from(2);
    };
    let seconds: Option<u64> = value(&arguments, "--seconds").and_then(|text| text.parse().ok());
    let case = kips::ALL.iter().find(|case| case.name == name);
    let old = case.map(|case| case.old_rule.name());
    println!("{name}: {bounds:?}");
    if let Some(old) = old {
        println!("(the rule before it: `cargo test -p broker-model --test model kip_`, {old})");
    }
    let begun = Instant::now();
    let mut system = System::new(bounds, BugSet::NONE);
    if let Some(seconds) = seconds {
        system = system.until(begun + Duration::from_secs(seconds));
    }
    let checker = system
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_dfs()
        .join();
    let took = begun.elapsed();
    let early = checker.model().ended_early();
    println!(
        "{} states, depth {}, {took:.1?}, {}",
        checker.unique_state_count(),
        checker.max_depth(),
        match early {
            true => "not all of them: time is up",
            false => "all of them",
        }
    );
    let mut broken = false;
    for name in SAFETY.into_iter().chain([RECOVERS]) {
        if let Some(path) = checker.discovery(name) {
            broken = true;
            println!("BROKEN: {name}");
            for action in path.into_actions() {
                println!("  {action:?}");
            }
        }
    }
    ExitCode::from(u8::from(broken))
}
