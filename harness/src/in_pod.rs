//! Whether this process is the command that a pod runs for a launcher.

/// Set for the pod's command.
pub const IN_POD_VARIABLE: &str = "HARNESS_INTERNAL_IN_POD";

pub fn is_in_pod() -> bool {
    std::env::var_os(IN_POD_VARIABLE).is_some()
}
