//! A small Kafka client of our own, for questions that librdkafka does not ask: what one certain
//! broker says about a partition, whoever it believes leads it.
//!
//! It never fetches, and produces only to learn the time by a broker's clock: the clients of the
//! workload are librdkafka's. One request at a time on a connection, every request under a timeout,
//! and a connection that timed out is given up, because its next answer would belong to an older
//! question.

mod admin;
mod batch;
mod clock;
mod conn;
mod coordinator;
mod errors;
mod group;
mod membership;
mod offsets;
mod pool;
mod quorum;
mod record;
mod settings;

pub use admin::{
    BrokerView, ClusterView, CreateTopic, PartitionView, create_topic, delete_topic, delete_topics,
    describe_cluster, touch_topic,
};
pub use batch::{Batch, Sequence};
pub use clock::{create_clocks, time_of_day};
pub use conn::{Conn, RequestError};
pub use coordinator::{Coordinated, find_coordinator};
pub use errors::name_of;
pub use group::{Coordinator, GroupError, Membership};
pub use membership::Share;
pub use offsets::{PartitionOffsets, Sought, list_offsets, offset_at};
pub use pool::{Brokers, most, newest};
pub use quorum::{QuestionUnknown, QuorumLeader, quorum_leader};
pub use record::batch_of;
pub use settings::{alter_setting, setting_of};
