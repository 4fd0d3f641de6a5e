//! Brokers that are odd, and keep every promise: a test bed for false alarms.
//!
//! What stands behind is any broker; its answers are made, on their way to clients, what other
//! brokers answer. So the same oddities meet librdkafka in containers and the clients of
//! simulations, and whoever accuses such a broker of a loss accuses it falsely.
//!
//! * [`oddity`]: their names, and what may rightly be said of each
//! * [`ends`]: where a log begins and ends, by ListOffsets
//! * [`stored`]: what is acknowledged, and how; [`codes`]: errors that say too little
//! * [`past`]: metadata as old as a minute; [`gaps`]: offsets that nobody reads
//!
//! What is done to an answer, and to which, is drawn from the seed.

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

/// Of a hundred answers, how many come late, cut or twice.
const PERCENT: u32 = 5;
/// Of a hundred answers to Produce, how many are lost where retries are wanted.
const LOST_PERCENT: u32 = 12;
/// How late an answer is; most clients have given it up by the last of these.
const LATE_MS: [std::ops::Range<u64>; 4] = [20..200, 20..200, 200..2_000, 2_000..8_000];

/// A partition, by the name of its topic, or by its id where that is used.
type Place = (String, i32);

/// How the brokers of a cluster are odd.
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

/// What is known of a question when its answer comes.
pub enum Asked {
    /// ListOffsets.
    Offsets(ends::Sought),
    /// Produce.
    Batches(Vec<(Place, crate::kafka::Sequence)>),
    /// Metadata.
    Metadata(Question),
}

/// How a client is told something.
pub struct Telling {
    /// What.
    pub answer: Bytes,
    /// How much later.
    pub late: Duration,
    /// How often.
    pub times: u32,
    /// After so many bytes the connection ends.
    pub cut_at: Option<usize>,
}

impl Telling {
    /// At once, whole, and once.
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
    /// Brokers that are odd in these ways; `None` where there are none.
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

    /// A request that reaches the broker before this one; its answer is for nobody.
    pub fn goes_before(&self, head: Head, frame: &Bytes) -> Option<Bytes> {
        let wanted = self.is(Oddity::Gaps) && head.api() == Some(ApiKey::Produce);
        if !wanted || !self.state().rng.random_ratio(1, 6) {
            return None;
        }
        gaps::filler(head, frame)
    }

    /// Takes note of a question.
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

    /// What a client hears when the broker has given this answer.
    pub fn tells(&self, head: Head, asked: Option<Asked>, answer: Bytes) -> Telling {
        let mut state = self.state();
        let changed = self.changed(&mut state, head, asked, &answer);
        let mut telling = Telling::plain(changed.unwrap_or(answer));
        let rng = &mut state.rng;
        // Who cannot even learn which versions there are does nothing that could be judged.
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
            // The connection ends with it: an answer that is shorter than it says is no answer.
            let whole = telling.answer.len();
            telling.cut_at = Some(rng.random_range(0..whole + 4));
        }
        // Behind a piece of an answer nothing follows.
        if twice && telling.cut_at.is_none() {
            telling.times = 2;
        }
        telling
    }

    /// Another answer in place of the broker's; `None`: it stays.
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
