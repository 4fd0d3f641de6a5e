//! The wire layout ("shape") of every supported request, used to validate lengths before decoding.
//!
//! kafka-protocol's decoder trusts array lengths: it allocates for as many elements as a request
//! claims, and 2^31 elements abort the process. So each request is first walked here, without
//! allocating. Every length must fit in the rest of the frame, and all arrays and tagged fields
//! together may hold at most [`MAX_ELEMENTS`] elements.
//!
//! Invariant: the walk and the decoder see the same structure. The decoder ignores the size of
//! tagged fields that it knows, so the walk verifies those sizes.

mod groups;

use kafka_protocol::messages::ApiKey;

mod admin;
mod transactions;

/// The maximum total of array elements and tagged fields in one request. A decoded element takes a
/// few hundred bytes.
pub(crate) const MAX_ELEMENTS: usize = 100_000;

/// Why a request is not decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// A length reaches beyond the frame.
    #[error("{what} of length {length} at byte {position}, where {remaining} bytes are left")]
    BeyondEnd {
        /// The kind of field.
        what: &'static str,
        /// The length, in bytes or elements.
        length: i64,
        /// Its position in the body.
        position: usize,
        /// Bytes from there to the end.
        remaining: usize,
    },
    /// More than [`MAX_ELEMENTS`].
    #[error("more than {MAX_ELEMENTS} elements in one request")]
    TooManyElements,
    /// Not a varint of 32 bits.
    #[error("malformed varint at byte {0}")]
    Varint(usize),
    /// A tagged field's size differs from what it holds.
    #[error("tagged field {tag} at byte {position} is not of the size that it claims")]
    TagSize {
        /// Its tag.
        tag: u32,
        /// Where it begins in the body.
        position: usize,
    },
}

