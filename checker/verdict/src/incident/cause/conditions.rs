//! The preconditions of causes. Each is a fact that a reader can check in the history.

mod expiry;
mod faults;
mod groups;
mod inspected;
mod leaders;
mod records;
mod responses;
mod transactions;

use checker_analysis::timeline::has_one_replica;

use checker_analysis::profile::elects_uncleanly;

use super::{Circumstances, Condition};
pub use expiry::*;
pub use faults::*;
pub use groups::*;
pub use inspected::*;
pub use leaders::*;
pub use records::*;
pub use responses::*;
pub use transactions::*;

// The run's settings.

pub const REPLICATED: Condition = Condition::new(
    "replicated",
    "the partition has several replicas",
    |circumstances| circumstances.terms().is_replicated(circumstances.history),
);
pub const ONE_REPLICA: Condition = Condition::new(
    "one-replica",
    "the partition has one replica",
    |circumstances| has_one_replica(circumstances.history),
);
pub const IDEMPOTENT: Condition = Condition::new(
    "idempotent",
    "the producer is idempotent",
    |circumstances| *circumstances.setting("idempotence") == true,
);
pub const COMPACTED: Condition =
    Condition::new("compacted", "the topic is compacted", |circumstances| {
        circumstances.history.compacts()
    });
pub const NOTHING_DELETED: Condition = Condition::new(
    "nothing-deleted",
    "no records were deleted or compacted",
    |circumstances| {
        !circumstances.history.deletes_records()
            && !circumstances.history.compacts()
            && circumstances.history.deletions().next().is_none()
    },
);
pub const NOT_COMPACTED: Condition = Condition::new(
    "not-compacted",
    "the topic is not compacted",
    |circumstances| !circumstances.history.compacts(),
);
pub const NO_FSYNC: Condition = Condition::new(
    "no-fsync",
    "replicas do not sync before they acknowledge",
    |circumstances| circumstances.setting("durability") == "replicated",
);
pub const UNCLEAN_ELECTIONS: Condition = Condition::new(
    "unclean-elections",
    "unclean leader elections are enabled",
    |circumstances| elects_uncleanly(circumstances.history),
);
