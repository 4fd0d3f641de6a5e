//! Target files (`--target FILE`), which describe how to start a broker that the harness has never
//! seen, and its supporting services. `docs/target-files.md` is the reference.
//!
//! * [`parse`]: from TOML to a [`TargetFile`]
//! * [`render`]: the variables of one node, and what it runs
//! * [`renderer`]: escaping, and the values that are refused

mod document;
mod model;
mod parse;
mod render;
mod renderer;
#[cfg(test)]
mod tests;

pub(crate) use model::ExpectedExit;
pub(crate) use model::{CONTAINER_CONFIG, Process, Task};
pub use model::{Differences, TargetFile};
pub(crate) use render::{Instance, Site};
pub use render::{Launch, TargetCluster};
