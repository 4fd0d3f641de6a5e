//! The released items of the inner crates, each by its name. Nothing is added here: whatever is
//! listed is a promise, and code of this workspace takes a new item from its own crate.

#![allow(deprecated)]

/// The handlers of Kafka's APIs.
pub mod api {
    pub use broker_api::{
        Context, Pending, RecentlyLive, Reply, deferred, encode, encode_sharing, in_turn, ready,
    };

    pub mod alter_configs {
        pub use broker_api::alter_configs::{handle, handle_incremental};
    }

    pub mod alter_partition_reassignments {
        pub use broker_api::alter_partition_reassignments::handle;
    }

    pub mod alter_replica_log_dirs {
        pub use broker_api::alter_replica_log_dirs::handle;
    }

    pub mod alter_user_scram_credentials {
        pub use broker_api::alter_user_scram_credentials::handle;
    }

    pub mod api_versions {
        pub use broker_api::api_versions::{handle, unsupported};
    }

    pub mod body {
        pub use broker_api::body::{Body, encode_sharing};
    }

    pub mod create_partitions {
        pub use broker_api::create_partitions::handle;
    }

    pub mod create_topics {
        pub use broker_api::create_topics::{check_name, create_with_defaults, handle};
    }

    pub mod delete_records {
        pub use broker_api::delete_records::handle;
    }

    pub mod delete_topics {
        pub use broker_api::delete_topics::handle;
    }

    pub mod describe_client_quotas {
        pub use broker_api::describe_client_quotas::handle;
    }

    pub mod describe_cluster {
        pub use broker_api::describe_cluster::handle;
    }

    pub mod describe_configs {
        pub use broker_api::describe_configs::handle;
    }

    pub mod describe_log_dirs {
        pub use broker_api::describe_log_dirs::handle;
    }

    pub mod describe_quorum {
        pub use broker_api::describe_quorum::handle;
    }

    pub mod describe_topic_partitions {
        pub use broker_api::describe_topic_partitions::handle;
    }

    pub mod describe_user_scram_credentials {
        pub use broker_api::describe_user_scram_credentials::handle;
    }

    pub mod dispatch {
        pub use broker_api::dispatch::Dispatcher;
    }

    pub mod elect_leaders {
        pub use broker_api::elect_leaders::handle;
    }

    pub mod fetch {
        pub use broker_api::fetch::handle;
    }

    pub mod find_coordinator {
        pub use broker_api::find_coordinator::handle;
    }

    pub mod first_users {
        pub use broker_api::first_users::add;
    }

    pub mod group {

        pub mod admin {
            pub use broker_api::group::admin::{delete, describe, describe_consumer, list};
        }

        pub mod members {
            pub use broker_api::group::members::{
                consumer_heartbeat, heartbeat, join, leave, sync,
            };
        }

        pub mod offsets {
            pub use broker_api::group::offsets::{commit, delete, fetch};
        }
    }

    pub mod init_producer_id {
        pub use broker_api::init_producer_id::handle;
    }

    pub mod list_config_resources {
        pub use broker_api::list_config_resources::handle;
    }

    pub mod list_offsets {
        pub use broker_api::list_offsets::handle;
    }

    pub mod list_partition_reassignments {
        pub use broker_api::list_partition_reassignments::handle;
    }

    pub mod login {
        pub use broker_api::login::gate;
    }

    pub mod metadata {
        pub use broker_api::metadata::handle;
    }

    pub mod metrics {
        pub use broker_api::metrics::{ApiMetrics, RequestMetrics};
    }

    pub mod offset_for_leader_epoch {
        pub use broker_api::offset_for_leader_epoch::handle;
    }

    pub mod operations {
        pub use broker_api::operations::{CLUSTER, GROUP, TOPIC, if_asked, told};
    }

    pub mod produce {
        pub use broker_api::produce::handle;
    }

    pub mod producer_ids {
        pub use broker_api::producer_ids::{BLOCK_SIZE, ProducerIds};
    }

    pub mod replica_fetch {
        pub use broker_api::replica_fetch::handle;
    }
}

/// The broker's metrics.
pub mod metrics {
    pub use broker_api::metrics::{ApiMetrics, RequestMetrics};
}

/// Offsets, epochs and ids.
pub mod types {
    pub use broker_base::types::{
        Acks, BrokerEpoch, BrokerId, Compaction, Durability, Endpoint, EpochEnd, LeaderEpoch,
        ListenerKind, Lsn, Offset, PartitionEpoch, ProducerEpoch, ProducerId, ProducerIdAndEpoch,
        Retention, TopicId, TopicPartition, TransactionNumber,
    };
}

