//! A check of a history that is still growing.

use checker_base::CheckError;
use checker_verdict::online as product;

use super::kind::Kind;
use super::options::Options;
use super::verdict::Verdict;

/// The released form of [`product::Alarm`].
#[derive(Clone, Debug)]
pub struct Alarm {
    pub kind: Kind,
    pub key: String,
    pub value: serde_json::Value,
    pub op: i64,
    pub allowed: bool,
    sentence: String,
}

impl Alarm {
    /// What was seen, in words.
    #[must_use]
    pub fn sentence(&self) -> String {
        self.sentence.clone()
    }
}

/// An alarm of a later type gets [`Kind::STAND_IN`], and its sentence begins with the true name.
impl From<product::Alarm> for Alarm {
    fn from(alarm: product::Alarm) -> Alarm {
        let (name, sentence) = (alarm.kind.name(), alarm.sentence());
        let (kind, sentence) = match Kind::try_from(alarm.kind) {
            Ok(kind) => (kind, sentence),
            Err(_) => (Kind::STAND_IN, format!("{name}: {sentence}")),
        };
        Alarm {
            kind,
            key: alarm.key,
            value: alarm.value,
            op: alarm.op,
            allowed: alarm.allowed,
            sentence,
        }
    }
}

/// The released form of [`product::Session`].
pub struct Session {
    product: product::Session,
    violation: Option<Alarm>,
}

impl Session {
    fn of(product: product::Session) -> Session {
        let violation = product.violation().cloned().map(Alarm::from);
        Session { product, violation }
    }

    /// Creates a session that keeps the whole history, so that it can give a verdict.
    #[must_use]
    pub fn new(options: Options) -> Session {
        Session::of(product::Session::new(options.into()))
    }

    /// Creates a watch-only session that remembers at most `messages_per_key` messages per key.
    #[must_use]
    pub fn watching(options: Options, messages_per_key: usize) -> Session {
        Session::of(product::Session::watching(options.into(), messages_per_key))
    }

    /// Also checks the whole history from time to time.
    #[must_use]
    pub fn with_full_checks(self) -> Session {
        Session::of(self.product.with_full_checks())
    }

    /// Takes the next event, one line of a history, and returns the new alarms.
    ///
    /// # Errors
    /// Those of [`product::Session::feed`], and [`CheckError::Usage`] for a forbidden anomaly that
    /// [`Kind`] lacks. [`Session::violation`] and [`Session::verdict`] report that one too.
    pub fn feed(&mut self, line: &str) -> Result<Vec<Alarm>, CheckError> {
        let alarms = self.product.feed(line)?;
        if self.violation.is_none() {
            self.violation = self.product.violation().cloned().map(Alarm::from);
        }
        let released = |alarm: product::Alarm| match Kind::try_from(alarm.kind) {
            Ok(_) => Some(Ok(alarm.into())),
            Err(error) => (!alarm.allowed).then_some(Err(error)),
        };
        alarms.into_iter().filter_map(released).collect()
    }

    /// The first alarm that the profile forbids.
    #[must_use]
    pub fn violation(&self) -> Option<&Alarm> {
        self.violation.as_ref()
    }

    /// The verdict on everything fed so far; `None` for a watch-only session.
    pub fn verdict(&self) -> Result<Option<Verdict>, CheckError> {
        Ok(self.product.verdict()?.map(Verdict::from))
    }

    /// Describes what was not checked because the window was too small.
    #[must_use]
    pub fn unchecked(&self) -> Option<String> {
        self.product.unchecked()
    }
}
