//! The checker's tests from outside, as one program so that it is linked once. `hostile.rs` is
//! apart, because it measures the memory of its process.

mod agreement;
mod controls;
mod excuses;
mod fatal_errors;
mod gallery;
mod released;
mod usage;
