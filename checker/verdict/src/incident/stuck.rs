//! For an incident in which progress has ended: what is stuck, on which broker, since which event,
//! and with which last response.

use checker_analysis::Kind;
use checker_analysis::timeline::{Fault, fault_label};
use checker_base::text::{capitalised, clip, moment};
use checker_history::{Function, History, KeyId, Moment, Op, Outcome, RunKind, Sample};
use serde_json::Value as Json;

use super::Sources;
use super::draft::partition;
use super::groups::{Group, Member};
use crate::phrase::joined;

/// The most characters that are quoted from an error.
const QUOTED: usize = 160;
/// What still works shows a sign of progress at least this often.
const PROGRESS_NS: i64 = 2_000_000_000;

#[derive(Default)]
pub(super) struct Stuck {
    pub key: Option<KeyId>,
    /// The last sign of progress, or the last fault of the broker that is stuck.
    pub since: Option<Moment>,
    sentences: Vec<String>,
}

/// Looks back from the moment at which a stall showed.
struct Search<'a> {
    sources: &'a Sources<'a>,
    history: &'a History,
    shown: Moment,
    found: Stuck,
}

impl Stuck {
    /// It says nothing about any other type of finding.
    pub fn of(sources: &Sources, group: &Group) -> Self {
        let lead = group.lead();
        let history = sources.facts.history;
        let mut search = Search {
            sources,
            history,
            shown: lead.shown.unwrap_or(lead.to),
            found: Self::default(),
        };
        let observed = lead
            .ops
            .first()
            .and_then(|op| history.detail(history.op(*op)));
        let observed = observed.and_then(|detail| detail.other.get("value"));
        match (lead.kind, group.key) {
            (Kind::BrokerExit | Kind::BrokerUnavailable, _) => search.broker(lead.finding.broker),
            (Kind::NotWhole, _) => search.recovery(observed.unwrap_or(&Json::Null)),
            // It has recovered late, and is stuck no more.
            (Kind::NotRecovered, _) if lead.finding.recovered.is_some() => None,
            (Kind::WritesBlocked | Kind::NotRecovered, key) => search.writes(key),
            (Kind::HangingTransaction, Some(key)) => search.stable_offset(key),
            (Kind::ProducerStuck, _) => search.transactions(lead),
            (Kind::Unseen | Kind::IncompleteRead, Some(key)) => search.reads(key, lead),
            _ => None,
        };
        search.found
    }

    /// The time in which progress ended: from its last sign to a fault that began just afterwards.
    /// It is `None` if all faults were over by then, because the finding is then a better guide.
    pub(crate) fn onset(&self, sources: &Sources) -> Option<(Moment, Moment)> {
        let since = self.since?;
        let faults = || sources.timeline.faults.iter().filter(|it| it.took_effect());
        faults().find(|fault| fault.end() >= since.seq)?;
        let began = faults().filter_map(|fault| fault.steps.first());
        let next = began.map(|step| step.at).find(|at| at.seq > since.seq);
        let next = next.filter(|at| at.time.saturating_sub(since.time) <= PROGRESS_NS);
        Some((since, next.unwrap_or(since)))
    }

    pub fn text(&self) -> String {
        let sentences = self.sentences.iter();
        Vec::from_iter(sentences.map(|sentence| capitalised(sentence) + ".")).join(" ")
    }
}

/// Each method that tells something returns `None` where the history has no more to tell.
impl<'a> Search<'a> {
    fn broker(&mut self, broker: Option<i64>) -> Option<()> {
        let broker = broker?;
        let last = self
            .requests_to(broker)
            .find(|op| op.outcome == Outcome::Ok)?;
        self.say(format!(
            "broker {broker} last responded to ListOffsets{}",
            at(last.completed)
        ));
        self.since(last.completed);
        self.last_response_of(broker)
    }

