//! The story of a missing message: all evidence about it, in chronological order.
//!
//! It lists the send, the acknowledgement, the high watermarks that covered the message, the
//! fetches that returned or skipped it, the full reads that missed it, and what each replica holds
//! at its offset. Each piece of evidence is marked as proving presence or absence, so the last
//! proof of presence appears next to the first proof of absence.

mod fetches;
mod whereabouts;

use checker_analysis::definition::Tag;
use checker_analysis::facts::{Dialect, Facts, Message};
use checker_analysis::timeline::Fault;
use checker_analysis::{Evidence, Findings, Kind};
use checker_base::text::clip;
use checker_history::{KeyId, Moment, Op, OpId, Outcome, RunKind, Value};

use crate::{Evidence as Piece, Story, Whereabouts};
use fetches::Fetches;

/// The maximum number of pieces of evidence of one kind.
const PIECES_MAX: usize = 4;

/// The same limit for a trace of a single message.
const TRACE_PIECES_MAX: usize = 1000;

impl Piece {
    /// The `actor` for readers: `producer 3` or `consumer 15` instead of `process 3`.
    pub fn who(&self) -> String {
        let role = match self.kind.as_str() {
            "sent" | "acknowledged" => "producer",
            "fetch" | "drain" => "consumer",
            _ => "client",
        };
        match self.actor.strip_prefix("process ") {
            Some(number) => format!("{role} {number}"),
            None => self.actor.clone(),
        }
    }

    /// The `kind` for readers: `final read` instead of `drain`.
    pub fn what(&self) -> &str {
        match self.kind.as_str() {
            "sent" => "send",
            "acknowledged" => "Produce response",
            "watermark" | "end-offset" => "ListOffsets",
            "fetch" => "poll",
            "drain" => "final read",
            "audit" => "replica log",
            other => other,
        }
    }
}

/// The message that a story is about.
#[derive(Clone, Copy, Debug)]
struct Subject {
    kind: Option<Kind>,
    key: KeyId,
    number: u32,
    offset: Option<i64>,
}

/// What the completion of an operation shows, with the completion's place in the history.
fn piece_of(
    op: &Op,
    actor: String,
    kind: &str,
    present: Option<bool>,
    says: String,
) -> (u32, Piece) {
    let piece = Piece {
        time: op.completed.time,
        op: Some(op.index),
        actor,
        kind: kind.to_owned(),
        present,
        says,
    };
    (op.completed.seq, piece)
}

/// Builds at most `limit` stories, one for each message.
pub(super) fn stories(
    facts: &Facts,
    findings: &Findings,
    evidence: &Evidence,
    limit: usize,
) -> Vec<Story> {
    let subjects = subjects(facts, findings, evidence, limit);
    let fetches = Fetches::of(facts, &subjects, PIECES_MAX);
    let builder = StoryBuilder {
        facts,
        evidence,
        pieces_max: PIECES_MAX,
    };
    subjects
        .iter()
        .enumerate()
        .map(|(at, subject)| builder.story(subject, fetches.pieces(facts.history, at)))
        .collect()
}

/// Builds the full story of one message, whether or not it is anomalous.
pub fn trace(
    facts: &Facts,
    evidence: &Evidence,
    kind: Option<Kind>,
    key: KeyId,
    number: u32,
) -> Story {
    let subject = subject(facts, kind, key, number);
    let fetches = Fetches::of(facts, &[subject], TRACE_PIECES_MAX);
    let builder = StoryBuilder {
        facts,
        evidence,

        pieces_max: TRACE_PIECES_MAX,
    };
    let mut story = builder.story(&subject, fetches.pieces(facts.history, 0));
    let ruling = evidence.ruling(facts, key, number);
    story.reason = ruling.and_then(|it| it.describe(facts.history, key));
    story
}

/// For each of these distinct messages, the polls that returned it and those that read past it.
pub(crate) fn polls_of(facts: &Facts, messages: &[(KeyId, u32)]) -> Vec<(Vec<OpId>, Vec<OpId>)> {
    let subjects = Vec::from_iter(messages.iter().map(|it| subject(facts, None, it.0, it.1)));
    Fetches::of(facts, &subjects, TRACE_PIECES_MAX)
        .into_polls()
        .collect()
}

