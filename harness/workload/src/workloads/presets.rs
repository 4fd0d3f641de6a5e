//! Workloads that only change the defaults of flags, and `large-batch`, which has a main phase of
//! its own in the run loop.

use super::Definition;

pub const BATCH: Definition = Definition {
    name: "batch",
    help: "Producers and consumers at a rate, in batches, for a while",
    about: "producers and consumers at a rate, in batches of 5,000, with a trickle of small ones",
    defaults: &[],
    activity: None,
};

pub const LARGE_BATCH: Definition = Definition {
    name: "large-batch",
    help: "One batch of 5,000 messages into a fresh topic, read at once: the test that found the \
           bug this project began with",
    about: "one batch of 5,000 into a fresh topic, read at once",
    ..BATCH
};

pub const HOT_PARTITION: Definition = Definition {
    name: "hot-partition",
    help: "Most messages go to one partition",
    about: "nine of ten messages of large batches go to one partition",
    defaults: &[("hot", "0.9")],
    ..BATCH
};

pub const SLOW_CONSUMERS: Definition = Definition {
    name: "slow-consumers",
    help: "Half of the consumers read slowly, and far behind the end",
    about: "half of the consumers pause after each poll, and read far behind the end",
    defaults: &[("consumers", "4"), ("slow-consumers", "2")],
    ..BATCH
};

pub const LARGE_MESSAGES: Definition = Definition {
    name: "large-messages",
    help: "Few messages of up to 900 kB",
    about: "payloads of 100 kB to 900 kB, in batches of 10",
    defaults: &[
        ("size", "100000..900000"),
        ("batch", "10"),
        ("messages", "600"),
        ("trickles", "0"),
    ],
    ..BATCH
};

pub const MANY_PARTITIONS: Definition = Definition {
    name: "many-partitions",
    help: "Two hundred partitions",
    about: "200 partitions, of which most batches meet all",
    defaults: &[("partitions", "200")],
    ..BATCH
};

pub const GROUP: Definition = Definition {
    name: "group",
    help: "Consumers are members of a group",
    about: "consumers are members of a group and commit what they have read",
    defaults: &[("sub-via", "subscribe"), ("consumers", "3")],
    ..BATCH
};

pub const TRANSACTIONS: Definition = Definition {
    name: "transactions",
    help: "Batches are transactions (of a broker that has them)",
    about: "batches are transactions, of which one in ten is aborted on purpose; needs --target \
            kafka, or somebody else's cluster",
    defaults: &[("transactions", "true"), ("batch", "500")],
    ..BATCH
};

pub const CLOSED_LOOP: Definition = Definition {
    name: "closed-loop",
    help: "Each producer sends its next batch when the last one is acknowledged, as fast as it can",
    about: "the next batch follows the last one's acknowledgements: as fast as it goes",
    defaults: &[("rate", "0"), ("batch", "500")],
    ..BATCH
};
