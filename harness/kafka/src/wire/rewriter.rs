//! Lets a test make a healthy broker fail, by changing its responses.

use bytes::Bytes;

use super::frame::RequestHead;

/// Both methods take and return frames without their length.
pub trait Rewriter: Send + Sync {
    /// The response to a request that is not to reach the broker.
    fn instead(&self, _head: RequestHead, _request: &Bytes) -> Option<Bytes> {
        None
    }

    /// Another response in place of the broker's.
    fn rewritten(&self, head: RequestHead, request: &Bytes, response: &Bytes) -> Option<Bytes>;
}
