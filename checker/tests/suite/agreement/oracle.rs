//! Compares the checker with brute-force oracles on small random histories.
//!
//! Lists: a history with final reads is strictly serializable if and only if some serial order of
//! its transactions agrees with real time and makes every read return what was appended before it.
//! All orders are tried.
//!
//! Logs: every non-cycle anomaly is checked by its definition, over all pairs.

mod lists;
mod logs;
