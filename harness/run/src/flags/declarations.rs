//! The flags with which a user declares how a cluster differs from Apache Kafka by design.

use std::time::Duration;

use checker_base::duration::Limits;
use checker_history::declarations;
use harness_base::flag::Flag;

const VISIBILITY_DELAYS: Limits = Limits::milliseconds(0, 60_000).plausible_from_milliseconds(50);
const SEARCH_TOLERANCES: Limits =
    Limits::milliseconds(0, 3_600_000).plausible_from_milliseconds(50);

harness_base::flags! {
    Cluster;

    /// Declare that any broker serves any partition, which turns off only the checks that assume a
    /// leader (docs/brokers.md#without-leaders).
    LEADERLESS: Flag<bool> = Flag::switch(declarations::LEADERLESS).of_cluster();

    /// Declare that, despite --durability shared, the brokers' disks hold the state of groups and
    /// transactions. A hunt then spares the disks in runs that use groups or transactions.
    COORDINATORS_ON_DISK: Flag<bool> = Flag::switch("coordinators-on-disk").of_cluster();

    /// Declare that a record may become visible up to this long after its acknowledgement.
    VISIBILITY_DELAY: Flag<Duration> =
        Flag::duration(declarations::VISIBILITY_DELAY, VISIBILITY_DELAYS)
            .default("0")
            .of_cluster();

    /// Declare that a search by time may find a record that is up to this much too old.
    SEARCH_TOLERANCE: Flag<Duration> =
        Flag::duration(declarations::SEARCH_TOLERANCE, SEARCH_TOLERANCES)
            .default("0")
            .of_cluster();
}
