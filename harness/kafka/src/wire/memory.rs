//! Caches Metadata responses: for each request the latest, and the last one that differed from it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::frame::Head;

/// Distinct requests that are cached; clients repeat the same few.
const QUESTIONS_MAX: usize = 64;
/// Larger requests and responses are not cached.
const QUESTION_BYTES_MAX: usize = 16 << 10;
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The version and body of a request.
pub type Question = (i16, Bytes);

struct Told {
    latest: Bytes,
    /// The last response that differed from `latest`.
    before: Option<Bytes>,
}

/// The Metadata responses of one broker.
#[derive(Default)]
pub struct Memory {
    told: BTreeMap<Question, Told>,
}

impl Memory {
    /// The cache key of a request; `None` if the request is too long.
    pub fn question(head: Head, frame: &Bytes) -> Option<Question> {
        let body = frame.slice(head.body_at(frame)?..);
        (body.len() <= QUESTION_BYTES_MAX).then(|| (head.version, Bytes::copy_from_slice(&body)))
    }

    /// Caches a response.
    pub fn learn(&mut self, question: Question, answer: Bytes) {
        let full = self.told.len() >= QUESTIONS_MAX && !self.told.contains_key(&question);
        if full || answer.len() > ANSWER_BYTES_MAX {
            return;
        }
        let answer = Bytes::copy_from_slice(&answer);
        match self.told.get_mut(&question) {
            Some(told) if told.latest == answer => {}
            Some(told) => told.before = Some(std::mem::replace(&mut told.latest, answer)),
            None => {
                let told = Told {
                    latest: answer,
                    before: None,
                };
                self.told.insert(question, told);
            }
        }
    }

    /// A stale response to this request: the last that differed from the latest, else the latest.
    pub fn before(&self, head: Head, frame: &Bytes) -> Option<Bytes> {
        let told = self.told.get(&Self::question(head, frame)?)?;
        Some(told.before.clone().unwrap_or_else(|| told.latest.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_told_again_is_what_was_different() {
        let mut memory = Memory::default();
        // Metadata v1 for all topics, without a client id.
        let ask = |correlation: i32| {
            let mut frame = vec![0, 3, 0, 1];
            frame.extend_from_slice(&correlation.to_be_bytes());
            frame.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff]);
            let frame = Bytes::from(frame);
            (Head::of(&frame).unwrap(), frame)
        };
        let (head, frame) = ask(1);
        assert_eq!(memory.before(head, &frame), None);
        let question = || Memory::question(head, &frame).unwrap();
        for (answer, expected) in [
            ("one", "one"),
            ("one", "one"),
            ("two", "one"),
            ("two", "one"),
        ] {
            memory.learn(question(), Bytes::from(answer));
            // The correlation id is not part of the key.
            let (head, frame) = ask(7);
            assert_eq!(memory.before(head, &frame).unwrap(), expected);
        }
        memory.learn(question(), Bytes::from(vec![0; ANSWER_BYTES_MAX + 1]));
        assert_eq!(memory.before(head, &frame).unwrap(), "one");
    }
}