    fn recovery(&mut self, observed: &Json) -> Option<()> {
        let key = observed["key"].as_str();
        let Some(key) = key.and_then(|name| self.history.keys().find(name)) else {
            return self.broker(numbers(&observed["silent"]).first().copied());
        };
        let isr = numbers(&observed["isr"]);
        let mut missing = numbers(&observed["replicas"]);
        missing.retain(|broker| !isr.contains(broker));
        let Some(&first) = missing.first().filter(|_| !isr.is_empty()) else {
            return self.writes(Some(key));
        };

        self.found.key = Some(key);
        let names = Vec::from_iter(missing.iter().map(|broker| format!("broker {broker}")));
        let verb = if missing.len() == 1 { "has" } else { "have" };
        let place = self.place(key);
        self.say(format!(
            "{} {verb} not joined the ISR of {place}",
            joined(&names)
        ));
        let has_hit = |fault: &&Fault| fault.brokers().contains(&first) && fault.api().is_none();
        if let Some(fault) = self.faults_before(self.shown).find(has_hit) {
            self.found.since = fault.steps.first().map(|step| step.at);
            self.say(format!(
                "the last fault on broker {first} was {}",
                label(fault)
            ));
        }
        self.last_response_of(first)
    }

    /// Without a partition, it takes that of the last write that did not succeed.
    fn writes(&mut self, key: Option<KeyId>) -> Option<()> {
        let history = self.history;
        let key = key.or_else(|| {
            let mut unsuccessful = self.begun().filter(|op| !self.has_succeeded(op));
            unsuccessful.find_map(|op| keys_of(history, op, RunKind::Send).next())
        })?;
        self.found.key = Some(key);
        let is_write = move |op: &&Op| keys_of(history, op, RunKind::Send).any(|sent| sent == key);
        let last_success = self
            .ended()
            .filter(is_write)
            .find(|op| op.outcome == Outcome::Ok);
        let place = self.place(key);
        match last_success {
            Some(last) => {
                self.say(format!(
                    "the last successful write to {place} ended{}",
                    at(last.completed)
                ));
                self.since(last.completed);
            }
            None => self.say(format!("no write to {place} has succeeded")),
        }
        let last = self.ended().find(is_write);
        match last.filter(|op| op.outcome != Outcome::Ok) {
            Some(last) => {
                let without_error = || format!("{} without success", at(last.completed));
                let end = self.error_of(last).unwrap_or_else(without_error);
                self.say(format!("the last write ended{end}"));
            }
            None => self.say("no later write has ended".to_owned()),
        }
        self.last_offsets(key)
    }

    fn stable_offset(&mut self, key: KeyId) -> Option<()> {
        self.found.key = Some(key);
        let last = self.samples(key).next()?;
        let stable = last.last_stable?;
        let same = self
            .samples(key)
            .take_while(|sample| sample.last_stable == Some(stable));
        let first = self.history.op(same.last()?.op).completed;
        let place = self.place(key);
        self.say(format!(
            "the last stable offset of {place} stopped at {stable}{}",
            at(first)
        ));
        self.since(first);
        self.last_offsets(key)
    }

    fn transactions(&mut self, lead: &Member) -> Option<()> {
        let history = self.history;
        let id = lead.finding.transactional_id.as_deref()?;
        let is_own = move |op: &&Op| {
            let detail = history.detail(op);
            detail.is_some_and(|detail| detail.transactional_id.as_deref() == Some(id))
        };
        let name = clip(id, 80);
        let mut own = self.ended().filter(is_own);
        match own.find(|op| op.outcome == Outcome::Ok) {
            Some(last) => {
                self.say(format!(
                    "the last commit of {name} ended{}",
                    at(last.completed)
                ));
                self.since(last.completed);
            }
            None => self.say(format!("no transaction of {name} was committed")),
        }
        let error = self.error_of(self.ended().find(is_own)?)?;
        self.say(format!("its last InitProducerId ended{error}"));
        Some(())
    }

