//! Clock faults on Apache Kafka with libfaketime, measured by the broker's own timestamps. The
//! harness is killed during the last one.
//!
//! It needs the image of `targets/kafka/build-image.sh`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use harness_cluster::runtime::docker::clocks;
use harness_cluster::runtime::{Program, RuntimeKind};
use tokio::time::Instant;

use crate::effects::{UNTIL_KILLED_MS, execute, table_of};
use crate::killed::{DIR, folder, heal, kill, left_in_docker, run_of, until_effective};
use crate::stage::{self, Stage, every_clock_action};

/// Three JVMs start at once on a busy machine.
const UP_WITHIN: Duration = Duration::from_secs(120);

pub fn in_apache_kafka(test: &str) {
    let kind = RuntimeKind::Docker;
    stage::block_on(clocks::examine()).expect("the image has libfaketime");
    if let Some(dir) = std::env::var_os(DIR) {
        return stage::block_on(each_and_hold_the_last(&PathBuf::from(dir)));
    }
    stage::agent();
    let parent = tempfile::tempdir().unwrap();
    let dir = folder(parent.path(), kind);
    let run = run_of(&dir);
    kill(until_effective(stage::rerun(test), "clock", &dir));
    assert!(!left_in_docker(&run).is_empty());
    heal(&dir);
    assert_eq!(left_in_docker(&run), Vec::<String>::new());
    assert!(
        !dir.join("data").exists(),
        "the files of its clocks are left"
    );
}

async fn each_and_hold_the_last(dir: &Path) {
    let begun = Instant::now();
    let run = run_of(dir);
    let what = (Program::Kafka, false, false);
    let stage = Stage::made(RuntimeKind::Docker, dir, &run, what, &stage::agent()).await;
    for node in stage.cluster.nodes() {
        while let Err(why) = stage.cluster.read_clock(node).await {
            assert!(begun.elapsed() < UP_WITHIN, "{why}");
            tokio::time::sleep(Duration::from_millis(200)).await; // a poll's pause
        }
    }
    let mut actions = every_clock_action();
    eprintln!("{}", table_of(&stage, begun, actions.clone()).await);
    let (_, last) = actions.remove(0);
    let execution = execute(&stage, &last, UNTIL_KILLED_MS).await;
    panic!("it was to be killed: {execution:?}");
}
