//! Brokers that behave unusually but keep every guarantee: a test bed for false positives.
//!
//! The proxy rewrites any broker's responses into what other implementations return. So the same
//! oddities apply to librdkafka in containers and to simulated clients, and any data loss reported
//! for such a broker is a false positive.
//!
//! * [`oddity`]: their names, and the findings that each justifies
//! * [`ends`]: earliest and latest offsets in ListOffsets
//! * [`stored`]: duplicates acknowledged without an offset; [`codes`]: misleading error codes
//! * [`past`]: metadata up to a minute old; [`gaps`]: offset gaps
//! * [`diskless`]: how brokers without leaders or disks respond
//!
//! The seed decides which responses are changed, and how.

mod codes;
mod diskless;
mod ends;
mod gaps;
mod latency;
mod oddity;
mod past;
mod stored;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::security::Connector;
use broker_rules::controller::image::Endpoint;
use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::frame::RequestHead;
use super::metadata_cache::{CacheKey, MetadataCache};
use super::response;
use super::upstream::Upstream;
use diskless::{Directory, Gateway, Router, Visibility};
use harness_base::seed::{self, Use};
use harness_base::threads::lock;

pub use gaps::is_filler;
pub use latency::Latency;
pub use oddity::Oddity;

/// The share of responses that are delayed, truncated or duplicated.
const PERCENT: u32 = 5;
/// The share of Produce responses that are dropped to provoke retries.
const LOST_PERCENT: u32 = 12;
/// Ranges of delays; most clients time out within the last.
const LATE_MS: [std::ops::Range<u64>; 4] = [20..200, 20..200, 200..2_000, 2_000..8_000];

/// A partition, by topic name, or by topic id in versions that use ids.
type PartitionKey = (String, i32);

/// The oddities of a cluster's brokers, and their state.
pub struct Odd {
    ways: Vec<Oddity>,
    latency: Option<Latency>,
    state: Mutex<State>,
}

struct State {
    rng: ChaCha8Rng,
    ends: ends::Ends,
    stored: stored::Stored,
    past: past::Past,
    visibility: Visibility,
    directory: Directory,
}

/// What has to be remembered of a request until its response arrives.
pub enum RequestInfo {
    /// ListOffsets with read_uncommitted.
    Offsets(ends::Timestamps),
    /// ListOffsets with read_committed.
    StableOffsets(ends::Timestamps),
    /// Produce.
    Batches(Vec<(PartitionKey, crate::kafka::Sequence)>),
    /// Metadata.
    Metadata(CacheKey),
}

/// A response, and how it is delivered to the client.
pub struct Delivery {
    pub answer: Bytes,
    /// The delay before it is sent.
    pub late: Duration,
    /// The number of copies.
    pub times: u32,
    /// The connection is reset after this many bytes.
    pub cut_at: Option<usize>,
}

impl Delivery {
    /// Immediate, complete, and once.
    pub fn plain(response: Bytes) -> Self {
        Self {
            answer: response,
            late: Duration::ZERO,
            times: 1,
            cut_at: None,
        }
    }
}

impl std::fmt::Debug for Odd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Odd").field(&self.ways).finish()
    }
}

impl Odd {
    /// Returns `None` if `ways` is empty.
    pub fn new(ways: &[Oddity], seed: u64) -> Option<Arc<Self>> {
        Self::with_latency(ways, seed, None)
    }

    /// The same, for brokers that may also be slow.
    pub fn with_latency(ways: &[Oddity], seed: u64, latency: Option<Latency>) -> Option<Arc<Self>> {
        let mut rng = seed::stream(seed, Use::Odd, 0);
        let state = State {
            ends: ends::Ends::draw(&mut rng),
            stored: stored::Stored::default(),
            past: past::Past::default(),
            visibility: Visibility::default(),
            directory: Directory::default(),
            rng,
        };
        (!ways.is_empty() || latency.is_some()).then(|| {
            Arc::new(Self {
                ways: ways.to_vec(),
                latency,
                state: Mutex::new(state),
            })
        })
    }

