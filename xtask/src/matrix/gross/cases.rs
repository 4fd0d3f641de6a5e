//! The gross failures: how each is produced, and the verdict that the harness must report.

use checker_verdict::Conclusion::{self, Invalid, Stalled};

use super::defects::Defect;

#[derive(Debug)]
pub(crate) struct Case {
    pub name: &'static str,
    pub about: &'static str,
    pub brokers: u32,
    /// Shell code that the driver runs before it starts a broker. `$DATA` is the data directory,
    /// and `$STARTS` counts this broker's starts from 1. The proxy's defect begins when `trigger`
    /// exists.
    pub before_start: &'static str,
    pub defect: Option<Defect>,
    pub flags: &'static [&'static str],
    pub verdict: Conclusion,
    /// The expected first sentence of the verdict; `*` matches any text.
    pub sentence: &'static str,
}

const FROM_THE_START: &str = "touch trigger";
const AFTER_THE_RESTART: &str = "if [ $STARTS -gt 1 ]; then touch trigger; fi";
const NO_FAULTS: &[&str] = &["--nemesis=none", "--time=2"];
const ONE_KILL: &[&str] = &["--nemesis=kill", "--time=12"];
const SHORT_START_LIMIT: &str = "--start-limit=20s";

const fn by_proxy(
    name: &'static str,
    about: &'static str,
    (before_start, defect): (&'static str, Defect),
    (verdict, sentence): (Conclusion, &'static str),
) -> Case {
    Case {
        name,
        about,
        brokers: 1,
        before_start,
        defect: Some(defect),
        flags: NO_FAULTS,
        verdict,
        sentence,
    }
}

pub(crate) static CASES: [Case; 12] = [
    Case {
        name: "wiped-disks",
        about: "all three brokers come back from the restart with empty disks",
        brokers: 3,
        before_start: "rm -rf $DATA",
        defect: None,
        flags: NO_FAULTS,
        verdict: Invalid,
        sentence: "Invalid: * acknowledged or delivered messages were lost (of * acknowledged); \
             topic * no longer exists.",
    },
    Case {
        name: "old-backup",
        about: "the restart restores a backup that was taken in the middle of the run",
        brokers: 1,
        before_start: "if [ $STARTS = 2 ]; then cp -a $DATA backup; fi; \
                       if [ $STARTS -gt 2 ]; then rm -rf $DATA; cp -a backup $DATA; fi",
        defect: None,
        flags: ONE_KILL,
        verdict: Invalid,
        sentence: "Invalid: * acknowledged or delivered messages were lost*",
    },
    by_proxy(
        "missing-topic",
        "after the restart, Metadata says that the topic does not exist",
        (AFTER_THE_RESTART, Defect::MissingTopic),
        (
            Invalid,
            "Invalid: * acknowledged or delivered messages were lost (of * acknowledged); \
             topic * no longer exists.",
        ),
    ),
    by_proxy(
        "missing-partition",
        "after the restart, Metadata lacks a partition",
        (AFTER_THE_RESTART, Defect::MissingPartition),
        (
            Invalid,
            "Invalid: * acknowledged or delivered messages were lost (of * acknowledged); \
             partition 2 of topic * no longer exists.",
        ),
    ),
    by_proxy(
        "discarded-writes",
        "writes are acknowledged and never stored",
        (FROM_THE_START, Defect::DiscardedWrites),
        (
            Invalid,
            "Invalid: * acknowledged or delivered messages were lost*",
        ),
    ),
    by_proxy(
        "empty-fetches",
        "after the restart, every Fetch response is empty",
        (AFTER_THE_RESTART, Defect::EmptyFetches),
        (
            Stalled,
            "Stalled: nothing is proven lost, but *3 partitions could not be read again; \
             partition 0 was read up to offset 0 of *",
        ),
    ),
    by_proxy(
        "log-start-jump",
        "after the restart, the log starts at offset 100, without retention",
        (AFTER_THE_RESTART, Defect::LogStartAt(100)),
        (
            Invalid,
            "Invalid: * acknowledged or delivered messages were lost (of * acknowledged); \
             the log start offset moved past them, but no deletion explains their loss.",
        ),
    ),
    by_proxy(
        "corrupt-batches",
        "after the restart, fetched batches fail their checksum",
        (AFTER_THE_RESTART, Defect::CorruptBatches),
        (
            Stalled,
            "Stalled: nothing is proven lost, but *3 partitions could not be read again; *_BAD_MSG*",
        ),
    ),
    by_proxy(
        "corrupt-records",
        "after the restart, fetched records are changed under a correct checksum",
        (AFTER_THE_RESTART, Defect::CorruptRecords),
        (
            Invalid,
            "Invalid: * acknowledged or delivered messages were lost, * polled messages were \
             corrupt or never sent*",
        ),
    ),
    Case {
        flags: &["--nemesis=none", "--time=8", "--members=1"],
        ..by_proxy(
            "forgotten-offsets",
            "after the restart, the group has no committed offsets",
            (AFTER_THE_RESTART, Defect::ForgottenOffsets),
            (Invalid, "Invalid: * a group's committed offset decreased."),
        )
    },
    Case {
        name: "never-returns",
        about: "one of three brokers does not come back after a kill",
        brokers: 3,
        before_start: "if [ $STARTS -gt 1 ]; then exit 0; fi",
        defect: None,
        flags: &["--nemesis=kill", "--time=12", SHORT_START_LIMIT],
        verdict: Stalled,
        sentence: "Stalled: broker * did not come back after fault 1 (kill): * is still down.",
    },
    Case {
        name: "never-restarts",
        about: "the only broker does not come back from the restart",
        brokers: 1,
        before_start: "if [ $STARTS -gt 1 ]; then exit 0; fi",
        defect: None,
        flags: &["--nemesis=none", "--time=2", SHORT_START_LIMIT],
        verdict: Stalled,
        sentence: "Stalled: after the restart, broker 1 did not respond at *.",
    },
];
