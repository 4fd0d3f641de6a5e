//! Length-prefixed frames: four bytes of length, big-endian, then that many bytes.
//!
//! A length above the limit closes the connection before anything is allocated. The buffer grows
//! with the bytes received, so a length alone costs nothing.

use std::io;

pub use broker_base::wire::header::length_field;
use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// A frame's initial buffer size.
const FIRST_ALLOCATION: usize = 64 << 10;

/// Why a frame could not be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The length field is negative or larger than the limit.
    #[error("frame of {length} bytes: between 0 and {limit} are allowed")]
    Length {
        /// As it was sent, signed as Kafka defines it.
        length: i32,
        /// The configured limit.
        limit: usize,
    },
    /// The connection closed in the middle of a frame.
    #[error("connection ended after {received} of {length} bytes of a frame")]
    Truncated {
        /// Bytes received.
        received: usize,
        /// Bytes announced.
        length: usize,
    },
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Checks a length field against the limit.
///
/// # Errors
/// [`FrameError::Length`].
pub(crate) fn checked_length(length: i32, limit: usize) -> Result<usize, FrameError> {
    usize::try_from(length)
        .ok()
        .filter(|length| *length <= limit)
        .ok_or(FrameError::Length { length, limit })
}

/// Reads the next frame (without its length); `None` when the peer closed between frames. Not
/// cancel-safe: a dropped future loses what it has read.
///
/// # Errors
/// See [`FrameError`]; after any of them the stream is unusable.
pub async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Option<Bytes>, FrameError> {
    let Some(length) = read_length(reader, limit).await? else {
        return Ok(None);
    };
    read_into(reader, BytesMut::new(), length).await.map(Some)
}

/// Reads a length field; `None` when the peer closed before its first byte.
///
/// # Errors
/// See [`FrameError`].
pub(crate) async fn read_length(
    reader: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Option<usize>, FrameError> {
    let mut field = [0; 4];
    let mut received = 0;
    while received < field.len() {
        match reader.read(&mut field[received..]).await? {
            0 if received == 0 => return Ok(None),
            0 => {
                let length = field.len();
                return Err(FrameError::Truncated { received, length });
            }
            more => received += more,
        }
    }
    checked_length(i32::from_be_bytes(field), limit).map(Some)
}

/// Like [`read_frame`], for the response of another broker. Its announced length is trusted, so the
/// buffer need not grow, which would copy every fetched batch once more.
pub(crate) async fn read_response(
    reader: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> Result<Option<Bytes>, FrameError> {
    let Some(length) = read_length(reader, limit).await? else {
        return Ok(None);
    };
    let body = BytesMut::with_capacity(length);
    read_into(reader, body, length).await.map(Some)
}

async fn read_into(
    reader: &mut (impl AsyncRead + Unpin),
    mut body: BytesMut,
    length: usize,
) -> Result<Bytes, FrameError> {
    while body.len() < length {
        if body.len() == body.capacity() {
            body.reserve(next_capacity(&body, length) - body.len());
        }
        read_more(reader, &mut body, length).await?;
    }
    Ok(body.freeze())
}

/// Returns the next capacity of a full `body`: at most twice the bytes received.
pub(crate) fn next_capacity(body: &BytesMut, length: usize) -> usize {
    length.min((body.capacity() * 2).max(FIRST_ALLOCATION))
}

/// Reads once into the spare capacity of `body`, which must have some, up to `length` bytes in
/// total. Cancel-safe.
///
/// # Errors
/// See [`FrameError`].
pub(crate) async fn read_more(
    reader: &mut (impl AsyncRead + Unpin),
    body: &mut BytesMut,
    length: usize,
) -> Result<(), FrameError> {
    let missing = (length - body.len()) as u64;
    if reader.take(missing).read_buf(body).await? == 0 {
        let received = body.len();
        return Err(FrameError::Truncated { received, length });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn runtime() -> tokio::runtime::Runtime {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap()
    }

    fn read_all(bytes: &[u8], limit: usize) -> (Vec<Bytes>, Option<FrameError>) {
        runtime().block_on(async {
            let mut reader = bytes;
            let mut frames = Vec::new();
            loop {
                match read_frame(&mut reader, limit).await {
                    Ok(Some(frame)) => frames.push(frame),
                    Ok(None) => return (frames, None),
                    Err(error) => return (frames, Some(error)),
                }
            }
        })
    }

    #[test]
    fn lengths_beyond_the_limit_and_negative_ones_are_refused() {
        for (length, limit) in [(-1, 100), (i32::MIN, 100), (101, 100), (i32::MAX, 1 << 20)] {
            let mut bytes = length.to_be_bytes().to_vec();
            bytes.extend_from_slice(&[0; 50]);
            let (frames, error) = read_all(&bytes, limit);
            assert!(frames.is_empty());
            assert!(matches!(error, Some(FrameError::Length { .. })), "{length}");
        }
        assert_eq!(read_all(&[0, 0, 0, 0], 0).0, [Bytes::new()]);
    }

    #[test]
    fn a_length_alone_allocates_next_to_nothing() {
        let limit = 1 << 30;
        let announced = runtime().block_on(async {
            let length = i32::to_be_bytes(1 << 30);
            read_frame(&mut &length[..], limit).await
        });
        let Err(FrameError::Truncated { received, length }) = announced else {
            panic!("nothing came");
        };
        assert_eq!((received, length), (0, 1 << 30));
    }

    #[test]
    fn a_truncated_frame_reports_the_bytes_received() {
        let (_, error) = read_all(&[0, 0], 10);
        let text = error.unwrap().to_string();
        assert!(text.contains("2 of 4"), "{text}");
        let (_, error) = read_all(&[0, 0, 0, 5, 1, 2], 10);
        let text = error.unwrap().to_string();
        assert!(text.contains("2 of 5"), "{text}");
    }

    proptest! {
        #[test]
        fn frames_come_out_as_they_went_in(
            drawn in prop::collection::vec((any::<[u8; 31]>(), 0..300_000_usize), 0..4),
        ) {
            let frames: Vec<_> = drawn
                .into_iter()
                .map(|(pattern, length)| pattern.repeat(length / 31 + 1)[..length].to_vec())
                .collect();
            let mut bytes = Vec::new();
            for frame in &frames {
                bytes.extend_from_slice(&length_field(frame.len()));
                bytes.extend_from_slice(frame);
            }
            let (read, error) = read_all(&bytes, 1 << 20);
            prop_assert!(error.is_none());
            prop_assert_eq!(read, frames);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
            let (frames, _) = read_all(&bytes, 1000);
            prop_assert!(frames.iter().all(|frame| frame.len() <= 1000));
        }
    }
}
