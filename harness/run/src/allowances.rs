//! The flags with which a user allows a run to do damage.

use harness_base::flag::Flag;

harness_base::flags! {
    External;

    /// Kill and restart brokers and services, and write to existing topics, even if that may
    /// destroy the data in them. Only the command line can give it, and a replay needs it again.
    ALLOW_DATA_LOSS: Flag<bool> = Flag::switch("allow-data-loss").recorded_apart().of_cluster();

    /// Let the brokers of --broker-config-file, the copy of a Compose project, and an application's
    /// containers use outside buckets and databases, where they may destroy data. Only the command
    /// line can give it, and a replay needs it again.
    ALLOW_OUTSIDE_ACCESS: Flag<bool> = Flag::switch("allow-outside-access")
        .recorded_apart()
        .of_cluster();
}

/// Whether a flag allows damage. It holds for one command, because a file may outlast the cluster
/// that it was meant for.
pub fn is_allowance(flag: &str) -> bool {
    [ALLOW_DATA_LOSS.name, ALLOW_OUTSIDE_ACCESS.name].contains(&flag)
}
