//! Forwards requests and responses, in order, between one client connection and its broker.

use std::future::pending;
use std::sync::OnceLock;
use std::time::Duration;

use crate::security::Session;
use async_trait::async_trait;
use broker_runtime::net::{OwnedReadHalf, OwnedWriteHalf};
use bytes::{Buf as _, Bytes};
use checker_history::requests::Interference;
use kafka_protocol::messages::{ApiKey, ProduceResponse};
use nemesis_core::Client;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::frame::{FRAME_BYTES_MAX, Frames, RequestHead, push};
use super::holds::{Passing, Route};
use super::metadata_cache::{CacheKey, MetadataCache};
use super::odd::{Delivery, Odd, RequestInfo};
use super::tap::Tap;
use super::upstream::{Responses, ToBroker, Upstream};
use super::{Action, Injection, Rewriter, Wire, errors, response};

/// Requests in flight on one connection before the client has to wait.
const EXPECTED_MAX: usize = 1_024;
/// The longest time that a duplicate waits for other requests to overtake it.
const COPY_LATEST: Duration = Duration::from_millis(300);
/// How long the connection stays open for the response to a delayed request.
const LATE_RESPONSE_WITHIN: Duration = Duration::from_secs(3);

/// Longer than any fault.
const FOREVER: Duration = Duration::from_secs(86_400);

#[async_trait]
pub trait AddressRewriter: Send + Sync {
    async fn rename(&self, head: RequestHead, response: Bytes) -> Bytes;
}

/// The next response that is due, from the broker or from the proxy.
enum Expected {
    /// The response to this request, and what to do with it.
    Response(RequestHead, Then),
    /// A response to discard.
    Surplus,
    /// The response to a request of the proxy's own.
    Ours(oneshot::Sender<Bytes>),
    /// A synthetic response; the request was not forwarded.
    Instead(Bytes),
}

/// An expected response, with what the oddities need to know of its request.
type Due = (Expected, Option<RequestInfo>);

enum Then {
    Pass,
    Learn(CacheKey),
    Lose(String, Duration),
    Hold(String, Duration),
    Fail(String, Option<u32>, i16),
    Replace(String, Bytes),
    Join(String, ProduceResponse),
    /// A gross defect may change the response to this request.
    Rewrite(Bytes),
}

enum Ending {
    /// One side has closed it.
    Closed,
    /// The proxy resets it.
    Reset,
    /// The proxy resets it, and sends this request to the broker later.
    Late(Late),
}

struct Late {
    frame: Bytes,
    tag: String,
    delay: Duration,
}

/// The duplicate of a request, waiting for other requests to overtake it.
struct Copy {
    tag: String,
    /// Only requests of this API count as overtaking it.
    key: i16,
    left: u32,
    latest: Instant,
    frame: Bytes,
    has_response: bool,
}

impl Copy {
    fn of(key: i16, frame: &Bytes, tag: &str, behind: u32, has_response: bool) -> Self {
        Self {
            tag: tag.to_owned(),
            key,
            // The original counts, too.
            left: behind.saturating_add(1),
            latest: Instant::now() + COPY_LATEST,
            frame: frame.clone(),
            has_response,
        }
    }
}

/// Forwards one connection.
pub struct Pump<'a> {
    wire: &'a Wire,
    route: Route,
    addresses: Option<&'a dyn AddressRewriter>,
    odd: Option<&'a Odd>,
    rewriter: Option<&'a dyn Rewriter>,
    /// The workload client on this connection, known after its first request.
    caller: OnceLock<Client>,
    tap: Tap,
}

impl<'a> Pump<'a> {
    pub(super) fn new(
        wire: &'a Wire,
        route: Route,
        addresses: Option<&'a dyn AddressRewriter>,
        odd: Option<&'a Odd>,
        rewriter: Option<&'a dyn Rewriter>,
        tap: Tap,
    ) -> Self {
        Self {
            wire,
            route,
            addresses,
            odd,
            rewriter,
            caller: OnceLock::new(),
            tap,
        }
    }

