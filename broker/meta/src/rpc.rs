//! The messages and framing of the controller port.
//!
//! A frame consists of its length (four bytes, big-endian), a version byte, the call number (eight
//! bytes), the length of a JSON message (four bytes), that message, and trailing raw bytes (only
//! for snapshot chunks). The first frame on a connection is a [`Hello`]. Frame size is limited, and
//! decoding any input yields a value or an error.

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::controller::command::{Applied, Command, Rejected};
use broker_rules::controller::image::Profile;
use broker_runtime::net::frame;
use bytes::{BufMut, Bytes, BytesMut};
use openraft::error::{InstallSnapshotError, RaftError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::handle::Quorum;
use crate::raft_types::{LogId, MetaRaft};
use crate::voter_recovery::Standing;

/// Maximum frame size in bytes. It fits a batch of the largest commands, or a snapshot chunk.
pub const MAX_FRAME_BYTES: usize = 8 << 20;
/// Maximum entries per append, chosen so that this many of the largest commands fit in a frame.
pub const MAX_APPEND_ENTRIES: u64 = 64;
/// Maximum snapshot bytes per frame.
pub const SNAPSHOT_CHUNK_BYTES: u64 = 1 << 20;

const VERSION: u8 = 1;
/// Size of the version, call number and message length.
const HEAD: usize = 1 + 8 + 4;

/// The handshake that identifies both ends, so that a peer never receives votes and entries meant
/// for another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The caller.
    pub from: BrokerId,
    /// The broker that the caller expects to reach.
    pub to: BrokerId,
    /// The caller's configured voters. Brokers that disagree on them cannot form a quorum.
    pub voters: Vec<BrokerId>,
}

/// A request on the controller port.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Raft's AppendEntries, which is also its heartbeat.
    Append(AppendEntriesRequest<MetaRaft>),
    /// Raft's RequestVote.
    Vote(VoteRequest<u64>),
    /// A chunk of Raft's InstallSnapshot. Its bytes follow the message.
    Snapshot(InstallSnapshotRequest<MetaRaft>),
    /// A pre-vote, which changes no state (Raft thesis, 9.6).
    PreVote {
        /// The candidate's last log id.
        last_log_id: Option<LogId>,
    },
    /// Requests the peer's voter recovery status, and carries the requester's own.
    Standing(Standing),
    /// Proposes a command to the Raft leader.
    Propose(Command),
    /// A broker heartbeat, for the active controller.
    Heartbeat(Heartbeat),
    /// Requests each voter's progress from the Raft leader. Sent only once all are upgraded.
    Quorum,
}

/// A broker heartbeat (KIP-631).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The sending broker.
    pub id: BrokerId,
    /// Its broker epoch.
    pub epoch: BrokerEpoch,
    /// The last metadata entry that it has applied.
    pub applied: u64,
    /// Present if the broker supports metadata format 2. It is not part of the registration,
    /// because a format 1 controller drops unknown fields and the voters' logs must not differ.
    #[serde(default)]
    pub profile: Option<Profile>,
    /// The broker supports metadata format 3.
    #[serde(default)]
    pub reads_users: bool,
    /// The highest metadata version that the broker supports; 0 from a broker before version 5.
    #[serde(default)]
    pub metadata_version: u8,
}

/// The response to the request of the same name.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// Raft's response.
    Append(Result<AppendEntriesResponse<u64>, RaftError<u64>>),
    /// Raft's response.
    Vote(Result<VoteResponse<u64>, RaftError<u64>>),
    /// Raft's response.
    Snapshot(Result<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>>),
    /// The result of a pre-vote.
    PreVote {
        /// Whether the peer would grant its vote.
        granted: bool,
    },
    /// The peer's voter recovery status.
    Standing(Standing),
    /// The peer's store is new: it is still recovering, or the request's term is below its floor.
    Young,
    /// The outcome of a proposal.
    Propose(ProposeResponse),
    /// The controller's response to a heartbeat.
    Heartbeat(HeartbeatResponse),
    /// The quorum status; `None` if the peer is not the leader.
    Quorum(Option<Quorum>),
    /// The handshake was rejected, and the connection closes.
    Refused(String),
}

/// The outcome of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProposeResponse {
    /// The command was committed and applied.
    Decided {
        /// Its log index. The proposer waits until it has applied that index itself.
        index: u64,
        /// The decision.
        decision: Result<Applied, Rejected>,
    },
    /// This broker is not the leader. Carries the leader, if known.
    NotLeader(Option<BrokerId>),
    /// Too many proposals are in flight; nothing was proposed.
    Busy,
    /// The outcome is unknown: the command may still be committed.
    Unknown(String),
}

/// The controller's response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HeartbeatResponse {
    /// The receiver is not the active controller.
    NotController,
    /// The broker is not registered, or is registered with another epoch.
    UnknownRegistration,
    /// The session was extended.
    Alive {
        /// The broker is fenced and may not lead.
        fenced: bool,
    },
}

