//! A small Kafka client for requests that librdkafka cannot send: those to one specific broker,
//! whether or not it leads the partition.
//!
//! A connection has one request in flight, and every request has a timeout. A connection that timed
//! out is discarded, because its next response would belong to an earlier request.

mod admin;
mod arguments;
mod batch;
mod clock;
mod conn;
mod consumer_group;
mod coordinator;
mod errors;
mod group;
mod group_offsets;
mod inspection;
mod membership;
mod node_ids;
mod offsets;
mod partitions;
mod pool;
mod produce;
mod quorum;
mod quota;
mod reassignments;
mod records;
mod request_error;
pub mod requests;
mod requirements;
mod settings;
mod topic_shapes;
mod transactions;
mod versions;

pub use admin::{
    BrokerView, ClusterView, CreateTopic, PartitionView, create_topic, delete_topic, delete_topics,
    describe_cluster, touch_topic,
};
pub use arguments::Arguments;
pub use batch::{Batch, Sequence};
pub use clock::{create_clocks, time_of_day};
pub use conn::{Conn, Dialer};
pub use consumer_group::ConsumerAssignment;
pub use coordinator::CoordinatorKey;
pub use errors::name_of;
pub use group::{Coordinator, GroupError, Membership};
pub use inspection::{CoordinatorRecords, FollowedTopic, Inspector, IsOfRun};
pub use membership::Assignment;
pub use offsets::{OffsetSpec, PartitionOffsets, list_offsets, offset_at};
pub use pool::{Brokers, most_common, newest};
pub use produce::produce;
pub use quorum::{DescribeQuorumUnsupported, QuorumLeader, quorum_leader};
pub use reassignments::{OngoingReassignment, is_permanent};
pub use records::{Codec, Stored, batch_of};
pub use request_error::{Culprit, RequestError};
pub use requirements::Requirement;
pub use settings::{Alteration, ReportedSetting};
pub use topic_shapes::Placement;
pub use transactions::{TransactionCoordinator, TransactionVersion};
pub use versions::{RandomVersions, VersionLimits, unused_versions};

/// The `client.id` of this client, unless it is given another.
pub(crate) const CLIENT_ID: &str = "harness";
