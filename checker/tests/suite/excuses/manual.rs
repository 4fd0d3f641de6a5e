//! The list in `docs/excuses.md`, which is generated from the definitions, and its examples.

use checker::api::Conclusion;
use checker_analysis::excuses::{Definition, Excuse, Lack};
use checker_history::fatal_errors::Cause;

use super::{Sample, excuses, tests_folder};

const BEGIN: &str =
    "<!-- UPDATE_DOCS=1 cargo test -p checker --test suite excuses::manual writes the rest. -->\n";

fn example(name: &str) -> Sample {
    Sample::read(&tests_folder().join(format!("{name}.jsonl"))).expect("a good history")
}

#[test]
fn every_excuse_has_a_history_inside_it_and_one_outside() {
    for definition in Excuse::ALL.iter().map(|it| it.definition()) {
        let (name, inside) = (definition.name, example(definition.inside).check());
        assert_eq!(
            inside.verdict,
            Conclusion::Valid,
            "{name}: {}",
            inside.sentence
        );
        assert!(
            excuses(&inside).contains(name),
            "{name}: {:?}",
            excuses(&inside)
        );
        let outside = example(definition.outside).check();
        assert_eq!(
            outside.verdict,
            Conclusion::Invalid,
            "{name}: {}",
            outside.sentence
        );
    }
}

/// The excuses that follow from one setting or feature of Kafka.
struct Group {
    heading: &'static str,
    reasoning: &'static str,
    excuses: &'static [Excuse],
}

const GROUPS: &[Group] = &[
    Group {
        heading: "Retention",
        reasoning: "`retention.ms` and `retention.bytes` tell a broker to delete the start of a \
                    log, so old records may be missing, but only records that had reached one of \
                    these limits.",
        excuses: &[
            Excuse::RetentionByAge,
            Excuse::RetentionByClock,
            Excuse::RetentionBySize,
        ],
    },
    Group {
        heading: "DeleteRecords",
        reasoning: "A client may ask for records to be deleted. Kafka acknowledges the request \
                    before the new log start offset is durable on every replica, so deleted \
                    records can also come back.",
        excuses: &[
            Excuse::Request,
            Excuse::StableLogStart,
            Excuse::LogStartInCrash,
            Excuse::LogStartOfNewLeader,
        ],
    },
    Group {
        heading: "Compacted topics",
        reasoning: "With `cleanup.policy=compact`, Kafka promises to keep only the latest record \
                    of each key, and keeps a tombstone only for `delete.retention.ms`.",
        excuses: &[Excuse::Compaction, Excuse::TombstoneExpiry],
    },
    Group {
        heading: "Producers with acks=1 or acks=0",
        reasoning: "With `acks=1`, the leader acknowledges a message without waiting for its \
                    followers, so the message can be lost with that leader. With `acks=0`, no \
                    broker acknowledges the message at all.",
        excuses: &[
            Excuse::Unreplicated,
            Excuse::Unsynced,
            Excuse::MoveOfOnlyReplica,
            Excuse::NoAcknowledgement,
        ],
    },
    Group {
        heading: "One in-sync replica, or unclean elections",
        reasoning: "Even `acks=all` protects a record only if a replica that has the record \
                    becomes the next leader. `min.insync.replicas=1` and \
                    `unclean.leader.election.enable=true` each give up that guarantee.",
        excuses: &[Excuse::OnlyCopy, Excuse::UncleanElection],
    },
    Group {
        heading: "Idempotence",
        reasoning: "A broker recognises a retry by its producer id, epoch and sequence number. If \
                    the producer sends no such numbers, changes its epoch, or is unknown to the \
                    leader, the retry is stored again.",
        excuses: &[
            Excuse::NotIdempotent,
            Excuse::EpochBump,
            Excuse::ForgottenProducer,
        ],
    },
    Group {
        heading: "Consumer groups",
        reasoning: "After a rebalance, a member resumes at the group's committed offset instead of \
                    its own position. The coordinator stores commits in the order in which they \
                    arrive, which need not be the order in which they were sent.",
        excuses: &[Excuse::Rebalance, Excuse::LateOffsetCommit],
    },
    Group {
        heading: "Transactions",
        reasoning: "A coordinator must fence a producer that has a successor or exceeds \
                    `transaction.timeout.ms`. Only consumers with `isolation.level=read_committed` \
                    are shielded from open and aborted transactions.",
        excuses: &[
            Excuse::Fencing,
            Excuse::TimeoutByClock,
            Excuse::ReadUncommitted,
        ],
    },
    Group {
        heading: "Transaction version 1",
        reasoning: "Before KIP-890, consecutive transactions of a producer share one epoch. A \
                    coordinator therefore cannot tell a delayed EndTxn request from a request to \
                    end the current transaction.",
        excuses: &[Excuse::LateAbort, Excuse::LateCommit],
    },
    Group {
        heading: "Stale responses under any settings",
        reasoning: "Brokers learn of elections asynchronously, so a broker that was deposed or has \
                    just restarted may respond from outdated state.",
        excuses: &[Excuse::DeposedLeader, Excuse::MetadataReplay],
    },
    Group {
        heading: "Expiry",
        reasoning: "A broker forgets offsets, transactional ids and producers that have been idle \
                    for a configured time. The checker takes that time from `broker-config`, or \
                    else assumes Kafka's default.",
        excuses: &[
            Excuse::OffsetExpiry,
            Excuse::TransactionalIdExpiry,
            Excuse::ProducerExpiry,
        ],
    },
    Group {
        heading: "Fatal errors",
        reasoning: "A correct broker returns an error that ends a client only for a reason. \
                    [The table of codes](fatal-errors.md#the-codes) says which reasons each code \
                    accepts.",
        excuses: &[
            Excuse::Error(Cause::Injection),
            Excuse::Error(Cause::Fencing),
            Excuse::Error(Cause::LateEndTxn),
            Excuse::Error(Cause::UnopenedTransaction),
            Excuse::Error(Cause::OwnAbort),
            Excuse::Error(Cause::LaterEpoch),
            Excuse::Error(Cause::RivalInstance),
            Excuse::Error(Cause::DelayedRequest),
            Excuse::Error(Cause::Failover),
            Excuse::Error(Cause::BrokenDisk),
            Excuse::Error(Cause::WrongClock),
            Excuse::Error(Cause::TimestampLimit),
            Excuse::Error(Cause::RemovedRecords),
            Excuse::Error(Cause::ExpiredProducer),
            Excuse::Error(Cause::CompactedTopic),
            Excuse::Error(Cause::ChangedTopic),
            Excuse::Error(Cause::NoEarlierSuccess),
            Excuse::Error(Cause::NewerRequest),
        ],
    },
];