    fn is(&self, way: Oddity) -> bool {
        self.ways.contains(&way)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn is_leaderless(&self) -> bool {
        self.ways.iter().any(|way| way.is_leaderless())
    }

    /// Notes the broker behind a proxy, so that other proxies can reach it.
    pub(super) fn add_broker(&self, proxy_port: u16, broker: Endpoint) {
        self.state().directory.add_broker(proxy_port, broker);
    }

    /// Puts a gateway between a proxy and its broker, if an oddity needs one.
    pub(super) fn upstream(
        self: &Arc<Self>,
        proxy_port: u16,
        broker: Upstream,
        connector: Option<Arc<Connector>>,
    ) -> Upstream {
        if !Oddity::DISKLESS.into_iter().any(|way| self.is(way)) {
            return broker;
        }
        let router = Router::new(self.clone(), proxy_port, broker, connector);
        Gateway::start(self.clone(), router)
    }

    /// A filler request to send before this one. Its response is discarded.
    pub(crate) fn goes_before(&self, head: RequestHead, frame: &Bytes) -> Option<Bytes> {
        let wanted = self.is(Oddity::Gaps) && head.api() == Some(ApiKey::Produce);
        if !wanted || !self.state().rng.random_ratio(1, 6) {
            return None;
        }
        gaps::filler(head, frame)
    }

    /// Extracts from a request what [`Odd::on_response`] will need.
    pub(crate) fn on_request(&self, head: RequestHead, frame: &Bytes) -> Option<RequestInfo> {
        match head.api()? {
            ApiKey::ListOffsets if self.is(Oddity::LaggingEnds) || self.is(Oddity::MovingStart) => {
                Some(match ends::timestamps(head, frame)? {
                    (timestamps, true) => RequestInfo::StableOffsets(timestamps),
                    (timestamps, false) => RequestInfo::Offsets(timestamps),
                })
            }
            ApiKey::Produce if self.is(Oddity::DuplicateWithoutOffset) => {
                stored::batches(head, frame).map(RequestInfo::Batches)
            }
            ApiKey::Metadata if self.is(Oddity::OldMetadata) => {
                MetadataCache::cache_key(head, frame).map(RequestInfo::Metadata)
            }
            _ => None,
        }
    }

    /// Decides what the client receives for the broker's response.
    pub fn on_response(
        &self,
        head: RequestHead,
        info: Option<RequestInfo>,
        response: Bytes,
    ) -> Delivery {
        let mut state = self.state();
        let changed = self.changed(&mut state, head, info, &response);
        let mut delivery = Delivery::plain(changed.unwrap_or(response));
        if let Some(latency) = &self.latency {
            delivery.late = latency.of_response(head);
        }
        let rng = &mut state.rng;
        // A client that cannot negotiate versions does nothing that could be checked.
        if head.api() == Some(ApiKey::ApiVersions) {
            return delivery;
        }
        if self.is(Oddity::DuplicateWithoutOffset)
            && head.api() == Some(ApiKey::Produce)
            && rng.random_range(0..100) < LOST_PERCENT
        {
            delivery.cut_at = Some(0);
        }
        let mut one_in_some = |way| self.is(way) && rng.random_range(0..100) < PERCENT;
        let [late, cut, twice] = [Oddity::Late, Oddity::Cut, Oddity::Twice].map(&mut one_in_some);
        if late {
            let range = &LATE_MS[rng.random_range(0..LATE_MS.len())];
            delivery.late = Duration::from_millis(rng.random_range(range.clone()));
        }
        if cut {
            // The connection ends here, so a truncated frame is never taken for a response.
            let whole = delivery.answer.len();
            delivery.cut_at = Some(rng.random_range(0..whole + 4));
        }
        // Nothing can follow a truncated response.
        if twice && delivery.cut_at.is_none() {
            delivery.times = 2;
        }
        delivery
    }

    /// A replacement for the broker's response, if any.
    fn changed(
        &self,
        state: &mut State,
        head: RequestHead,
        info: Option<RequestInfo>,
        response: &Bytes,
    ) -> Option<Bytes> {
        let State {
            rng,
            ends,
            stored,
            past,
            ..
        } = state;
        let is_read_committed = matches!(info, Some(RequestInfo::StableOffsets(_)));
        let changed = match info {
            Some(RequestInfo::Offsets(timestamps) | RequestInfo::StableOffsets(timestamps)) => {
                let request = (&timestamps, is_read_committed);
                let lagging = self.is(Oddity::LaggingEnds);
                let moving = self.is(Oddity::MovingStart);
                ends.rewrite(head, request, response, (lagging, moving), rng)
            }
            Some(RequestInfo::Batches(batches)) => stored.rewrite(head, &batches, response),
            Some(RequestInfo::Metadata(cache_key)) => {
                let at = head.response_body_at(response)?;
                let old = past.rewrite(cache_key, response.slice(at..), Instant::now(), rng)?;
                response::repeated(head, &old)
            }
            None => None,
        };
        if self.is(Oddity::Gaps) && head.api() == Some(ApiKey::Fetch) {
            return gaps::emptied(head, response);
        }
        if self.is(Oddity::OtherCodes) {
            let latest = changed.as_ref().unwrap_or(response);
            return codes::rewrite(head, latest, rng).or(changed);
        }
        changed
    }
}

#[cfg(test)]
#[path = "odd_test.rs"]
mod tests;
