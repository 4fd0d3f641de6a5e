//! Workloads that only change the defaults of flags, and `large-batch`, which has a main phase of
//! its own in the run loop.

use super::Definition;

pub const BATCH: Definition = Definition {
    name: "batch",
    help: "Producers send batches at a steady rate while consumers read them",
    about: "batches of 5,000 messages at a steady rate, with small batches in between",
    defaults: &[],
    activity: None,
};

pub const LARGE_BATCH: Definition = Definition {
    name: "large-batch",
    help: "One batch of 5,000 messages into a new topic, read back immediately",
    about: "one batch of 5,000 messages into a new topic, read back immediately",
    ..BATCH
};

pub const HOT_PARTITION: Definition = Definition {
    name: "hot-partition",
    help: "Most messages go to one partition",
    about: "90 % of the messages in large batches go to one partition",
    defaults: &[("hot", "0.9")],
    ..BATCH
};

pub const SLOW_CONSUMERS: Definition = Definition {
    name: "slow-consumers",
    help: "Half of the consumers read slowly, and lag far behind the high watermark",
    about: "half of the consumers pause after each poll, and lag far behind the high watermark",
    defaults: &[("consumers", "4"), ("slow-consumers", "2")],
    ..BATCH
};

pub const LARGE_MESSAGES: Definition = Definition {
    name: "large-messages",
    help: "A few messages of up to 900 kB",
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
    about: "200 partitions; most batches write to all of them",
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
    help: "Each batch is a transaction",
    about: "each batch is a transaction, and one in ten is aborted on purpose",
    defaults: &[("transactions", "true"), ("batch", "500")],
    ..BATCH
};

pub const CLOSED_LOOP: Definition = Definition {
    name: "closed-loop",
    help: "Each producer sends its next batch as soon as the last one is acknowledged",
    about: "each producer sends its next batch as soon as the last one is acknowledged",
    defaults: &[("rate", "0"), ("batch", "500")],
    ..BATCH
};
