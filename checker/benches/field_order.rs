//! How fast a history is read when its fields stand in another order than our recorder's.
//!
//! `cargo bench -p checker --bench field_order` reads the same generated history from memory, on
//! one core, in each order in turn; the quickest of several rounds counts.
//! `CHECKER_BENCH_OPERATIONS` sets its length.

use std::time::Instant;

use checker::api::Model;
use checker_history::read::read_from;
use checker_simulate::{Plan, generate};
use serde_json::{Map, Value as Json};

const ORDERS: [&str; 5] = [
    "index time process type f value",
    "index time type process f value",
    "f index process time type value",
    "type f value time process index",
    "value f type process time index",
];

const ROUNDS: usize = 7;

fn main() {
    let operations = std::env::var("CHECKER_BENCH_OPERATIONS");
    let operations = operations.map_or(200_000, |text| text.parse().expect("a number"));
    for model in [Model::Kafka, Model::ListAppend] {
        let plan = Plan {
            model,
            operations,
            clients: 20,
            partitions: 12,
            sampling: 0.01,
            drains: false,
            ..Plan::default()
        };
        let mut history = Vec::new();
        generate(&plan, &mut history).expect("memory can be written");
        let history = String::from_utf8(history).expect("a history is text");
        let texts: [String; 5] =
            ORDERS.map(|order| history.lines().map(|line| reordered(line, order)).collect());
        let mut best = ORDERS.map(|_| f64::MAX);
        for _ in 0..ROUNDS {
            for (text, best) in texts.iter().zip(&mut best) {
                let start = Instant::now();
                read_from(text.as_bytes(), "generated").expect("a good history");
                *best = best.min(start.elapsed().as_secs_f64());
            }
        }
        println!("{model:?}, {operations} operations");
        for (order, seconds) in ORDERS.iter().zip(best) {
            println!("  {order}  {seconds:.3} s  {:.2} times", seconds / best[0]);
        }
    }
}

/// An event with these fields first.
fn reordered(line: &str, order: &str) -> String {
    let mut event: Map<String, Json> = serde_json::from_str(line).expect("an event");
    let first: Vec<_> = order
        .split(' ')
        .filter_map(|name| event.remove_entry(name))
        .collect();
    let all = first.into_iter().chain(event);
    let fields: Vec<_> = all
        .map(|(name, value)| format!("\"{name}\":{value}"))
        .collect();
    format!("{{{}}}\n", fields.join(","))
}
