//! Shapes of the consumer group requests.

use super::Field::{Blob, Structs, Text, Values};
use super::{Field, INT8, INT32, INT64, Shape, UUID, always, between, since};

const NAMED_BYTES: Field = Structs(&[always(Text), always(Blob)]);
pub(super) const PARTITIONS: Field = Structs(&[always(Text), always(Values(&INT32))]);

pub(super) const OFFSET_COMMIT: Shape = Shape {
    flexible_since: 8,
    rows: &[
        always(Text),
        always(INT32),
        always(Text),
        since(7, Text),
        between(2, 4, INT64),
        always(Structs(&[
            always(Text),
            always(Structs(&[
                always(INT32),
                always(INT64),
                since(6, INT32),
                always(Text),
            ])),
        ])),
    ],
};

pub(super) const OFFSET_FETCH: Shape = Shape {
    flexible_since: 6,
    rows: &[
        between(0, 7, Text),
        between(0, 7, PARTITIONS),
        since(
            8,
            Structs(&[
                always(Text),
                since(9, Text),
                since(9, INT32),
                always(PARTITIONS),
            ]),
        ),
        since(7, INT8),
    ],
};

pub(super) const OFFSET_DELETE: Shape = Shape {
    flexible_since: i16::MAX,
    rows: &[always(Text), always(PARTITIONS)],
};

pub(super) const JOIN_GROUP: Shape = Shape {
    flexible_since: 6,
    rows: &[
        always(Text),
        always(INT32),
        since(1, INT32),
        always(Text),
        since(5, Text),
        always(Text),
        always(NAMED_BYTES),
        since(8, Text),
    ],
};

pub(super) const HEARTBEAT: Shape = Shape {
    flexible_since: 4,
    rows: &[always(Text), always(INT32), always(Text), since(3, Text)],
};

pub(super) const LEAVE_GROUP: Shape = Shape {
    flexible_since: 4,
    rows: &[
        always(Text),
        between(0, 2, Text),
        since(3, Structs(&[always(Text), always(Text), since(5, Text)])),
    ],
};

pub(super) const SYNC_GROUP: Shape = Shape {
    flexible_since: 4,
    rows: &[
        always(Text),
        always(INT32),
        always(Text),
        since(3, Text),
        since(5, Text),
        since(5, Text),
        always(NAMED_BYTES),
    ],
};

pub(super) const DESCRIBE_GROUPS: Shape = Shape {
    flexible_since: 5,
    rows: &[always(Values(&Text)), since(3, INT8)],
};

pub(super) const LIST_GROUPS: Shape = Shape {
    flexible_since: 3,
    rows: &[since(4, Values(&Text)), since(5, Values(&Text))],
};

pub(super) const DELETE_GROUPS: Shape = Shape {
    flexible_since: 2,
    rows: &[always(Values(&Text))],
};

pub(super) const CONSUMER_GROUP_HEARTBEAT: Shape = Shape {
    flexible_since: 0,
    rows: &[
        always(Text),
        always(Text),
        always(INT32),
        always(Text),
        always(Text),
        always(INT32),
        always(Values(&Text)),
        since(1, Text),
        always(Text),
        always(Structs(&[always(UUID), always(Values(&INT32))])),
    ],
};

pub(super) const CONSUMER_GROUP_DESCRIBE: Shape = Shape {
    flexible_since: 0,
    rows: &[always(Values(&Text)), always(INT8)],
};