/// Simulated machines.
#[cfg(feature = "simulation")]
pub mod sim {
    pub use broker_runtime::sim::{
        Cut, Delay, Fate, Links, Process, ProcessStatus, RuleCount, Watcher, World,
    };

    pub mod net {
        pub use broker_runtime::sim::net::{
            SimListener, SimReadHalf, SimStream, SimWriteHalf, connect,
        };
    }

    pub mod process {
        pub use broker_runtime::sim::process::{
            Fate, OUTSIDE, Process, ProcessStatus, current, machine, on_machine,
        };
    }

    pub mod world {
        pub use broker_runtime::sim::world::{
            Ahead, Cut, Delay, Entered, Links, OUTSIDE, RuleCount, Watcher, World, current, notify,
            tell,
        };
    }
}

/// The time of day, real or simulated.
pub mod clock {
    pub use broker_runtime::clock::unix_millis;
}

/// Tasks and threads.
pub mod exec {
    pub use broker_runtime::exec::{
        between, in_background, release_free_memory, spawn, spawn_runtime, spawn_thread,
    };
}

/// Locks, and their order.
pub mod locks {
    pub use broker_runtime::locks::{
        AsyncGuard, AsyncMutex, Condvar, Entry, Figures, Lock, LockStats, Mutex, MutexGuard,
        REGISTRY, figures, lock_stats, page, rows, taken_here,
    };

    pub mod watchdog {
        pub use broker_runtime::locks::watchdog::{Holder, Report, waits};
        #[cfg(debug_assertions)]
        pub use broker_runtime::locks::watchdog::{reports, ring_after, set_report_threshold};
    }
}

/// The moments at which a simulation can intervene.
pub mod moments {
    pub use broker_runtime::moments::{Moment, reached};
}

/// Files, on disk or in memory.
pub mod storage {
    pub use broker_storage::{File, Storage, is_no_handle, is_no_space, read_small, rewrite};

    pub mod disk {
        pub use broker_storage::disk::Disk;
    }

    pub mod memory {
        pub use broker_storage::memory::{Crash, MemoryStorage};
    }

    pub mod redb_backend {
        pub use broker_storage::redb_backend::RedbFile;
    }

    pub mod room {
        pub use broker_storage::room::{FULL_POLL, Room};
    }
}

/// Consumer groups and their committed offsets.
pub mod group {
    pub use broker_group::{Client, Identity, Joiner};

    pub mod coordinator {}

    pub mod groups {
        pub use broker_group::groups::{Groups, Outcome};
    }

    pub mod offsets {
        pub use broker_group::offsets::{Named, Position};
    }

    pub mod record {
        pub use broker_group::record::{Key, Record, Subject};
    }

    pub mod router {
        pub use broker_coordinator::router::{
            OFFSETS_TOPIC, Router, coordinator_of, offsets_partition, partition_of,
        };
    }

    pub mod transactions {
        pub use broker_coordinator::transactions::{TransactionRouter, coordinator_of};

        pub mod peer_requests {
            pub use broker_coordinator::transactions::peer_requests::{
                PartitionMarker, Verification,
            };
        }
    }

    pub mod turn {
        pub use broker_group::turn::{
            Answer, DelayedResponse, Effects, Refusal, Ticket, Turn, text,
        };
    }
}

/// Record batches, the WAL, and the partitions' logs in it.
pub mod log {
    pub use broker_log::{
        AppendError, Appended, Arrivals, BatchError, BatchHeader, CleanerCheckpoint, EpochEnd,
        LOG_DIR, LogConfig, LogFound, LogIdentity, LogMetrics, LogSnapshot, LogStore, Mended,
        OnHeld, OpenError, PartitionError, PartitionLog, ProducedBatch, ReadError, Records,
        RepairOutcome, Retention, TimestampOffset, TornTail,
    };

    pub mod admission {
        pub use broker_records::admission::{Admission, Inadmissible};
    }

    pub mod batch {
        pub use broker_records::batch::{
            BatchError, BatchHeader, HEADER_LEN, Headers, ProducedBatch, check, headers,
            is_untouched, patch,
        };
    }

    pub mod codec {
        pub use broker_records::codec::{Codec, UnpackError};
    }

    pub mod compaction {
        pub use broker_records::compaction::{
            Filtered, Gap, emptied, envelope, filter, non_transactional,
        };
    }