    /// Runs until the connection ends.
    pub async fn run(
        &self,
        mut requests: Frames<OwnedReadHalf>,
        mut to_client: OwnedWriteHalf,
        broker: Upstream,
    ) {
        let Upstream {
            mut responses,
            mut to_broker,
            session,
        } = broker;
        let (expect, mut expected) = mpsc::channel(EXPECTED_MAX);
        let ending = {
            let up = self.up(&mut requests, &mut to_broker, session, expect);
            let down = self.down(&mut responses, &mut to_client, &mut expected);
            tokio::pin!(up, down);
            tokio::select! {
                ending = &mut down => ending,
                ending = &mut up => match ending {
                    // Responses to the requests in flight are still forwarded.
                    Ending::Closed => down.await,
                    other => other,
                },
            }
        };
        if matches!(ending, Ending::Closed) {
            return;
        }
        // The client sees the reset only once both halves are dropped.
        reset(to_client);
        drop(requests);
        if let Ending::Late(late) = ending {
            self.late(late, expected, &mut responses, &mut to_broker)
                .await;
        }
    }

    /// Forwards requests to the broker.
    async fn up(
        &self,
        requests: &mut Frames<OwnedReadHalf>,
        broker: &mut ToBroker,
        mut session: Option<Session>,
        expect: mpsc::Sender<Due>,
    ) -> Ending {
        let mut copies: Vec<Copy> = Vec::new();
        loop {
            let latest = copies.iter().map(|copy| copy.latest).min();
            let frame = tokio::select! {
                frame = requests.next() => frame,
                () = until(latest) => {
                    for copy in copies.extract_if(.., |copy| copy.latest <= Instant::now()) {
                        if !self.send_copy(copy, broker, &expect).await {
                            return Ending::Closed;
                        }
                    }
                    continue;
                }
            };
            let frame = match frame {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ending::Closed,
                Err(_) => return Ending::Reset,
            };
            let Some(head) = RequestHead::of(&frame) else {
                return Ending::Reset;
            };
            if let Some(client) = head.client(&frame) {
                self.wire.register(*self.caller.get_or_init(|| client));
            }
            self.wire.note_fetch(head, &frame);
            self.while_cut_off().await;
            self.while_held(head, &frame, false).await;
            if let Some(session) = session.as_mut().filter(|session| session.is_due())
                && log_in_again(session, broker, &expect).await.is_none()
            {
                return Ending::Closed;
            }
            let is_produce = head.api() == Some(ApiKey::Produce);
            let has_response = !is_produce || response::expects_response(head, &frame);
            let action = self.wire.action(head, &frame);
            if let Action::Late { tag, delay } = action {
                return Ending::Late(Late { frame, tag, delay });
            }
            self.tap
                .request(&frame, action.interference(), has_response);
            if let Action::Twice { tag, behind } = &action {
                copies.push(Copy::of(head.key, &frame, tag, *behind, has_response));
            }
            let mut bytes = Vec::new();
            let odd = self.odd.filter(|_| has_response);
            if let Some(before) = odd.and_then(|odd| odd.goes_before(head, &frame)) {
                if expect.send((Expected::Surplus, None)).await.is_err() {
                    return Ending::Closed;
                }
                push(&mut bytes, &before);
            }
            let info = odd.and_then(|odd| odd.on_request(head, &frame));
            let (then, rest) = self.plan(head, frame, action);
            if let Some(then) = then.filter(|_| has_response)
                && expect.send((then, info)).await.is_err()
            {
                return Ending::Closed;
            }
            if let Some(rest) = &rest {
                push(&mut bytes, rest);
            }
            for copy in copies.iter_mut().filter(|copy| copy.key == head.key) {
                copy.left -= 1;
            }
            for copy in copies.extract_if(.., |copy| copy.left == 0) {
                // In one write with the preceding request, so that both arrive together.
                if copy.has_response && expect.send((Expected::Surplus, None)).await.is_err() {
                    return Ending::Closed;
                }
                self.push_copy(&mut bytes, &copy);
            }
            if broker.send(&bytes).await.is_err() {
                // The response side finds out why.
                return Ending::Closed;
            }
        }
    }

