//! The released items of the inner crates that need no adapter, each by its name.

pub mod artifacts {
    pub use harness_cluster::artifacts::{
        Artifacts, Choice, Executable, FindError, Role, Wanted, find, lacks_flag, lacks_groups,
    };

    pub mod executable {
        pub use harness_cluster::artifacts::executable::{Executable, Role};
    }

    pub mod libraries {
        pub use harness_cluster::artifacts::libraries::{Libraries, of};
    }
}

pub mod called {
    pub use harness_base::invocation::{
        CALLED, PROGRAM_NAME_VARIABLE, called, executable, program_name,
    };
}

pub mod ci {
    pub use harness_results::ci::{FailOn, Shard, ShardFlag};

    pub mod github {
        pub use harness_results::ci::github::{Annotation, report, tell};
    }
}

pub mod clients {
    pub use harness_workload::clients::{
        Acks, Asked, AssignmentChange, BatchOutcome, BatchProducer, Breach, Breaches,
        ClientIdentity, ClientOptions, ClientSettings, ClientSlot, ClientSlots, DeliveryOutcome,
        Ended, ErrorSummary, Fate, GroupReader, Library, LogReader, Manners, Member, Moved,
        NotCommitted, OffsetReset, Outgoing, Place, Places, Producer, ProtocolViolation,
        ProtocolViolations, ReadError, ReadProblem, Reader, Received, TransactionError,
        TransactionalProducer, Who, WriteKind, beside, code_name, code_text, conclude,
        expect_ready, finished, run_concurrently,
    };

    #[doc(hidden)]
    pub mod apart {
        pub use harness_workload::clients::apart::{
            Apart, ClientSlot, ClientSlots, Place, Places, SlotOccupant, SubprocessClient, Tenant,
            obey_orders, serve,
        };
    }

    pub mod crash {
        pub use harness_workload::clients::crash::next;
    }

    pub mod own {
        pub use harness_workload::clients::own::{OwnMember, OwnProducer, OwnReader, SESSION};

        pub mod classify {
            pub use harness_workload::clients::own::classify::{
                Meaning, NO_ANSWER, NO_RESPONSE, Next, code_of, produce_error,
            };
        }
    }

    pub mod subprocess {
        pub use harness_workload::clients::subprocess::{
            Apart, ClientSlot, ClientSlots, Place, Places, SlotOccupant, SubprocessClient, Tenant,
            obey_orders, serve,
        };
    }
}

pub mod exit {
    pub use harness_base::exit::{Exit, exit_of, table};
}

pub mod history {
    pub use harness_base::history::{
        Event, FINAL_PHASE, HistoryError, Kind, Memory, OnlineChecker, Polled, Process, Recorder,
        RecorderThread, Sent, Sentry, Value, Violation, append_failure, in_memory, start,
        start_watched,
    };
}

pub mod kafka {
    pub use harness_kafka::kafka::{
        Assignment, Batch, BrokerView, Brokers, ClusterView, Codec, Conn, ConsumerAssignment,
        Coordinated, Coordinator, CoordinatorKey, CreateTopic, DescribeQuorumUnsupported,
        GroupError, Membership, OffsetSpec, PartitionOffsets, PartitionView, QuestionUnknown,
        QuorumLeader, RandomVersions, RequestError, Sequence, Share, Sought, Stored,
        TransactionCoordinator, TransactionVersion, VersionLimits, alter_setting, api_name,
        batch_of, create_clocks, create_topic, delete_topic, delete_topics, describe_cluster,
        find_coordinator, is_permanent, list_offsets, most, most_common, name_of, newest,
        offset_at, quorum_leader, setting_of, time_of_day, touch_topic, unused_versions,
    };
}

pub mod located {
    pub use harness_base::source::{Mistake, SourceError, Text, read, sort, type_name, word};
}

pub mod metrics {
    pub use harness_kafka::metrics::{get, scrape};
}

pub mod output {
    pub use harness_base::output::{
        Lines, above_status, check_stdout, colours, divert, for_the_log, on_github, said,
        set_status, told, undivert, write_stderr,
    };
}

pub mod resolve_path {
    pub use harness_base::source::{Mistake, SourceError, Text, read, sort, type_name, word};
}

pub mod roles {
    pub use harness_run::roles::MetadataRoles;
}

pub mod sampler {
    pub use harness_workload::sampler::{End, Ends, Ranges, Sampler, spawn_metrics};
}

pub mod secure {
    pub use harness_kafka::secure::{Access, Keys, Source};

    pub mod admission {
        pub use harness_kafka::secure::admission::{check, probe};
    }

    pub mod claim {
        pub use harness_kafka::secure::claim::{Claim, Names, heal, pattern};
    }

    pub mod concealed {
        pub use harness_kafka::secure::concealed::{
            VARIABLES, recover, value, variable, wipe_command_line, word,
        };
    }

    pub mod private {
        pub use harness_kafka::secure::private::{PrivateDir, remove_abandoned};
    }
}

pub mod seed {
    pub use harness_base::seed::{Use, activity_stream, fresh, mix, plan_stream, stream};
}

pub mod value {
    pub use harness_base::payload::{
        Corrupt, Identity, MIN_BYTES, NUMBERED, PER_PREFIX, VERIFIABLE, decode, encode,
        first_number, is_of_run, of_deleted_topic,
    };
}

pub mod workload {
    pub use harness_workload::traffic::{Clients, Stats};

    pub mod committed {
        pub use harness_workload::traffic::committed::{begin, group_of, read_back};
    }

    pub mod consumers {
        pub use harness_workload::traffic::consumers::{
            POLL, assign, pause, poll, run, share, spawn,
        };
    }

    pub mod drain {
        pub use harness_workload::traffic::drain::{Drained, Ranges, Waits, drain, drain_sampled};
    }

    pub mod large_batch {
        pub use harness_workload::traffic::large_batch::{LargeBatch, run_once};
    }

    pub mod members {
        pub use harness_workload::traffic::members::{MemberChurn, Whims, group_of, run, spawn};
    }

    pub mod pace {
        pub use harness_workload::traffic::pace::Pace;
    }

    pub mod plan {
        pub use harness_workload::traffic::plan::{Plan, PlanSpec};
    }

    pub mod probe {
        pub use harness_workload::traffic::probe::write_everywhere;
    }

    pub mod producers {
        pub use harness_workload::traffic::producers::{
            concluded, invoked, run, send, spawn, with_record_keys,
        };
    }

    pub mod reread {
        pub use harness_workload::traffic::reread::count;
    }

    pub mod shared {
        pub use harness_workload::traffic::shared::SharedTopic;
    }

    pub mod threads {
        pub use harness_workload::traffic::threads::spawn;
    }

    pub mod throttling {
        pub use harness_workload::traffic::throttling::{Api, Throttling};
    }

    pub mod topics {
        pub use harness_workload::traffic::topics::{Changed, change, inspect, names};
    }

    pub mod transactions {
        pub use harness_workload::traffic::transactions::{Writer, id_of, spawn};
    }
}
