//! Shapes of the transaction requests.

use super::Field::{Structs, Text, Values};
use super::groups::PARTITIONS;
use super::{INT8, INT16, INT32, INT64, Shape, always, between, since};

pub(super) const ADD_PARTITIONS_TO_TXN: Shape = Shape {
    flexible_since: 3,
    rows: &[
        since(
            4,
            Structs(&[
                always(Text),
                always(INT64),
                always(INT16),
                always(INT8),
                always(PARTITIONS),
            ]),
        ),
        between(0, 3, Text),
        between(0, 3, INT64),
        between(0, 3, INT16),
        between(0, 3, PARTITIONS),
    ],
};

pub(super) const ADD_OFFSETS_TO_TXN: Shape = Shape {
    flexible_since: 3,
    rows: &[always(Text), always(INT64), always(INT16), always(Text)],
};

pub(super) const END_TXN: Shape = Shape {
    flexible_since: 3,
    rows: &[always(Text), always(INT64), always(INT16), always(INT8)],
};

pub(super) const WRITE_TXN_MARKERS: Shape = Shape {
    flexible_since: 1,
    rows: &[always(Structs(&[
        always(INT64),
        always(INT16),
        always(INT8),
        always(PARTITIONS),
        always(INT32),
    ]))],
};

pub(super) const TXN_OFFSET_COMMIT: Shape = Shape {
    flexible_since: 3,
    rows: &[
        always(Text),
        always(Text),
        always(INT64),
        always(INT16),
        since(3, INT32),
        since(3, Text),
        since(3, Text),
        always(Structs(&[
            always(Text),
            always(Structs(&[
                always(INT32),
                always(INT64),
                since(2, INT32),
                always(Text),
            ])),
        ])),
    ],
};

pub(super) const DESCRIBE_PRODUCERS: Shape = Shape {
    flexible_since: 0,
    rows: &[always(PARTITIONS)],
};

pub(super) const DESCRIBE_TRANSACTIONS: Shape = Shape {
    flexible_since: 0,
    rows: &[always(Values(&Text))],
};

pub(super) const LIST_TRANSACTIONS: Shape = Shape {
    flexible_since: 0,
    rows: &[
        always(Values(&Text)),
        always(Values(&INT64)),
        since(1, INT64),
    ],
};
