//! Verdicts against those of others: Jepsen, Elle, checkers too simple to be wrong, and cases whose
//! answer is known.

mod beyond_jepsen;
mod corpus_kafka;
mod corpus_list_append;
mod hard_cases;
mod oracle;
