//! The bodies that the proxy sends.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Error, anyhow};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use hyper::Request;
use hyper::body::{Frame, Incoming};
use hyper::header::EXPECT;
use nemesis_core::http::HttpEffect;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::Hit;

pub(super) type Body = UnsyncBoxBody<Bytes, Error>;

/// hyper discards what it has not written when a body fails.
const FLUSHED_WITHIN: Duration = Duration::from_millis(20);
const WANTED_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn whole<B>(body: B) -> Body
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Error>,
{
    body.map_err(Into::into).boxed_unsync()
}

/// Holds back the body of a request with `Expect: 100-continue` until the service wants it. Reading
/// that body tells the client to send it, so a service's early refusal would come too late.
pub(super) fn once_wanted(mut request: Request<Body>) -> Request<Body> {
    if !request.headers().contains_key(EXPECT) {
        return request;
    }
    let wanted = Arc::new(Notify::new());
    let notifier = wanted.clone();
    hyper::ext::on_informational(&mut request, move |_| notifier.notify_one());
    request.map(|body| {
        let frames = async move {
            // A service need not send that response.
            let _ = timeout(WANTED_WITHIN, wanted.notified()).await;
            BodyStream::new(body)
        };
        StreamBody::new(stream::once(frames).flatten()).boxed_unsync()
    })
}

/// The body, which stops in the middle of its first bytes: for a time, or for good.
pub(super) fn broken(mut body: Incoming, hit: Hit) -> Body {
    let frames = async move {
        let first = match body.frame().await {
            Some(frame) => frame.map_err(Error::from).map(Frame::into_data),
            None => return stream::empty().boxed(),
        };
        let mut before = match first {
            Ok(Ok(data)) => data,
            Ok(Err(trailers)) => return stream::iter([Ok(trailers)]).boxed(),
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let after = before.split_off(before.len() / 2);
        let interruption = async move {
            let HttpEffect::SlowBody { delay_ms } = hit.effect else {
                sleep(FLUSHED_WITHIN).await;
                return Err(anyhow!("the body is cut off"));
            };
            hit.during(sleep(Duration::from_millis(delay_ms.into())))
                .await;
            Ok(Frame::data(after))
        };
        stream::iter([Ok(Frame::data(before))])
            .chain(stream::once(interruption))
            .chain(BodyStream::new(whole(body)))
            .boxed()
    };
    StreamBody::new(stream::once(frames).flatten()).boxed_unsync()
}