    async fn send_copy(
        &self,
        copy: Copy,
        broker: &mut ToBroker,
        expect: &mpsc::Sender<Due>,
    ) -> bool {
        if copy.has_response && expect.send((Expected::Surplus, None)).await.is_err() {
            return false;
        }
        let mut bytes = Vec::new();
        self.push_copy(&mut bytes, &copy);
        broker.send(&bytes).await.is_ok()
    }

    fn push_copy(&self, bytes: &mut Vec<u8>, copy: &Copy) {
        push(bytes, &copy.frame);
        self.wire.hit(&copy.tag);
        let duplicate = Some(Interference::Duplicate);
        self.tap.request(&copy.frame, duplicate, copy.has_response);
    }

    /// Returns the response to expect, and the part of the request to forward.
    fn plan(
        &self,
        head: RequestHead,
        frame: Bytes,
        action: Action,
    ) -> (Option<Expected>, Option<Bytes>) {
        let expect = |then| Some(Expected::Response(head, then));
        if let Some(rewriter) = self.rewriter {
            return match rewriter.instead(head, &frame) {
                Some(response) => (Some(Expected::Instead(response)), None),
                None => (expect(Then::Rewrite(frame.clone())), Some(frame)),
            };
        }
        match action {
            Action::Lost { tag, linger } => (expect(Then::Lose(tag, linger)), Some(frame)),
            Action::Held { tag, delay } => (expect(Then::Hold(tag, delay)), Some(frame)),
            Action::InjectError(error) => self.inject(head, frame, error),
            Action::Stale { tag, body } => match response::repeated(head, &body) {
                Some(old) => {
                    self.wire.hit(&tag);
                    (Some(Expected::Instead(old)), None)
                }
                None => (expect(Then::Pass), Some(frame)),
            },
            Action::Pass | Action::Twice { .. } | Action::Late { .. } => {
                let cacheable = head.api() == Some(ApiKey::Metadata) && self.wire.caches_metadata();
                let cache_key = cacheable
                    .then(|| MetadataCache::cache_key(head, &frame))
                    .flatten();
                let then = cache_key.map_or(Then::Pass, Then::Learn);
                (expect(then), Some(frame))
            }
        }
    }

    fn inject(
        &self,
        head: RequestHead,
        frame: Bytes,
        error: Injection,
    ) -> (Option<Expected>, Option<Bytes>) {
        let expect = |then| Some(Expected::Response(head, then));
        let Injection {
            tag,
            partition,
            code,
            forwards_request,
        } = error;
        let is_produce = head.api() == Some(ApiKey::Produce);
        if head.api() == Some(ApiKey::Fetch) || (is_produce && forwards_request) {
            return (expect(Then::Fail(tag, partition, code)), Some(frame));
        }
        if !is_produce {
            return match errors::response(head, &frame, code) {
                Some(error) if forwards_request => (expect(Then::Replace(tag, error)), Some(frame)),
                Some(error) => {
                    self.wire.hit(&tag);
                    (Some(Expected::Instead(error)), None)
                }
                None => (expect(Then::Pass), Some(frame)),
            };
        }
        let Some(split) = response::split(head, &frame, partition, code) else {
            return (expect(Then::Pass), Some(frame));
        };
        match split.rest {
            Some(rest) => (expect(Then::Join(tag, split.instead)), Some(rest)),
            None => match response::whole(head, &split.instead) {
                Some(whole) => {
                    self.wire.hit(&tag);
                    (Some(Expected::Instead(whole)), None)
                }
                None => (expect(Then::Pass), Some(frame)),
            },
        }
    }