/// The wire type of a field.
pub enum Field {
    /// A fixed number of bytes.
    Fixed(usize),
    /// A nullable string.
    Text,
    /// Nullable bytes.
    Blob,
    /// A struct, which has tagged fields of its own.
    Struct(&'static [Row]),
    /// A nullable struct, preceded by a presence byte.
    Nullable(&'static [Row]),
    /// An array whose elements are structs of these fields.
    Structs(&'static [Row]),
    /// An array of plain values.
    Values(&'static Field),
}

/// A field and the versions that have it.
pub struct Row {
    field: Field,
    since: i16,
    until: i16,
    /// A tagged field that the decoder knows.
    tag: Option<u32>,
}

/// A message's layout.
pub struct Shape {
    /// First version with compact lengths and tagged fields.
    pub flexible_since: i16,
    /// Its fields, in order.
    pub rows: &'static [Row],
}

/// A field that every version has.
pub const fn always(field: Field) -> Row {
    between(0, i16::MAX, field)
}

/// A field present from `version` on.
pub const fn since(version: i16, field: Field) -> Row {
    between(version, i16::MAX, field)
}

/// A field present in this inclusive range of versions.
pub const fn between(since: i16, until: i16, field: Field) -> Row {
    Row {
        field,
        since,
        until,
        tag: None,
    }
}

/// A tagged field that the decoder knows from this version on.
pub const fn tagged(tag: u32, since: i16, field: Field) -> Row {
    Row {
        field,
        since,
        until: i16::MAX,
        tag: Some(tag),
    }
}

use Field::{Blob, Fixed, Nullable, Struct, Structs, Text, Values};

/// An `int8` or a boolean.
pub(crate) const INT8: Field = Fixed(1);
/// An `int16`.
pub(crate) const INT16: Field = Fixed(2);
/// An `int32`.
pub(crate) const INT32: Field = Fixed(4);
/// An `int64`.
pub(crate) const INT64: Field = Fixed(8);
/// A `uuid`.
pub(crate) const UUID: Field = Fixed(16);

const PRODUCE: Shape = Shape {
    flexible_since: 9,
    rows: &[
        always(Text),
        always(INT16),
        always(INT32),
        always(Structs(&[
            between(0, 12, Text),
            since(13, UUID),
            always(Structs(&[always(INT32), always(Blob)])),
        ])),
    ],
};

const FETCH: Shape = Shape {
    flexible_since: 12,
    rows: &[
        between(0, 14, INT32),
        always(INT32),
        always(INT32),
        always(INT32),
        always(INT8),
        since(7, INT32),
        since(7, INT32),
        always(Structs(&[
            between(0, 12, Text),
            since(13, UUID),
            always(Structs(&[
                always(INT32),
                since(9, INT32),
                always(INT64),
                since(12, INT32),
                since(5, INT64),
                always(INT32),
                tagged(0, 17, UUID),
                tagged(1, 18, INT64),
            ])),
        ])),
        since(
            7,
            Structs(&[
                between(0, 12, Text),
                since(13, UUID),
                always(Values(&INT32)),
            ]),
        ),
        since(11, Text),
        tagged(0, 12, Text),
        tagged(1, 15, Struct(&[always(INT32), always(INT64)])),
    ],
};

const LIST_OFFSETS: Shape = Shape {
    flexible_since: 6,
    rows: &[
        always(INT32),
        since(2, INT8),
        always(Structs(&[
            always(Text),
            always(Structs(&[always(INT32), since(4, INT32), always(INT64)])),
        ])),
        since(10, INT32),
    ],
};

const METADATA: Shape = Shape {
    flexible_since: 9,
    rows: &[
        always(Structs(&[since(10, UUID), always(Text)])),
        since(4, INT8),
        between(8, 10, INT8),
        since(8, INT8),
    ],
};

const FIND_COORDINATOR: Shape = Shape {
    flexible_since: 3,
    rows: &[between(0, 3, Text), since(1, INT8), since(4, Values(&Text))],
};

const API_VERSIONS: Shape = Shape {
    flexible_since: 3,
    rows: &[since(3, Text), since(3, Text)],
};

const CREATE_TOPICS: Shape = Shape {
    flexible_since: 5,
    rows: &[
        always(Structs(&[
            always(Text),
            always(INT32),
            always(INT16),
            always(Structs(&[always(INT32), always(Values(&INT32))])),
            always(Structs(&[always(Text), always(Text)])),
        ])),
        always(INT32),
        always(INT8),
    ],
};

const DELETE_RECORDS: Shape = Shape {
    flexible_since: 2,
    rows: &[
        always(Structs(&[
            always(Text),
            always(Structs(&[always(INT32), always(INT64)])),
        ])),
        always(INT32),
    ],
};

const INIT_PRODUCER_ID: Shape = Shape {
    flexible_since: 2,
    rows: &[
        always(Text),
        always(INT32),
        since(3, INT64),
        since(3, INT16),
    ],
};

const OFFSET_FOR_LEADER_EPOCH: Shape = Shape {
    flexible_since: 4,
    rows: &[
        since(3, INT32),
        always(Structs(&[
            always(Text),
            always(Structs(&[always(INT32), always(INT32), always(INT32)])),
        ])),
    ],
};

const DESCRIBE_CONFIGS: Shape = Shape {
    flexible_since: 4,
    rows: &[
        always(Structs(&[
            always(INT8),
            always(Text),
            always(Values(&Text)),
        ])),
        always(INT8),
        since(3, INT8),
    ],
};

const DESCRIBE_CLUSTER: Shape = Shape {
    flexible_since: 0,
    rows: &[always(INT8), since(1, INT8), since(2, INT8)],
};

macro_rules! apis {
    ($($name:ident: $min:literal..=$max:literal, $shape:expr;)*) => {
        /// An API that the broker serves. `broker_server::api` matches on it exhaustively, so an
        /// API without a handler does not compile. It gains variants, and is not a stable
        /// interface.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Api {
            $($name,)*
        }

        impl Api {
            /// Every API with its lowest and highest version, in the order of the variants.
            pub(crate) const ALL: &[(Self, i16, i16)] = &[$((Self::$name, $min, $max),)*];

            /// Returns `None` if the broker does not serve `key`.
            pub const fn from_key(key: ApiKey) -> Option<Self> {
                match key {
                    $(ApiKey::$name => Some(Self::$name),)*
                    _ => None,
                }
            }

            pub(crate) const fn key(self) -> ApiKey {
                match self {
                    $(Self::$name => ApiKey::$name,)*
                }
            }
        }

        /// The shape of an API's requests; `None` if the broker does not serve it.
        pub const fn shape(key: ApiKey) -> Option<&'static Shape> {
            match key {
                $(ApiKey::$name => Some(&$shape),)*
                _ => None,
            }
        }
    };
}

// The table of APIs: key, versions served to clients, and request shape. ApiVersions lists them in
// this order.
apis! {
    Produce: 3..=12, PRODUCE;
    Fetch: 4..=12, FETCH;
    ListOffsets: 1..=10, LIST_OFFSETS;
    Metadata: 0..=12, METADATA;
    FindCoordinator: 0..=4, FIND_COORDINATOR;
    OffsetCommit: 2..=9, groups::OFFSET_COMMIT;
    OffsetFetch: 1..=9, groups::OFFSET_FETCH;
    JoinGroup: 0..=9, groups::JOIN_GROUP;
    Heartbeat: 0..=4, groups::HEARTBEAT;
    LeaveGroup: 0..=5, groups::LEAVE_GROUP;
    SyncGroup: 0..=5, groups::SYNC_GROUP;
    DescribeGroups: 0..=6, groups::DESCRIBE_GROUPS;
    ListGroups: 0..=5, groups::LIST_GROUPS;
    DeleteGroups: 0..=2, groups::DELETE_GROUPS;
    OffsetDelete: 0..=0, groups::OFFSET_DELETE;
    ConsumerGroupHeartbeat: 0..=1, groups::CONSUMER_GROUP_HEARTBEAT;
    ConsumerGroupDescribe: 0..=1, groups::CONSUMER_GROUP_DESCRIBE;
    ApiVersions: 0..=3, API_VERSIONS;
    CreateTopics: 2..=7, CREATE_TOPICS;
    DeleteRecords: 0..=2, DELETE_RECORDS;
    InitProducerId: 0..=5, INIT_PRODUCER_ID;
    OffsetForLeaderEpoch: 2..=4, OFFSET_FOR_LEADER_EPOCH;
    DescribeConfigs: 1..=4, DESCRIBE_CONFIGS;
    DescribeCluster: 0..=2, DESCRIBE_CLUSTER;
    DeleteTopics: 1..=6, admin::DELETE_TOPICS;
    AlterConfigs: 0..=2, admin::ALTER_CONFIGS;
    AlterReplicaLogDirs: 1..=2, admin::ALTER_REPLICA_LOG_DIRS;
    DescribeLogDirs: 1..=4, admin::DESCRIBE_LOG_DIRS;
    CreatePartitions: 0..=3, admin::CREATE_PARTITIONS;
    ElectLeaders: 0..=2, admin::ELECT_LEADERS;
    IncrementalAlterConfigs: 0..=1, admin::INCREMENTAL_ALTER_CONFIGS;
    AlterPartitionReassignments: 0..=1, admin::ALTER_PARTITION_REASSIGNMENTS;
    ListPartitionReassignments: 0..=0, admin::LIST_PARTITION_REASSIGNMENTS;
    DescribeQuorum: 0..=2, admin::DESCRIBE_QUORUM;
    ListConfigResources: 0..=1, admin::LIST_CONFIG_RESOURCES;
    DescribeTopicPartitions: 0..=0, admin::DESCRIBE_TOPIC_PARTITIONS;
    SaslHandshake: 0..=1, admin::SASL_HANDSHAKE;
    SaslAuthenticate: 0..=2, admin::SASL_AUTHENTICATE;
    DescribeUserScramCredentials: 0..=0, admin::DESCRIBE_USER_SCRAM_CREDENTIALS;
    AlterUserScramCredentials: 0..=0, admin::ALTER_USER_SCRAM_CREDENTIALS;
    DescribeClientQuotas: 0..=1, admin::DESCRIBE_CLIENT_QUOTAS;
    AddPartitionsToTxn: 0..=3, transactions::ADD_PARTITIONS_TO_TXN;
    AddOffsetsToTxn: 0..=4, transactions::ADD_OFFSETS_TO_TXN;
    EndTxn: 0..=5, transactions::END_TXN;
    WriteTxnMarkers: 1..=1, transactions::WRITE_TXN_MARKERS;
    TxnOffsetCommit: 0..=5, transactions::TXN_OFFSET_COMMIT;
    DescribeProducers: 0..=0, transactions::DESCRIBE_PRODUCERS;
    DescribeTransactions: 0..=0, transactions::DESCRIBE_TRANSACTIONS;
    ListTransactions: 0..=1, transactions::LIST_TRANSACTIONS;
    DescribeAcls: 1..=3, admin::DESCRIBE_ACLS;
    CreateAcls: 1..=3, admin::CREATE_OR_DELETE_ACLS;
    DeleteAcls: 1..=3, admin::CREATE_OR_DELETE_ACLS;
}

/// Validates a request body. Returns the message's size; trailing bytes may follow.
///
/// # Errors
/// See [`ShapeError`].
///
/// # Panics
/// If `key` is not in the version table, which dispatch checks first.
pub fn check(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, ShapeError> {
    let shape = shape(key).expect("every API that is served has a shape");
    walk(shape, version, body)
}

/// Validates any message body. Returns its size; trailing bytes may follow.
///
/// # Errors
/// See [`ShapeError`].
pub fn walk(shape: &Shape, version: i16, body: &[u8]) -> Result<usize, ShapeError> {
    let mut walk = Walk {
        body,
        position: 0,
        elements: 0,
        version,
        flexible: version >= shape.flexible_since,
    };
    walk.fields(shape.rows)?;
    Ok(walk.position)
}

/// Validates the tagged fields of a flexible request header, and returns their size.
///
/// # Errors
/// See [`ShapeError`].
pub fn check_header_tags(bytes: &[u8]) -> Result<usize, ShapeError> {
    let mut walk = Walk {
        body: bytes,
        position: 0,
        elements: 0,
        version: 0,
        flexible: true,
    };
    walk.tags(&[])?;
    Ok(walk.position)
}

/// A walk in progress.
struct Walk<'a> {
    body: &'a [u8],
    position: usize,
    elements: usize,
    version: i16,
    flexible: bool,
}

impl Walk<'_> {
    fn fields(&mut self, rows: &[Row]) -> Result<(), ShapeError> {
        for row in rows.iter().filter(|row| row.tag.is_none()) {
            if (row.since..=row.until).contains(&self.version) {
                self.field(&row.field)?;
            }
        }
        if self.flexible {
            self.tags(rows)?;
        }
        Ok(())
    }

    fn field(&mut self, field: &Field) -> Result<(), ShapeError> {
        match field {
            Fixed(size) => self.skip("field", i64::try_from(*size).unwrap_or(i64::MAX)),
            Text => {
                let length = if self.flexible {
                    self.compact_length()?
                } else {
                    i64::from(i16::from_be_bytes(self.take()?))
                };
                self.skip_nullable("string", length)
            }
            Blob => {
                let length = self.length()?;
                self.skip_nullable("bytes", length)
            }
            Struct(rows) => self.fields(rows),
            Nullable(rows) => match self.take()? {
                [1] => self.fields(rows),
                [_] => Ok(()),
            },
            Structs(rows) => {
                for _ in 0..self.array_length()? {
                    self.fields(rows)?;
                }
                Ok(())
            }
            Values(value) => {
                for _ in 0..self.array_length()? {
                    self.field(value)?;
                }
                Ok(())
            }
        }
    }

    /// Tagged fields: a count, then for each its tag, its size and that many bytes.
    fn tags(&mut self, rows: &[Row]) -> Result<(), ShapeError> {
        let count = self.varint()?;
        for _ in 0..count {
            self.count_elements(1)?;
            let tag = self.varint()?;
            let size = i64::from(self.varint()?);
            let position = self.position;
            let known = |row: &&Row| row.tag == Some(tag) && row.since <= self.version;
            let Some(row) = rows.iter().find(known) else {
                self.skip("tagged field", size)?;
                continue;
            };
            self.field(&row.field)?;
            if i64::try_from(self.position - position) != Ok(size) {
                return Err(ShapeError::TagSize { tag, position });
            }
        }
        Ok(())
    }

    /// Length of an array, null being empty; every element takes up at least one byte.
    fn array_length(&mut self) -> Result<usize, ShapeError> {
        let position = self.position;
        let length = self.length()?.max(0);
        let remaining = self.body.len() - self.position;
        match usize::try_from(length) {
            Ok(count) if count <= remaining => {
                self.count_elements(count)?;
                Ok(count)
            }
            _ => Err(ShapeError::BeyondEnd {
                what: "array",
                length,
                position,
                remaining,
            }),
        }
    }

    fn count_elements(&mut self, more: usize) -> Result<(), ShapeError> {
        self.elements += more;
        if self.elements > MAX_ELEMENTS {
            return Err(ShapeError::TooManyElements);
        }
        Ok(())
    }

    /// Length of bytes or of an array; -1 for null.
    fn length(&mut self) -> Result<i64, ShapeError> {
        if self.flexible {
            self.compact_length()
        } else {
            Ok(i64::from(i32::from_be_bytes(self.take()?)))
        }
    }

    fn compact_length(&mut self) -> Result<i64, ShapeError> {
        Ok(i64::from(self.varint()?) - 1)
    }

    fn varint(&mut self) -> Result<u32, ShapeError> {
        let start = self.position;
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| ShapeError::Varint(start));
            }
        }
        Err(ShapeError::Varint(start))
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], ShapeError> {
        let start = self.position;
        self.skip("field", i64::try_from(N).unwrap_or(i64::MAX))?;
        let bytes = &self.body[start..self.position];
        Ok(bytes.try_into().expect("skipped exactly this many bytes"))
    }

    fn skip_nullable(&mut self, what: &'static str, length: i64) -> Result<(), ShapeError> {
        if length == -1 {
            return Ok(());
        }
        self.skip(what, length)
    }

    fn skip(&mut self, what: &'static str, length: i64) -> Result<(), ShapeError> {
        let position = self.position;
        let remaining = self.body.len() - position;
        match usize::try_from(length) {
            Ok(count) if count <= remaining => {
                self.position += count;
                Ok(())
            }
            _ => Err(ShapeError::BeyondEnd {
                what,
                length,
                position,
                remaining,
            }),
        }
    }
}

#[cfg(test)]
#[path = "shape_test.rs"]
mod tests;
