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
//!
//! The seed decides which responses are changed, and how.

mod codes;
mod ends;
mod gaps;
mod oddity;
mod past;
mod stored;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use super::answer;
use super::frame::Head;
use super::memory::{Memory, Question};
use harness_base::seed::{self, Use};

pub use gaps::is_filler;
pub use oddity::Oddity;

/// The share of responses that are delayed, truncated or duplicated.
const PERCENT: u32 = 5;
/// The share of Produce responses that are dropped to provoke retries.
const LOST_PERCENT: u32 = 12;
/// Ranges of delays; most clients time out within the last.
const LATE_MS: [std::ops::Range<u64>; 4] = [20..200, 20..200, 200..2_000, 2_000..8_000];

/// A partition, by topic name, or by topic id in versions that use ids.
type Place = (String, i32);

/// The oddities of a cluster's brokers, and their state.
pub struct Odd {
    ways: Vec<Oddity>,
    state: Mutex<State>,
}

struct State {
    rng: ChaCha8Rng,
    ends: ends::Ends,
    stored: stored::Stored,
    past: past::Past,
}

/// What has to be remembered of a request until its response arrives.
pub enum Asked {
    /// ListOffsets.
    Offsets(ends::Sought),
    /// Produce.
    Batches(Vec<(Place, crate::kafka::Sequence)>),
    /// Metadata.
    Metadata(Question),
}

/// A response, and how it is delivered to the client.
pub struct Telling {
    /// The response.
    pub answer: Bytes,
    /// The delay before it is sent.
    pub late: Duration,
    /// The number of copies.
    pub times: u32,
    /// The connection is reset after this many bytes.
    pub cut_at: Option<usize>,
}

impl Telling {
    /// Immediate, complete, and once.
    #[must_use]
    pub fn plain(answer: Bytes) -> Self {
        Self {
            answer,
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
    #[must_use]
    pub fn new(ways: &[Oddity], seed: u64) -> Option<Arc<Self>> {
        let mut rng = seed::stream(seed, Use::Odd, 0);
        let state = State {
            ends: ends::Ends::draw(&mut rng),
            stored: stored::Stored::default(),
            past: past::Past::default(),
            rng,
        };
        (!ways.is_empty()).then(|| {
            Arc::new(Self {
                ways: ways.to_vec(),
                state: Mutex::new(state),
            })
        })
    }

    fn is(&self, way: Oddity) -> bool {
        self.ways.contains(&way)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A filler request to send before this one. Its response is discarded.
    pub fn goes_before(&self, head: Head, frame: &Bytes) -> Option<Bytes> {
        let wanted = self.is(Oddity::Gaps) && head.api() == Some(ApiKey::Produce);
        if !wanted || !self.state().rng.random_ratio(1, 6) {
            return None;
        }
        gaps::filler(head, frame)
    }

    /// Extracts from a request what [`Odd::on_response`] will need.
    pub fn hears(&self, head: Head, frame: &Bytes) -> Option<Asked> {
        match head.api()? {
            ApiKey::ListOffsets if self.is(Oddity::LaggingEnds) || self.is(Oddity::MovingStart) => {
                ends::sought(head, frame).map(Asked::Offsets)
            }
            ApiKey::Produce if self.is(Oddity::DuplicateWithoutOffset) => {
                stored::batches(head, frame).map(Asked::Batches)
            }
            ApiKey::Metadata if self.is(Oddity::OldMetadata) => {
                Memory::question(head, frame).map(Asked::Metadata)
            }
            _ => None,
        }
    }

    /// Decides what the client receives for the broker's response.
    pub fn tells(&self, head: Head, asked: Option<Asked>, answer: Bytes) -> Telling {
        let mut state = self.state();
        let changed = self.changed(&mut state, head, asked, &answer);
        let mut telling = Telling::plain(changed.unwrap_or(answer));
        let rng = &mut state.rng;
        // A client that cannot negotiate versions does nothing that could be checked.
        if head.api() == Some(ApiKey::ApiVersions) {
            return telling;
        }
        if self.is(Oddity::DuplicateWithoutOffset)
            && head.api() == Some(ApiKey::Produce)
            && rng.random_range(0..100) < LOST_PERCENT
        {
            telling.cut_at = Some(0);
        }
        let mut one_in_some = |way| self.is(way) && rng.random_range(0..100) < PERCENT;
        let [late, cut, twice] = [Oddity::Late, Oddity::Cut, Oddity::Twice].map(&mut one_in_some);
        if late {
            let range = &LATE_MS[rng.random_range(0..LATE_MS.len())];
            telling.late = Duration::from_millis(rng.random_range(range.clone()));
        }
        if cut {
            // The connection ends here, so a truncated frame is never taken for a response.
            let whole = telling.answer.len();
            telling.cut_at = Some(rng.random_range(0..whole + 4));
        }
        // Nothing can follow a truncated response.
        if twice && telling.cut_at.is_none() {
            telling.times = 2;
        }
        telling
    }

    /// A replacement for the broker's response, if any.
    fn changed(
        &self,
        state: &mut State,
        head: Head,
        asked: Option<Asked>,
        answer: &Bytes,
    ) -> Option<Bytes> {
        let State {
            rng,
            ends,
            stored,
            past,
        } = state;
        let changed = match asked {
            Some(Asked::Offsets(sought)) => {
                let lagging = self.is(Oddity::LaggingEnds);
                let moving = self.is(Oddity::MovingStart);
                ends.told(head, &sought, answer, (lagging, moving), rng)
            }
            Some(Asked::Batches(batches)) => stored.told(head, &batches, answer),
            Some(Asked::Metadata(question)) => {
                let at = head.answer_head().filter(|at| *at <= answer.len())?;
                let old = past.told(question, answer.slice(at..), Instant::now(), rng)?;
                answer::repeated(head, &old)
            }
            None => None,
        };
        if self.is(Oddity::Gaps) && head.api() == Some(ApiKey::Fetch) {
            return gaps::emptied(head, answer);
        }
        if self.is(Oddity::OtherCodes) {
            let latest = changed.as_ref().unwrap_or(answer);
            return codes::told(head, latest, rng).or(changed);
        }
        changed
    }
}

#[cfg(test)]
#[path = "odd_test.rs"]
mod tests;
