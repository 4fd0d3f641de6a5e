//! Checks a history while it is still being written: events are fed one after the other, alarms
//! ring at once, and the verdict so far can be asked for at any time.
//!
//! Reads lines from standard input as a recorder writes them; without a pipe, a history of a
//! cluster that stores a message twice now and then is made up. Exit code 1 where a violation was
//! seen.
//!
//! `cargo run -p checker --example while_it_runs`
//! `tail -f -n +1 results/latest/history.jsonl | cargo run -p checker --example while_it_runs -- -`

use std::error::Error;
use std::io::{BufRead, BufReader, stdin};
use std::process::ExitCode;

use checker::api::{Injection, Options, Plan, Session, generate};

/// Events between two questions for the verdict so far, which costs as much as a check.
const ASK_EVERY: u64 = 1000;

fn made_up() -> Result<Vec<u8>, Box<dyn Error>> {
    let plan = Plan {
        seed: 7,
        operations: 1500,
        inject: vec![(Injection::Duplicate, 0.002)],
        ..Plan::default()
    };
    let mut lines = Vec::new();
    generate(&plan, &mut lines)?;
    Ok(lines)
}

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let piped = std::env::args().nth(1).is_some_and(|name| name == "-");
    let lines: Box<dyn BufRead> = if piped {
        Box::new(BufReader::new(stdin()))
    } else {
        Box::new(std::io::Cursor::new(made_up()?))
    };
    let mut session = Session::new(Options::default());
    for (number, line) in (1..).zip(lines.lines()) {
        for alarm in session.feed(&line?)? {
            let (kind, allowed) = (alarm.kind.name(), alarm.allowed);
            let (key, value, op) = (alarm.key, alarm.value, alarm.op);
            println!("event {number}: {kind} in {key}: message {value}, operation {op}");
            println!("    allowed by the profile: {allowed}");
        }
        if number % ASK_EVERY == 0
            && let Some(verdict) = session.verdict()?
        {
            println!("event {number}: so far: {}", verdict.sentence);
        }
    }
    if let Some(verdict) = session.verdict()? {
        println!("at the end: {}", verdict.sentence);
    }
    Ok(match session.violation() {
        Some(_) => ExitCode::from(1),
        None => ExitCode::SUCCESS,
    })
}
