//! The runtimes, with the nemesis's frozen fault kinds.

pub mod driver;

pub use harness_cluster::runtime::*;

pub async fn select_for(
    choice: RuntimeChoice,
    faults: &[nemesis::FaultKind],
) -> Result<Selected, RuntimeError> {
    harness_cluster::runtime::select_for(choice, &super::current(faults)).await
}
