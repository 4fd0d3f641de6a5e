//! Compares verdicts with Jepsen, Elle, brute-force oracles, and cases with known results.

mod beyond_jepsen;
mod corpus_kafka;
mod corpus_list_append;
mod hard_cases;
mod oracle;