    pub mod dump {
        pub use broker_log::dump::{
            DumpError, DumpOptions, Found, dump_log, scan_log, scan_log_on,
        };
    }

    #[doc(hidden)]
    pub mod fields {
        pub use broker_records::fields::{Reader, Writer, millis};
    }

    pub mod marker {
        pub use broker_records::marker::{MARKER_SIZE, Marker};
    }

    pub mod metrics {
        pub use broker_log::metrics::{Counter, Histogram, HistogramSnapshot, LogMetrics};
    }

    pub mod records {
        pub use broker_records::records::{Record, UNPACKED_MAX, unpack, walk};
    }
}

/// Cluster metadata: the controller, and the Raft group that runs it.
pub mod meta {
    pub use broker_meta::{
        MetaError, MetaMetrics, MetaNode, MetaOptions, start, start_here, start_with,
    };

    pub mod codec {
        pub use broker_controller::codec::{CodecError, Format};
    }

    pub mod command {
        pub use broker_controller::command::{
            AlterPartition, Applied, Command, FORMAT, LogClaim, MAX_COMMAND_BYTES, MAX_ELECTIONS,
            Rejected,
        };
    }

    pub mod controller {
        pub use broker_controller::controller::{
            Rules, alter, arrive, can_prefer, change_min_isr, create, create_among,
            elect_preferred, elect_unclean, follows_kip_966, leave, lose, reorder, resign,
            supersede,
        };
    }

    pub mod handle {
        pub use broker_meta::handle::{MetadataHandle, Proposal, ProposeError, Quorum};
    }

    pub mod image {
        pub use broker_controller::image::{
            BrokerImage, Configs, Endpoint, METADATA_VERSION, MIN_INSYNC_REPLICAS, MetadataImage,
            OFFSETS_TOPIC, PartitionImage, Profile, Reassignment, Resource,
            TRANSACTION_STATE_TOPIC, TopicImage, is_internal,
        };
    }

    pub mod latest {
        pub use broker_meta::latest::{Latest, Publisher, channel};
    }

    pub mod node {
        pub use broker_meta::node::{
            MetaError, MetaMetrics, MetaNode, MetaOptions, start, start_here, start_over,
            start_with,
        };
    }

    pub mod placement {
        pub use broker_controller::placement::assign;
    }

    pub mod state {
        pub use broker_controller::state::{
            MAX_CLUSTER_PARTITIONS, MAX_PARTITIONS, MAX_PRODUCER_IDS, MetadataState,
            SNAPSHOT_FORMAT,
        };
    }

    pub mod users {
        pub use broker_controller::users::{Credential, Credentials, ScramHash, User, Users};
    }

    pub mod voter_recovery {
        pub use broker_meta::voter_recovery::{
            Age, Floor, Recovery, RecoveryState, Standing, Verdict, Youth,
        };
    }

    #[doc(hidden)]
    pub mod youth {
        pub use broker_meta::voter_recovery::{
            Age, Floor, Recovery, RecoveryState, Standing, Verdict, Youth,
        };
    }

    #[doc(hidden)]
    pub mod told {
        pub use broker_meta::latest::{Latest as Told, Publisher as Teller, channel};
    }
}

/// Listeners and connections.
pub mod net {
    pub use broker_net::{
        ListenerKind, OwnedReadHalf, OwnedWriteHalf, TcpListener, TcpStream, bind, connect,
        stopped, tune,
    };

    pub mod budget {
        pub use broker_net::budget::{
            AnswerBudget, Budget, Held, MinReadRate, Reservation, ResponseBudget,
            ResponseReservation, Room, Scarcity,
        };
    }

    pub mod client {
        pub use broker_net::client::{CallError, Connection, decode_response, encode_request};
    }

    pub mod connection {
        pub use broker_net::connection::{
            Answer, Budget, End, Limits, PendingAnswer, PendingResponse, Response, Service, serve,
        };
    }

    pub mod contain {
        pub use broker_runtime::contain::{Contained, abort_on_other_panics, message};
    }

    pub mod frame {
        pub use broker_net::frame::{
            FrameError, checked_length, length_field, next_capacity, read_body, read_frame,
            read_length, read_more,
        };
    }

    pub mod gate {
        pub use broker_net::gate::{Gate, Stream};
    }

    pub mod listener {
        pub use broker_net::listener::{CountsByListener, Listener, ListenerCounts};
    }

