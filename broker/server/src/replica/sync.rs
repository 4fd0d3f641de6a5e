//! The synchronization primitives of [`super::publication`]. `tests/loom` substitutes a version in
//! which every operation is a scheduling point.

pub use std::sync::{Arc, Weak};

pub use arc_swap::{ArcSwap, ArcSwapOption};
