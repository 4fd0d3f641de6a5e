//! The topics and groups that a run creates, and their description for `--dry-run`.

use nemesis_core::FaultKind;

use harness_kafka::secure::claim::{self, Names};
use harness_workload::workloads::{Workload, activities};

use crate::config::Config;

/// The workload's topics. `name` builds the start of a topic's name from its kind.
pub(crate) fn main_topics(config: &Config, name: impl Fn(&str) -> String) -> Vec<String> {
    let (word, count) = match config.workload.workload {
        Workload::LargeBatch => ("large", config.workload.repeat),
        // Processors write to a second topic.
        _ => ("batch", 1 + u32::from(config.workload.processors() > 0)),
    };
    (0..count)
        .map(|number| format!("{}.{number}", name(word)))
        .collect()
}

/// All topics and groups that a run with these main topics may create.
pub(crate) fn names(config: &Config, main: &[String]) -> Names {
    let mut all = Names::default();
    // With `--topic`, the main topic's name only begins the other names.
    if config.workload.existing_topic().is_none() {
        all.topics = main.to_vec();
    }
    for activity in activities(&config.workload) {
        let Names { topics, groups } = activity.may_create(&main[0]);
        all.topics.extend(topics);
        all.groups.extend(groups);
    }
    all
}

/// Describes what a run will do to an external cluster.
#[must_use]
pub fn describe(config: &Config) -> String {
    let driver = config.cluster.open_driver.as_ref().map(|it| &it.driver);
    let stem = claim::pattern(&config.clients.prefix);
    let main = main_topics(config, |word| format!("{stem}{word}"));
    let Names { topics, groups } = names(config, &main);
    let first = &main[0];
    let more = match topics.len().saturating_sub(1) {
        0 => String::new(),
        more => format!(", and up to {more} more, to {}", topics[more]),
    };
    let existing = config.workload.existing_topic();
    let mut steps = vec![
        match existing {
            Some(name) => format!("append to the existing topic {name}, where its records stay"),
            None => format!(
                "create topic {first} ({} partitions, up to {} replicas){more}",
                config.topic.partitions, config.topic.replication_factor
            ),
        },
        format!(
            "write and read at least {} messages of {} to {} bytes",
            config.workload.messages,
            config.workload.size.start(),
            config.workload.size.end()
        ),
    ];
    steps.extend(
        groups
            .iter()
            .map(|group| format!("join group {group}, and commit its offsets")),
    );
    let mut named = config.workload.application_topics(first).all();
    named.retain(|it| !it.starts_with(first));
    if !named.is_empty() {
        let existing = match config.workload.application.allows_existing {
            true => "append to those that exist",
            false => "stop if one exists",
        };
        steps.push(format!(
            "create the topics {}, and remove those at the end; {existing}",
            named.join(", ")
        ));
    }
    steps.extend(
        config
            .workload
            .command()
            .map(|it| format!("run `{it}`, and leave whatever that creates")),
    );
    if config.workload.transactions {
        steps.push(format!(
            "use the transactional ids {first}-txn-N, which cannot be removed, and expire"
        ));
    }
    if let Some(driver) = driver {
        steps.push("start brokers that are down, and stop those again at the end".to_owned());
        steps.push(format!("inject the scheduled faults ({})", config.nemesis));
        if driver.why_not(FaultKind::Kill).is_none() {
            steps.push("KILL ALL BROKERS at once, and start them again".to_owned());
        }
    }
    for kind in config.nemesis.split(',').filter_map(|it| it.parse().ok()) {
        steps.extend(match kind {
            FaultKind::Reassign => Some(format!(
                "move the replicas of {first}, and of no other topic"
            )),
            FaultKind::Upgrade => {
                Some("UPGRADE EVERY BROKER with the driver's commands".to_owned())
            }
            FaultKind::AddBroker => {
                Some("ADD AND DECOMMISSION A BROKER with the driver's commands".to_owned())
            }
            _ => None,
        });
    }
    steps.extend(crate::replicas::Method::of(config).footprint(config));
    let own = existing.map_or("topics and groups", |_| "groups");
    steps.push(match config.keep {
        true => format!("leave its {own} there (--keep)"),
        false => format!("remove its {own}"),
    });
    steps.push(format!(
        "remove those that killed runs in {} left there, and touch no others",
        config.out.display()
    ));
    let cluster = match driver {
        Some(driver) => format!("of {}", driver.name()),
        None => format!(
            "at {}",
            config.cluster.bootstrap.as_deref().unwrap_or_default()
        ),
    };
    format!(
        "On the cluster {cluster} a run will\n  {}",
        steps.join("\n  ")
    )
}