    pub mod transport {
        pub use broker_net::transport::{
            Handshake, ReadHalf, Transport, WriteHalf, plaintext, send,
        };
    }
}

/// Idempotent producers (KIP-98).
pub mod producer {

    pub mod ids {
        pub use broker_api::producer_ids::{BLOCK_SIZE, ProducerIds};
    }

    pub mod state {
        pub use broker_replication::producers::{
            AppendedBatch, BATCHES_REMEMBERED, PRODUCERS_REMEMBERED, ProducerEntry, ProducerStates,
            SequencedBatch, Verdict,
        };
    }
}

/// ISR replication: its rules, and the actors that run them.
pub mod replica {

    pub mod alarm {
        pub use broker_replication::alarm::{AlarmCounts, AlarmWatch, Change, Facts, Limits};
    }

    pub mod assignment {
        pub use broker_replication::assignment::must_discard;
    }

    pub mod changes {
        pub use broker_replica::changes::ViewWatch;
    }

    pub mod cluster {
        pub use broker_replication::cluster::{PartitionMeta, Peer};
    }

    pub mod core {
        pub use broker_replication::core::{Effect, ReplicaCore, Role, Settings};
    }

    pub mod follower {
        pub use broker_replication::follower::{
            FetchAnswer, FetchPosition, FollowStep, Follower, LeaderResponse, LeaderSaid,
        };
    }

    pub mod isr {
        pub use broker_replication::isr::{AlterReply, Attempt, Isr, IsrState, Proposal};
    }

    pub mod leader {
        pub use broker_replication::leader::{
            AppendRefusal, Completion, FetchOutcome, FetchRefusal, FollowerFetch, Leader, diverged,
        };
    }

    pub mod log_facts {
        pub use broker_replication::log_facts::{EpochEnd, LogFacts, end_offset_in};
    }

    pub mod manager {
        pub use broker_replica::manager::{Found, ReplicaManager, Routing, TopicRoute};
    }

    pub mod partition {
        pub use broker_replica::partition::{
            Cleaned, CompactionRequest, FollowOutcome, Inbox, Message, PRODUCERS_TAG, Partition,
            ProduceFailure, ProduceOutcome, Produced, Share, Taken, TransactionRequest,
        };
    }

    pub mod producers {
        pub use broker_replication::producers::{
            AppendedBatch, BATCHES_REMEMBERED, PRODUCERS_REMEMBERED, ProducerEntry, ProducerStates,
            SequencedBatch, Verdict,
        };
    }

    pub mod progress {
        pub use broker_replication::progress::Progress;
    }

    pub mod publication {
        pub use broker_replica::publication::{Observable, Publication, Shows, Wake};
    }

    pub mod repeated_fetches {
        pub use broker_replica::repeated_fetches::RepeatedFetch;
    }

    pub mod routing {
        pub use broker_replica::routing::{Found, Routing, TopicRoute};
    }

    pub mod rules {
        pub use broker_replication::rules::{RULES, Rule, markdown};
    }

    pub mod unclean_recovery {
        pub use broker_replication::unclean_recovery::{RecoveryStep, UncleanRecovery};
    }

    pub mod view {
        pub use broker_replica::view::{
            FollowerView, Isolation, LeadershipView, PartitionView, Published, ReadBound,
            SWEEP_FROM, Seen, ViewParts, VisibleHw,
        };
    }

    pub mod waiters {
        pub use broker_replica::waiters::{ProduceWaiters, Seen};
    }

    pub mod watermark {
        pub use broker_replication::watermark::{FollowerHw, LeaderHw};
    }
}

/// Request framing, parsing and dispatch.
pub mod wire {

    pub mod dispatch {
        pub use broker_api::dispatch::Dispatcher;
    }

    pub mod frame {
        pub use broker_net::frame::{
            FrameError, checked_length, length_field, next_capacity, read_body, read_frame,
            read_length, read_more,
        };
    }

    pub mod header {
        pub use broker_wire::header::{
            Head, RequestError, RequestHead, length_field, response_head, take_head,
        };
    }

    pub mod shape {
        pub use broker_wire::shape::{
            Api, Field, INT8, INT16, INT32, INT64, MAX_ELEMENTS, Row, Shape, ShapeError, UUID,
            always, between, check, check_header_tags, is_known, shape, since, tagged, walk,
        };
    }

    pub mod versions {
        pub use broker_wire::versions::{ApiVersionRange, CLIENT, REPLICATION, find, table};
    }
}
