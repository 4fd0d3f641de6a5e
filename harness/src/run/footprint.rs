//! What a run makes on a cluster: the names, and the same in words for `--dry-run`.

use nemesis::FaultKind;

use crate::args::{RunArgs, Workload};
use harness_cluster::runtime::driver::Driver;
use harness_kafka::secure::claim::{self, Names};
use harness_workload::workload::{committed, topics};

/// The topics of the workload; `name` makes the first part of one from its sort.
pub fn main_topics(args: &RunArgs, name: impl Fn(&str) -> String) -> Vec<String> {
    let (word, count) = match args.workload {
        Workload::LargeBatch => ("large", args.repeat),
        _ => ("batch", 1),
    };
    (0..count)
        .map(|number| format!("{}.{number}", name(word)))
        .collect()
}

/// Everything that may be made, with those topics.
pub fn names(args: &RunArgs, main: &[String]) -> Names {
    let sides = topics::names(&main[0]).filter(|_| args.change_topics);
    Names {
        topics: main.iter().cloned().chain(sides).collect(),
        groups: args
            .has_group()
            .then(|| committed::group_of(&main[0]))
            .into_iter()
            .collect(),
    }
}

/// What will be done to somebody else's cluster.
pub fn described(args: &RunArgs, driver: Option<&dyn Driver>) -> String {
    let stem = claim::pattern(&args.clients.prefix);
    let main = main_topics(args, |word| format!("{stem}{word}"));
    let Names { topics, groups } = names(args, &main);
    let first = &main[0];
    let more = match topics.len() - 1 {
        0 => String::new(),
        more => format!(", and up to {more} more, to {}", topics[more]),
    };
    let mut steps = vec![
        format!(
            "create topic {first} ({} partitions, up to {} replicas){more}",
            args.partitions(),
            args.replication_factor()
        ),
        format!(
            "write and read at least {} messages of {} to {} bytes",
            args.messages(),
            args.size.start(),
            args.size.end()
        ),
    ];
    steps.extend(
        groups
            .iter()
            .map(|group| format!("join group {group}, and commit its offsets")),
    );
    if args.transactions {
        steps.push(format!(
            "use the transactional ids {first}-txn-N, which cannot be removed, and expire"
        ));
    }
    if let Some(driver) = driver {
        steps.push("start brokers that are down, and stop those again at the end".to_owned());
        steps.push(format!(
            "do the faults of the schedule ({})",
            args.nemesis()
        ));
        if driver.offers(FaultKind::Kill) {
            steps.push("KILL ALL BROKERS at once, and start them again".to_owned());
        }
    }
    steps.push(match args.keep {
        true => "leave its topics and groups there (--keep)".to_owned(),
        false => "remove its topics and groups".to_owned(),
    });
    steps.push(format!(
        "remove those that killed runs in {} left there, and touch no others",
        args.out.display()
    ));
    let cluster = match driver {
        Some(driver) => format!("of {}", driver.name()),
        None => format!("at {}", args.bootstrap.as_deref().unwrap_or_default()),
    };
    format!(
        "On the cluster {cluster} a run will\n  {}",
        steps.join("\n  ")
    )
}