    fn reads(&mut self, key: KeyId, lead: &Member) -> Option<()> {
        let history = self.history;
        let first_unread = lead.offsets.map(|(first, _)| first);
        if lead.kind == Kind::Unseen {
            // The finding is dated by its message, but consumers went on trying.
            self.shown = Moment::NEVER;
        }
        let stable = self.samples(key).next().and_then(|last| last.last_stable);
        let holds_it_back = |sample: &&Sample| {
            sample.last_stable == stable && stable < sample.high_watermark && stable <= first_unread
        };
        let has_stopped = self.samples(key).take(2).filter(holds_it_back).count() == 2;
        if stable.is_some() && has_stopped && !history.reads_uncommitted() {
            return self.stable_offset(key);
        }

        self.found.key = Some(key);
        let last_polled = |op: &'a Op| {
            let mut runs = history.runs(op).iter().rev();
            let run =
                runs.find(|run| run.kind == RunKind::Poll && run.key == key && run.len > 0)?;
            Some((op.completed, history.records(run).last()?.offset()?))
        };
        let place = self.place(key);
        let last = self.ended().find_map(last_polled);
        match last {
            Some((polled, offset)) => {
                self.say(format!(
                    "the last poll of {place} got as far as offset {offset}{}",
                    at(polled)
                ));
                self.since(polled);
            }
            None => self.say(format!("no poll returned a record of {place}")),
        }
        let polls = self.ended().filter(|op| op.function == Function::Poll);
        let since = last.map_or(0, |(polled, _)| polled.seq);
        let mut later_polls = polls.filter(|op| op.completed.seq >= since);
        if let Some(error) = later_polls.find_map(|op| self.error_of(op)) {
            self.say(format!("a later poll ended{error}"));
        }
        let restart = self
            .sources
            .timeline
            .final_restart
            .filter(|restart| restart.seq > self.shown.seq);
        let at_the_end = history.ops().iter().rev().find_map(last_polled);
        if let Some((restart, (polled, offset))) = restart.zip(at_the_end)
            && polled.seq > restart.seq
            && Some(offset) > last.map(|(_, offset)| offset)
        {
            self.say(format!(
                "after the restart of all brokers, a poll got as far as offset {offset}"
            ));
        }
        self.last_offsets(key)
    }

    fn last_offsets(&mut self, key: KeyId) -> Option<()> {
        let sample = self.samples(key).next()?;
        let offsets = [
            ("high watermark", sample.high_watermark),
            ("last stable offset", sample.last_stable),
            ("leader epoch", sample.epoch),
        ];
        let known = offsets
            .iter()
            .filter_map(|(name, value)| Some(format!("{name} {}", (*value)?)));
        let broker = sample
            .asked
            .map_or(String::new(), |id| format!(" from broker {id}"));
        self.say(format!(
            "the last offsets came{broker}{}: {}",
            at(self.history.op(sample.op).completed),
            joined(&Vec::from_iter(known))
        ));
        Some(())
    }

    fn last_response_of(&mut self, broker: i64) -> Option<()> {
        let last = self.requests_to(broker).next()?;
        let outcome = match self.error_of(last) {
            Some(error) => error,
            None if last.outcome == Outcome::Ok => {
                format!("{} with a response", at(last.completed))
            }
            None => return None,
        };
        self.say(format!(
            "the last ListOffsets request to broker {broker} ended{outcome}"
        ));
        Some(())
    }

    fn say(&mut self, sentence: String) {
        self.found.sentences.push(sentence);
    }

    /// Names the fault that came last before progress ended.
    fn since(&mut self, last_progress: Moment) {
        self.found.since = Some(last_progress);
        let before = self.faults_before(last_progress).next();
        let is_later = |fault: &&Fault| fault.began.seq > last_progress.seq && fault.took_effect();
        let next = self.sources.timeline.faults.iter().find(is_later);
        let next = next.filter(|fault| fault.began.seq < self.shown.seq);
        match (before, next) {
            (Some(before), Some(next)) => self.say(format!(
                "that was between {} and {}",
                label(before),
                label(next)
            )),
            (Some(before), None) => self.say(format!("that was after {}", label(before))),
            (None, Some(next)) => self.say(format!("that was before {}", label(next))),
            (None, None) => {}
        }
    }

    /// `partition 0 (last led by broker 2)`
    fn place(&self, key: KeyId) -> String {
        let name = partition(self.history, key);
        match self.sources.leaders(Some(key)).at(self.shown.seq) {
            Some(term) => format!("{name} (last led by broker {})", term.broker),
            None => name,
        }
    }

    /// ` at 3.10 s with CODE: message`
    fn error_of(&self, op: &Op) -> Option<String> {
        let error = self.history.error(op)?;
        let parts = ["code", "message"].map(|field| error[field].as_str());
        let text = Vec::from_iter(parts.into_iter().flatten()).join(": ");
        let text = clip(text.trim_end_matches('.'), QUOTED);
        (!text.is_empty()).then(|| format!("{} with {text}", at(op.completed)))
    }

    fn has_succeeded(&self, op: &Op) -> bool {
        op.outcome == Outcome::Ok && op.completed.seq <= self.shown.seq
    }

    /// The operations that began before the stall showed. This and the next ones go back in time.
    fn begun(&self) -> impl Iterator<Item = &'a Op> + use<'a> {
        let shown = self.shown.seq;
        self.history
            .ops()
            .iter()
            .rev()
            .filter(move |op| op.invoked.seq <= shown)
    }

    fn ended(&self) -> impl Iterator<Item = &'a Op> + use<'a> {
        let shown = self.shown.seq;
        self.begun()
            .filter(move |op| op.outcome != Outcome::Open && op.completed.seq <= shown)
    }

    fn requests_to(&self, broker: i64) -> impl Iterator<Item = &'a Op> + use<'a> {
        let history = self.history;
        let is_to_broker = move |op: &&Op| {
            let error = history.error(op);
            error.is_some_and(|error| error["asked"] == broker)
                || history
                    .beside_value(op)
                    .get("asked")
                    .is_some_and(|asked| *asked == broker)
        };
        self.ended()
            .filter(|op| op.function == Function::ListOffsets)
            .filter(is_to_broker)
    }

    fn samples(&self, key: KeyId) -> impl Iterator<Item = &'a Sample> + use<'a> {
        let (history, shown) = (self.history, self.shown.seq);
        let is_wanted = move |sample: &&Sample| {
            sample.key == key && history.op(sample.op).completed.seq <= shown
        };
        history.samples.iter().rev().filter(is_wanted)
    }

    fn faults_before(&self, moment: Moment) -> impl Iterator<Item = &'a Fault> + use<'a> {
        let faults = self.sources.timeline.faults.iter().rev();
        faults.filter(move |fault| fault.took_effect() && fault.began.seq <= moment.seq)
    }
}

fn keys_of<'h>(
    history: &'h History,
    op: &Op,
    kind: RunKind,
) -> impl Iterator<Item = KeyId> + use<'h> {
    history.runs_of(op, kind).map(|run| run.key)
}

fn numbers(list: &Json) -> Vec<i64> {
    let elements = list.as_array().into_iter().flatten();
    elements.filter_map(Json::as_i64).collect()
}

/// ` at 3.10 s`, if the history has times.
fn at(when: Moment) -> String {
    match when.time {
        ..0 => String::new(),
        time => format!(" at {}", moment(time)),
    }
}

/// `fault 4 (kill) of 3.10 s`
fn label(fault: &Fault) -> String {
    let name = fault_label(&fault.id, &fault.kind);
    match fault.asked.and_then(Moment::ns) {
        Some(time) => format!("{name} of {}", moment(time)),
        None => name,
    }
}
