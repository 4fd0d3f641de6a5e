//! Shapes of the admin requests for topics, configs, leaders and users.

use super::Field::{Blob, Nullable, Structs, Text, Values};
use super::{INT8, INT32, Row, Shape, UUID, always, between, since};

/// Topics by name, each with a list of partition indexes.
const PARTITIONS: Row = always(Structs(&[always(Text), always(Values(&INT32))]));

pub(super) const DELETE_TOPICS: Shape = Shape {
    flexible_since: 4,
    rows: &[
        since(6, Structs(&[always(Text), always(UUID)])),
        between(0, 5, Values(&Text)),
        always(INT32),
    ],
};

pub(super) const ALTER_CONFIGS: Shape = Shape {
    flexible_since: 2,
    rows: &[
        always(Structs(&[
            always(INT8),
            always(Text),
            always(Structs(&[always(Text), always(Text)])),
        ])),
        always(INT8),
    ],
};

pub(super) const ALTER_REPLICA_LOG_DIRS: Shape = Shape {
    flexible_since: 2,
    rows: &[always(Structs(&[always(Text), PARTITIONS]))],
};

pub(super) const DESCRIBE_LOG_DIRS: Shape = Shape {
    flexible_since: 2,
    rows: &[PARTITIONS],
};

pub(super) const CREATE_PARTITIONS: Shape = Shape {
    flexible_since: 2,
    rows: &[
        always(Structs(&[
            always(Text),
            always(INT32),
            always(Structs(&[always(Values(&INT32))])),
        ])),
        always(INT32),
        always(INT8),
    ],
};

pub(super) const ELECT_LEADERS: Shape = Shape {
    flexible_since: 2,
    rows: &[since(1, INT8), PARTITIONS, always(INT32)],
};

pub(super) const INCREMENTAL_ALTER_CONFIGS: Shape = Shape {
    flexible_since: 1,
    rows: &[
        always(Structs(&[
            always(INT8),
            always(Text),
            always(Structs(&[always(Text), always(INT8), always(Text)])),
        ])),
        always(INT8),
    ],
};

pub(super) const ALTER_PARTITION_REASSIGNMENTS: Shape = Shape {
    flexible_since: 0,
    rows: &[
        always(INT32),
        since(1, INT8),
        always(Structs(&[
            always(Text),
            always(Structs(&[always(INT32), always(Values(&INT32))])),
        ])),
    ],
};

pub(super) const LIST_PARTITION_REASSIGNMENTS: Shape = Shape {
    flexible_since: 0,
    rows: &[always(INT32), PARTITIONS],
};

pub(super) const DESCRIBE_QUORUM: Shape = Shape {
    flexible_since: 0,
    rows: &[always(Structs(&[
        always(Text),
        always(Structs(&[always(INT32)])),
    ]))],
};

pub(super) const LIST_CONFIG_RESOURCES: Shape = Shape {
    flexible_since: 0,
    rows: &[since(1, Values(&INT8))],
};

pub(super) const DESCRIBE_TOPIC_PARTITIONS: Shape = Shape {
    flexible_since: 0,
    rows: &[
        always(Structs(&[always(Text)])),
        always(INT32),
        always(Nullable(&[always(Text), always(INT32)])),
    ],
};

pub(super) const SASL_HANDSHAKE: Shape = Shape {
    flexible_since: i16::MAX,
    rows: &[always(Text)],
};

pub(super) const SASL_AUTHENTICATE: Shape = Shape {
    flexible_since: 2,
    rows: &[always(Blob)],
};

pub(super) const DESCRIBE_USER_SCRAM_CREDENTIALS: Shape = Shape {
    flexible_since: 0,
    rows: &[always(Structs(&[always(Text)]))],
};

pub(super) const ALTER_USER_SCRAM_CREDENTIALS: Shape = Shape {
    flexible_since: 0,
    rows: &[
        always(Structs(&[always(Text), always(INT8)])),
        always(Structs(&[
            always(Text),
            always(INT8),
            always(INT32),
            always(Blob),
            always(Blob),
        ])),
    ],
};

pub(super) const DESCRIBE_CLIENT_QUOTAS: Shape = Shape {
    flexible_since: 1,
    rows: &[
        always(Structs(&[always(Text), always(INT8), always(Text)])),
        always(INT8),
    ],
};

/// An ACL binding, or a filter for them: resource type, name and pattern type, principal, host,
/// operation and permission.
const ACL: &[Row] = &[
    always(INT8),
    always(Text),
    always(INT8),
    always(Text),
    always(Text),
    always(INT8),
    always(INT8),
];

pub(super) const DESCRIBE_ACLS: Shape = Shape {
    flexible_since: 2,
    rows: ACL,
};

pub(super) const CREATE_OR_DELETE_ACLS: Shape = Shape {
    flexible_since: 2,
    rows: &[always(Structs(ACL))],
};
