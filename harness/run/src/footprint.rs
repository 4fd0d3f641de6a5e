//! The topics and groups that a run creates.

use harness_kafka::secure::claim::Names;
use harness_workload::workloads::{Workload, activities};

use crate::config::Config;
use crate::flags;

/// The workload's topics. `name` builds the start of a topic's name from its kind.
pub(crate) fn main_topics(config: &Config, name: impl Fn(&str) -> String) -> Vec<String> {
    let (word, count) = match config.get(&flags::WORKLOAD) {
        Workload::LargeBatch => ("large", config.get(&flags::REPEAT)),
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

/// The first main topic of a run whose names begin with `stem`, and all that it may create.
pub fn planned_names(config: &Config, stem: &str) -> (String, Names) {
    let mut main = main_topics(config, |word| format!("{stem}{word}"));
    let all = names(config, &main);
    (main.swap_remove(0), all)
}