fn subject(facts: &Facts, kind: Option<Kind>, key: KeyId, number: u32) -> Subject {
    let of_key = facts.key(key);
    Subject {
        kind,
        key,
        number,
        offset: of_key.first_offset(&of_key.messages[number as usize]),
    }
}

fn subjects(facts: &Facts, findings: &Findings, evidence: &Evidence, limit: usize) -> Vec<Subject> {
    let mut subjects: Vec<Subject> = Vec::new();
    let add = |subjects: &mut Vec<Subject>, kind: Kind, key: KeyId, number: u32| {
        let known = subjects
            .iter()
            .any(|s: &Subject| (s.key, s.number) == (key, number));
        if !known && subjects.len() < limit {
            subjects.push(subject(facts, Some(kind), key, number));
        }
    };
    for (kind, found) in findings.forbidden().filter(|it| it.0.is(Tag::Loss)) {
        for finding in &found.listed {
            let number = |(key, value): (KeyId, Value)| {
                facts.key(key).find(value).map(|number| (key, number))
            };
            if let Some((key, number)) = finding.key.zip(finding.value).and_then(number) {
                add(&mut subjects, kind, key, number);
            }
        }
    }
    if findings.total(Kind::Unseen) > 0 {
        for key in &facts.keys {
            for (number, message) in key.messages.iter().enumerate() {
                let is_unseen = match facts.dialect {
                    Dialect::Own => evidence.is_unseen(key.key, number as u32),
                    Dialect::Jepsen => !evidence.claims.holds(key.key, number as u32),
                };
                if message.acknowledged() && !message.read() && is_unseen {
                    add(&mut subjects, Kind::Unseen, key.key, number as u32);
                }
            }
        }
    }
    subjects
}

struct StoryBuilder<'a, 'h> {
    facts: &'a Facts<'h>,
    evidence: &'a Evidence,
    pieces_max: usize,
}

impl StoryBuilder<'_, '_> {
    fn story(&self, subject: &Subject, fetched: Vec<(u32, Piece)>) -> Story {
        let history = self.facts.history;
        let message = &self.facts.key(subject.key).messages[subject.number as usize];
        let mut pieces = self.sent(subject, message);
        let known_from = message
            .writer()
            .map_or(0, |op| history.op(op).completed.seq);
        pieces.extend(self.watermarks(subject, known_from));
        pieces.extend(fetched);
        pieces.extend(self.passes(subject));
        pieces.extend(whereabouts::audited(self.facts, subject));
        pieces.extend(self.faults_met(message));
        pieces.sort_by_key(|&(seq, _)| seq);
        let evidence: Vec<Piece> = pieces.into_iter().map(|(_, piece)| piece).collect();
        let whereabouts = whereabouts::whereabouts(self.facts, subject, &evidence);
        Story {
            anomaly: subject
                .kind
                .map_or_else(String::new, |kind| kind.name().to_owned()),
            key: history.keys().name(subject.key).to_owned(),
            value: history.values().json(message.value),
            offset: subject.offset,
            whereabouts,
            sentence: self.sentence(subject, message, whereabouts, &evidence),
            faults: self
                .faults_of(message)
                .map(|fault| format!("{} {}", fault.kind, fault.id))
                .collect(),
            evidence,
            reason: None,
        }
    }