    /// Forwards responses to the client.
    async fn down(
        &self,
        responses: &mut Responses,
        client: &mut OwnedWriteHalf,
        expected: &mut mpsc::Receiver<Due>,
    ) -> Ending {
        loop {
            // An expectation is queued before its request is sent, so any other frame, or end of
            // stream, ends the connection.
            let next = tokio::select! {
                biased;
                next = expected.recv() => next,
                _ = responses.next() => return Ending::Closed,
            };
            let Some((due, info)) = next else {
                return Ending::Closed;
            };
            let response = match &due {
                Expected::Instead(own) => own.clone(),
                _ => match responses.next().await {
                    Ok(Some(response)) => response,
                    Ok(None) => return Ending::Closed,
                    Err(_) => return Ending::Reset,
                },
            };
            let delivery = match due {
                Expected::Instead(_) => {
                    self.tap.response(&response);
                    Delivery::plain(response)
                }
                Expected::Surplus => {
                    self.tap.response(&response);
                    continue;
                }
                Expected::Ours(sender) => {
                    // The receiver is dropped only with the connection.
                    let _ = sender.send(response);
                    continue;
                }
                Expected::Response(head, then) => {
                    if let Then::Lose(tag, linger) = then {
                        self.wire.hit(&tag);
                        self.tap.lost_response(&response);
                        let losing = lose_all(responses, expected, &self.tap);
                        // Until `linger` has elapsed, or the broker has closed.
                        let _ = timeout(linger, losing).await;
                        return Ending::Reset;
                    }
                    self.while_held(head, &response, true).await;
                    // First, so that a cached response cannot lead clients past the proxy.
                    let response = match self.addresses {
                        Some(addresses) => addresses.rename(head, response).await,
                        None => response,
                    };
                    let response =
                        response::with_version_limits(head, &response).unwrap_or(response);
                    let response = self.treated(head, response, then).await;
                    self.tap.response(&response);
                    match self.odd {
                        Some(odd) => odd.on_response(head, info, response),
                        None => Delivery::plain(response),
                    }
                }
            };
            // Even a zero sleep lasts until the timer's next millisecond. In a simulation that
            // costs nothing, and the history of a seed depends on it.
            if !delivery.late.is_zero() || broker_runtime::sim::world::current().is_some() {
                sleep(delivery.late).await;
            }
            self.while_cut_off().await;
            if let Some(ending) = write_response(delivery, client).await {
                return ending;
            }
        }
    }

    /// Applies `then` to the broker's response.
    async fn treated(&self, head: RequestHead, response: Bytes, then: Then) -> Bytes {
        match then {
            Then::Pass | Then::Lose(..) => response,
            Then::Rewrite(request) => {
                let rewritten = self
                    .rewriter
                    .and_then(|it| it.rewritten(head, &request, &response));
                rewritten.unwrap_or(response)
            }
            Then::Learn(cache_key) => {
                if let Some(at) = head.response_body_at(&response) {
                    let body = response.slice(at..);
                    self.wire.metadata_cache().learn(cache_key, body);
                }
                response
            }
            Then::Hold(tag, delay) => {
                self.wire.hit(&tag);
                self.while_active(&tag, delay).await;
                response
            }
            Then::Replace(tag, error) => {
                self.wire.hit(&tag);
                error
            }
            Then::Fail(tag, partition, code) => {
                match response::with_error(head, &response, partition, code) {
                    Some(failed) => {
                        self.wire.hit(&tag);
                        failed
                    }
                    None => response,
                }
            }
            Then::Join(tag, instead) => match response::joined(head, &response, instead) {
                Some(joined) => {
                    self.wire.hit(&tag);
                    joined
                }
                None => response,
            },
        }
    }

    /// Waits while a fault isolates this client from the broker.
    async fn while_cut_off(&self) {
        while let Some(tag) = self.wire.cuts_off(self.caller.get().copied()) {
            self.while_active(&tag, FOREVER).await;
        }
    }

    /// Waits if a fault holds this request, or this response to it.
    async fn while_held(&self, head: RequestHead, frame: &Bytes, is_response: bool) {
        let message = Passing {
            route: self.route,
            head,
            frame,
            is_response,
        };
        let hold = self.wire.state().holds.take(&message);
        if let Some(tag) = hold {
            self.while_active(&tag, FOREVER).await;
        }
    }