/// Why a frame cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// The frame is shorter than its header or declared length.
    #[error("a frame of {0} bytes is too short")]
    Short(usize),
    /// An unsupported protocol version.
    #[error("version {0} of the controller protocol, this broker speaks version {VERSION}")]
    Version(u8),
    /// The JSON message is invalid.
    #[error("{0}")]
    Malformed(String),
}

/// Encodes one frame, including its length prefix.
pub fn encode<T: Serialize>(call: u64, message: &T, tail: &[u8]) -> Bytes {
    let json = serde_json::to_vec(message).expect("messages are plain data with string keys");
    let length = HEAD + json.len() + tail.len();
    let mut bytes = BytesMut::with_capacity(4 + length);
    bytes.put_slice(&frame::length_field(length));
    bytes.put_u8(VERSION);
    bytes.put_u64(call);
    bytes.put_u32(u32::try_from(json.len()).expect("messages are far below 4 GiB"));
    bytes.put_slice(&json);
    bytes.put_slice(tail);
    bytes.freeze()
}

/// Encodes a request. A snapshot chunk's bytes are sent raw instead of as JSON numbers.
pub fn encode_request(call: u64, mut request: Request) -> Bytes {
    let tail = match &mut request {
        Request::Snapshot(chunk) => std::mem::take(&mut chunk.data),
        _ => Vec::new(),
    };
    encode(call, &request, &tail)
}

/// Decodes a frame without its length prefix into the call number, message and trailing bytes.
///
/// # Errors
/// [`RpcError`].
pub fn decode<T: DeserializeOwned>(mut frame: Bytes) -> Result<(u64, T, Bytes), RpcError> {
    let size = frame.len();
    let Some((&head, _)) = frame.split_first_chunk::<HEAD>() else {
        return Err(RpcError::Short(size));
    };
    let [version, rest @ ..] = head;
    if version != VERSION {
        return Err(RpcError::Version(version));
    }
    let (call, length) = rest.split_at(8);
    let call = u64::from_be_bytes(call.try_into().expect("split at eight"));
    let length = u32::from_be_bytes(length.try_into().expect("four are left"));
    let length = usize::try_from(length).map_err(|_| RpcError::Short(size))?;
    if length > size - HEAD {
        return Err(RpcError::Short(size));
    }
    let tail = frame.split_off(HEAD + length);
    let message = serde_json::from_slice(&frame[HEAD..])
        .map_err(|error| RpcError::Malformed(error.to_string()))?;
    Ok((call, message, tail))
}

/// Decodes a request from a frame without its length prefix.
///
/// # Errors
/// [`RpcError`].
pub fn decode_request(frame: Bytes) -> Result<(u64, Request), RpcError> {
    let (call, mut request, tail) = decode(frame)?;
    if let Request::Snapshot(chunk) = &mut request {
        chunk.data = tail.to_vec();
    }
    Ok((call, request))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::raft_types::{SnapshotMeta, Vote};

    fn without_length(frame: Bytes) -> Bytes {
        assert_eq!(frame[..4], frame::length_field(frame.len() - 4));
        frame.slice(4..)
    }

    #[test]
    fn a_snapshot_chunk_travels_whole() {
        let chunk = InstallSnapshotRequest {
            vote: Vote::new(3, 1),
            meta: SnapshotMeta::default(),
            offset: 10,
            data: vec![0, 255, 7],
            done: true,
        };
        let frame = without_length(encode_request(9, Request::Snapshot(chunk.clone())));
        match decode_request(frame).expect("decoded") {
            (9, Request::Snapshot(decoded)) => assert_eq!(decoded, chunk),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_short_frame_or_unknown_version_is_refused() {
        let hello = Hello {
            from: BrokerId(1),
            to: BrokerId(2),
            voters: vec![],
        };
        let frame = without_length(encode(0, &hello, b""));
        for cut in 0..frame.len() {
            assert!(decode::<Hello>(frame.slice(..cut)).is_err(), "{cut}");
        }
        let mut other = frame.to_vec();
        other[0] = 2;
        assert_eq!(decode::<Hello>(other.into()), Err(RpcError::Version(2)));
    }

    proptest! {
        #[test]
        fn hostile_frames_never_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..100),
            call in any::<u64>(),
            length in any::<u32>(),
        ) {
            let _ = decode_request(bytes.clone().into());
            let mut framed = vec![VERSION];
            framed.extend(call.to_be_bytes());
            framed.extend(length.to_be_bytes());
            framed.extend(&bytes);
            let _ = decode_request(framed.clone().into());
            framed[9..13].copy_from_slice(&u32::try_from(bytes.len()).expect("small").to_be_bytes());
            let _ = decode_request(framed.into());
        }
    }
}