    fn sent(&self, subject: &Subject, message: &Message) -> Vec<(u32, Piece)> {
        let Some(id) = message.writer() else {
            return Vec::new();
        };
        let op = self.facts.history.op(id);
        let actor = self.actor(op);
        let key = clip(self.facts.history.keys().name(subject.key), 200);
        let mut pieces = vec![(
            op.invoked.seq,
            Piece {
                time: op.invoked.time,
                op: Some(op.index),
                actor: actor.clone(),
                kind: "sent".to_owned(),
                present: None,
                says: format!("sent it to {key}"),
            },
        )];
        let runs = self.facts.history.runs(op).iter();
        let sends = runs.filter(|run| run.kind == RunKind::Send && run.key == subject.key);
        let mut records = sends.flat_map(|run| self.facts.history.records(run));
        let record = records.find(|record| record.value == message.value);
        let offset = record.and_then(|record| record.offset());
        let says = match (message.acknowledged(), offset) {
            (false, _) if op.outcome == Outcome::Fail => "got a definite failure".to_owned(),
            (true, Some(offset)) => format!("got an acknowledgement for offset {offset}"),
            (true, None) => "got an acknowledgement without an offset".to_owned(),
            (false, _) => "got no definite response, so the send is indeterminate".to_owned(),
        };
        let present = message.acknowledged().then_some(true);
        pieces.push(piece_of(op, actor, "acknowledged", present, says));
        pieces
    }

    /// The last high watermark before the acknowledgement, the first that covers the message, and
    /// the first few later ones that do not.
    fn watermarks(&self, subject: &Subject, known_from: u32) -> Vec<(u32, Piece)> {
        let Some(offset) = subject.offset else {
            return Vec::new();
        };
        let answers = &self.facts.timeline.watermarks.of(subject.key).answers;
        let mut chosen: Vec<usize> = Vec::new();
        let begins_behind = |at: usize| answers[at].sample.log_start.filter(|&from| from > offset);
        let held_back_at = |at: usize| {
            let sample = &answers[at].sample;
            let stable = sample.last_stable.filter(|&stable| stable <= offset);
            let committed = sample.high_watermark.is_some_and(|hw| hw > offset);
            stable.filter(|_| committed && !self.facts.history.reads_uncommitted())
        };
        let covers = |at: usize| {
            let watermark = answers[at].sample.high_watermark;
            watermark.is_some_and(|hw| hw > offset)
                && begins_behind(at).is_none()
                && held_back_at(at).is_none()
        };
        let all = || 0..answers.len();
        chosen.extend(all().rfind(|&at| answers[at].completed < known_from));
        chosen.extend(all().find(|&at| covers(at)));
        chosen.extend(
            all()
                .filter(|&at| answers[at].invoked > known_from && !covers(at))
                .take(self.pieces_max),
        );
        chosen.extend(all().next_back());
        chosen.sort_unstable();
        chosen.dedup();
        let pieces = chosen.into_iter().filter_map(|at| {
            let response = &answers[at];
            let watermark = response.sample.high_watermark?;
            let op = self.facts.history.op(response.sample.op);
            let broker = response.sample.asked.or(response.sample.leader);
            let epoch = response
                .sample
                .epoch
                .map_or(String::new(), |e| format!(" in leader epoch {e}"));
            let settled = response.invoked > known_from;
            let covers = covers(at);
            let actor = broker.map_or("a broker".to_owned(), |broker| format!("broker {broker}"));
            let present = (covers || settled && held_back_at(at).is_none()).then_some(covers);
            let says = match (begins_behind(at), held_back_at(at), covers) {
                (Some(from), ..) => {
                    format!("returned log start offset {from}{epoch}, which is beyond it")
                }
                (None, Some(stable), _) => format!(
                    "returned last stable offset {stable}{epoch}, which hides it from \
                         read_committed consumers (high watermark {watermark})"
                ),
                (None, None, true) => {
                    format!("returned high watermark {watermark}{epoch}, above its offset")
                }
                (None, None, false) => {
                    format!("returned high watermark {watermark}{epoch}, which excludes it")
                }
            };
            Some(piece_of(op, actor, "watermark", present, says))
        });
        pieces.collect()
    }

    fn passes(&self, subject: &Subject) -> Vec<(u32, Piece)> {
        let passes = self.evidence.passes.of(subject.key).iter();
        let covering = passes.filter(|pass| {
            subject
                .offset
                .is_none_or(|o| (pass.drain.from..pass.drain.to).contains(&o))
        });
        let pieces = covering.map(|pass| {
            let op = self.facts.history.op(pass.drain.op);
            let returned = pass.returned(subject.number);
            let says = format!(
                "made a final read from offset {} to {} and {}",
                pass.drain.from,
                pass.drain.to,
                if returned {
                    "found it"
                } else {
                    "did not find it"
                }
            );
            piece_of(op, self.actor(op), "drain", Some(returned), says)
        });
        pieces.collect()
    }

