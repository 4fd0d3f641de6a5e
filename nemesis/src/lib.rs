//! Fault injection: draws a schedule of faults from a seed, applies them to a cluster, and heals
//! them.
//!
//! **Start with [`api`]**, which has the whole library and an example.
//!
//! * A schedule depends only on its seed and spec, never on the broker under test.
//! * A fault counts as applied, or as healed, only after a measurement has shown it. In a chain
//!   that measurement may come afterwards.
//! * A fault is written to the [`Journal`](api::Journal) before it is applied.

pub mod api;