#[test]
fn every_excuse_is_in_one_group() {
    let mut grouped = Vec::new();
    for group in GROUPS {
        grouped.extend_from_slice(group.excuses);
    }
    grouped.sort_unstable();
    assert_eq!(grouped, Excuse::ALL);
}

fn section(definition: &Definition) -> String {
    let Definition {
        name,
        what,
        only_if,
        refuted_if,
        source,
        inside,
        outside,
        ..
    } = definition;
    let class = if definition.is_harmful {
        "harmful"
    } else {
        "ordinary behaviour"
    };
    format!(
        "\n### `{name}`\n\n**{what}** This is {class}.\n\nConditions: {only_if}\n\n\
         Refuted: {refuted_if}\n\n\
         Source: {source}. Example histories: [excused](../checker/tests/{inside}.jsonl), \
         [not excused](../checker/tests/{outside}.jsonl).\n"
    )
}

fn group_section(group: &Group) -> String {
    let mut text = format!("\n## {}\n\n{}\n", group.heading, group.reasoning);
    for excuse in group.excuses {
        text.push_str(&section(excuse.definition()));
    }
    text
}

fn generated_part() -> String {
    let groups = String::from_iter(GROUPS.iter().map(group_section));
    let lacks = Lack::ALL
        .iter()
        .map(|it| format!("| `{}` | {} |\n", it.name(), it.says()));
    format!(
        "{groups}\n## What a history can lack\n\n\
         | name | why a message is not judged, and what to record |\n|---|---|\n{}",
        String::from_iter(lacks)
    )
}

#[test]
fn the_page_about_excuses_is_true() {
    let path = tests_folder().join("../../docs/excuses.md");
    let page = std::fs::read_to_string(&path).expect("the page");
    let (written, _) = page
        .split_once(BEGIN)
        .expect("the mark of the generated part");
    let expected = format!("{written}{BEGIN}{}", generated_part());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, &expected).expect("it can be written");
    }
    assert!(
        page == expected,
        "docs/excuses.md is out of date: UPDATE_DOCS=1 writes it"
    );
}

#[test]
fn a_search_may_be_early_by_the_declared_tolerance_and_no_more() {
    // The record that this history finds has the timestamp 10.
    let is_reported = |timestamp: i64| {
        let mut sample = example("gallery/kafka/search-too-early/bad");
        sample.config().expect("it has settings")["search-tolerance"] = 5.into();
        for event in &mut sample.events {
            if event["f"] == "offset-for-time" {
                event["value"]["at"] = timestamp.into();
            }
        }
        sample.check().totals.contains_key("search-too-early")
    };
    assert!(!is_reported(15));
    assert!(is_reported(16));
}

#[test]
fn without_leaders_only_a_crash_excuses_a_loss_with_acks_1() {
    let verdict_after = |fault: &str| {
        let mut sample = example("hard-cases/acks1-one-replica-lost-with-power");
        let config = sample.config().expect("it has settings");
        config["leaderless"] = true.into();
        config["replication-factor"] = 3.into();
        for event in &mut sample.events {
            if event["process"] == "nemesis" {
                event["f"] = fault.into();
                event["value"]["fault"] = fault.into();
            }
        }
        sample.check().verdict
    };
    assert_eq!(verdict_after("kill"), Conclusion::Valid);
    assert_eq!(verdict_after("pause"), Conclusion::Invalid);
}

#[test]
fn with_shared_storage_no_broker_has_the_only_copy() {
    let mut sample = example("hard-cases/one-copy-lost-with-power");
    sample.config().expect("it has settings")["durability"] = "shared".into();
    assert_eq!(sample.check().verdict, Conclusion::Invalid);
}
