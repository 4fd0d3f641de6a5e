//! Authorized operations (KIP-430). There are no ACLs, so every operation on a resource type is
//! allowed, as in Kafka without an authorizer.

const READ: i32 = 1 << 3;
const WRITE: i32 = 1 << 4;
const CREATE: i32 = 1 << 5;
const DELETE: i32 = 1 << 6;
const ALTER: i32 = 1 << 7;
const DESCRIBE: i32 = 1 << 8;
const CLUSTER_ACTION: i32 = 1 << 9;
const DESCRIBE_CONFIGS: i32 = 1 << 10;
const ALTER_CONFIGS: i32 = 1 << 11;
const IDEMPOTENT_WRITE: i32 = 1 << 12;

const ANY: i32 = DESCRIBE | DESCRIBE_CONFIGS | ALTER_CONFIGS;

/// All operations on a topic.
pub const TOPIC: i32 = ANY | READ | WRITE | CREATE | DELETE | ALTER;
/// All operations on the cluster.
pub const CLUSTER: i32 = ANY | CREATE | ALTER | CLUSTER_ACTION | IDEMPOTENT_WRITE;
/// All operations on a group.
pub const GROUP: i32 = ANY | READ | DELETE;

/// Returns the response field: `operations` if requested, else the value for "omitted".
pub(crate) const fn if_asked(requested: bool, operations: i32) -> i32 {
    if requested { operations } else { i32::MIN }
}