    /// Waits for `time`, or until the fault ends.
    async fn while_active(&self, tag: &str, time: Duration) {
        let until = Instant::now() + time;
        let mut changes = self.wire.changes();
        loop {
            changes.borrow_and_update();
            if !self.wire.is_active(tag) {
                return;
            }
            tokio::select! {
                () = sleep_until(until) => return,
                _ = changes.changed() => {}
            }
        }
    }

    /// Sends a request to the broker after its client has been disconnected.
    async fn late(
        &self,
        Late { frame, tag, delay }: Late,
        mut expected: mpsc::Receiver<Due>,
        responses: &mut Responses,
        broker: &mut ToBroker,
    ) {
        // Counted now, because the delay may last until the fault ends.
        self.wire.hit(&tag);
        self.while_active(&tag, delay).await;
        let mut bytes = Vec::new();
        push(&mut bytes, &frame);
        let delayed = Some(Interference::DelayedRequest);
        self.tap.request(&frame, delayed, true);
        if broker.send(&bytes).await.is_err() {
            return;
        }
        // A broker may drop the requests of a closed connection, so read until it responds.
        let mut left = 1;
        while let Ok((expected, _)) = expected.try_recv() {
            left += usize::from(!matches!(expected, Expected::Instead(_)));
        }
        let listening = async {
            while left > 0
                && let Ok(Some(response)) = responses.next().await
            {
                self.tap.lost_response(&response);
                left -= 1;
            }
        };
        let _ = timeout(LATE_RESPONSE_WITHIN, listening).await;
    }
}

/// Re-authenticates between two requests, unnoticed by the client. The login for the client's next
/// connection reports the reason of a failure.
async fn log_in_again(
    session: &mut Session,
    broker: &mut ToBroker,
    expect: &mpsc::Sender<Due>,
) -> Option<()> {
    let (mut login, first) = session.login().await.ok()?;
    let mut next = Some(first);
    while let Some(request) = next {
        let (sender, response) = oneshot::channel();
        expect.send((Expected::Ours(sender), None)).await.ok()?;
        let mut bytes = Vec::new();
        push(&mut bytes, &request);
        broker.send(&bytes).await.ok()?;
        next = login.handle_response(&response.await.ok()?).ok()?;
    }
    tracing::debug!("logged in again");
    Some(())
}

/// Writes a response to the client, repeated or truncated as specified. Returns how the connection
/// ends, if it does.
async fn write_response(delivery: Delivery, client: &mut OwnedWriteHalf) -> Option<Ending> {
    let length = u32::try_from(delivery.answer.len().min(FRAME_BYTES_MAX)).unwrap_or(u32::MAX);
    let length = Bytes::copy_from_slice(&length.to_be_bytes());
    for _ in 0..delivery.times {
        let frame = length.clone().chain(delivery.answer.clone());
        let mut frame = frame.take(delivery.cut_at.unwrap_or(usize::MAX));
        if client.write_all_buf(&mut frame).await.is_err() {
            return Some(Ending::Closed);
        }
    }
    delivery.cut_at.map(|_| Ending::Reset)
}

/// Discards every response until the broker closes the connection.
async fn lose_all(responses: &mut Responses, expected: &mut mpsc::Receiver<Due>, tap: &Tap) {
    loop {
        tokio::select! {
            response = responses.next() => {
                let Ok(Some(response)) = response else {
                    return;
                };
                tap.lost_response(&response);
            }
            next = expected.recv() => {
                if next.is_none() {
                    // The client sends no more, but its earlier requests are still executed.
                    while let Ok(Some(response)) = responses.next().await {
                        tap.lost_response(&response);
                    }
                    return;
                }
            }
        }
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}

/// Closes a connection with a TCP reset.
pub fn reset(half: OwnedWriteHalf) {
    match half {
        OwnedWriteHalf::Kernel(half) => {
            // An error means that it is closed already.
            let _ = socket2::SockRef::from(half.as_ref()).set_linger(Some(Duration::ZERO));
            half.forget();
        }
        // The peer sees end of stream on a read, and a reset on a write.
        OwnedWriteHalf::Simulated(half) => drop(half),
    }
}