    fn faults_of(&self, message: &Message) -> impl Iterator<Item = &Fault> {
        let op = message.writer().map(|id| self.facts.history.op(id));
        self.facts
            .timeline
            .faults
            .iter()
            .filter(move |fault| op.is_some_and(|op| fault.touches(op)))
    }

    fn faults_met(&self, message: &Message) -> Vec<(u32, Piece)> {
        let mut pieces = Vec::new();
        // What takes a message away often comes right after its acknowledgement.
        let sent = message
            .writer()
            .map(|id| self.facts.history.op(id).completed.seq);
        let next = self
            .facts
            .timeline
            .faults
            .iter()
            .find(|it| !it.skipped && it.began.seq > sent.unwrap_or(u32::MAX));
        for fault in self.faults_of(message).chain(next) {
            let mut add = |step: Option<Moment>, says: &str| {
                if let Some(Moment {
                    seq,
                    time: time @ 0..,
                }) = step
                {
                    let piece = Piece {
                        time,
                        op: None,
                        actor: "nemesis".to_owned(),
                        kind: "fault".to_owned(),
                        present: None,
                        says: format!("{} {says}", fault.label()),
                    };
                    pieces.push((seq, piece));
                }
            };
            add(fault.effective, "took effect");
            add(fault.healed.or(fault.verified), "was healed");
        }
        pieces
    }

    fn actor(&self, op: &Op) -> String {
        self.facts.history.process(op.process).to_string()
    }

    fn sentence(
        &self,
        subject: &Subject,
        message: &Message,
        whereabouts: Whereabouts,
        evidence: &[Piece],
    ) -> String {
        let history = self.facts.history;
        let value = clip(&history.values().json(message.value).to_string(), 200);
        let key = clip(history.keys().name(subject.key), 200);
        let at = subject
            .offset
            .map_or(String::new(), |offset| format!(" at offset {offset}"));
        let is_committed = |op| history.op(op).transactional && self.facts.must_have_committed(op);
        let how = match (message.acknowledged(), message.read()) {
            (true, _) => "acknowledged",
            (false, true) => "delivered",
            (false, false) if message.writer().is_some_and(is_committed) => {
                "written by a partly visible transaction"
            }
            (false, false) => "sent but never acknowledged",
        };
        let mut text = format!("Message {value} of {key} was {how}{at}");
        // A high watermark only claims that messages exist; it is not a sighting of one.
        let present = evidence.iter().rfind(|piece| {
            piece.present == Some(true) && piece.time >= 0 && piece.kind != "watermark"
        });
        let absent = evidence.iter().find(|piece| {
            piece.present == Some(false) && present.is_none_or(|present| piece.time >= present.time)
        });
        if let Some(piece) = present {
            // An acknowledgement is not a sighting either.
            let seen = match piece.kind == "acknowledged" {
                true => "no client has seen it since its acknowledgement",
                false => "it was last seen",
            };
            text += &format!("; {seen} {} ({})", seconds(piece.time), piece.who());
        }
        if let Some(piece) = absent.filter(|piece| piece.time >= 0) {
            text += &format!("; {} {} {}", seconds(piece.time), piece.who(), piece.says);
        }
        // No finding and no proof of absence: the message is not missing.
        if subject.kind.is_none() && absent.is_none() && whereabouts == Whereabouts::Unknown {
            let read = evidence.iter().any(|piece| piece.kind == "fetch");
            return text
                + match read {
                    true => "; every poll that covered its offset returned it.",
                    false => "; no poll covered its offset.",
                };
        }
        text + "; " + whereabouts::says(whereabouts) + "."
    }
}

/// Formats a time for display.
fn seconds(time: i64) -> String {
    format!("at {:.3} s", time as f64 / 1e9)
}

#[cfg(test)]
mod tests;
