//! One client of the library under test, over all starts of its program: an adapter or a verifiable
//! client. It records the client's first failure, after which the program is not started again.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use checker_base::text::{clip, visible};
use checker_history::client_library::{
    CLIENT_FAILED, CLUSTER_WORKED, LAST_SUCCESS, LIBRARY_FATAL_ERROR, LIBRARY_NAME,
    LIBRARY_PROCESS, USES_COORDINATOR,
};
use checker_history::observation::TESTBED_FAILURE;
use harness_base::history::{Recorder, Stall};
use harness_base::limits::{Expired, Limit, Limits, Unmet, Wait};
use harness_base::note::{self, Note};
use harness_base::program::{Log, Program};
use harness_base::threads::lock;
use nemesis_core::Client;
use serde_json::json;

use super::Features;
use super::health::{Health, describe_silence};

/// A program that has not started after this time gets a notice.
const NOTICEABLE_START: Duration = Duration::from_secs(8);
const LINES_SHOWN: usize = 8;

/// The shortest silence that gets a notice. Each notice doubles it, for all the runs of a hunt,
/// because a correct library is often silent during faults.
static NOTICEABLE_SILENCE: Mutex<Duration> = Mutex::new(Duration::from_secs(8));

pub(crate) struct LibraryClient {
    pub name: Client,
    pub program: Program,
    pub features: Features,
    pub limits: Limits,
    recorder: Recorder,
    is_interrupted: Arc<dyn Fn() -> bool + Send + Sync>,
    health: Mutex<Health>,
    has_started: AtomicBool,
    /// The longest silence, once it has recovered from the faults.
    silence_limit: OnceLock<Limit>,
    is_dismissed: AtomicBool,
}

impl LibraryClient {
    pub fn new(
        name: Client,
        program: Program,
        features: Features,
        limits: Limits,
        recorder: Recorder,
        is_interrupted: Arc<dyn Fn() -> bool + Send + Sync>,
    ) -> Self {
        Self {
            name,
            program,
            features,
            limits,
            recorder,
            is_interrupted,
            health: Mutex::default(),
            has_started: AtomicBool::new(false),
            silence_limit: OnceLock::new(),
            is_dismissed: AtomicBool::new(false),
        }
    }

    pub fn health(&self) -> MutexGuard<'_, Health> {
        lock(&self.health)
    }

    /// Whether a process of its program has been ready for work.
    pub fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Acquire)
    }

    /// Notes a start of its program, with the name that an adapter has announced.
    pub fn started(&self, library: Option<&str>) {
        self.health().started();
        let is_first = !self.has_started.swap(true, Ordering::AcqRel);
        if let Some(library) = library.filter(|_| is_first) {
            self.recorder.observe(LIBRARY_NAME, library);
        }
    }

    /// Records that a process of the history is this client.
    pub fn record_process(&self, number: u64) {
        let details = json!({"process": number});
        self.recorder
            .observe_with(LIBRARY_PROCESS, self.name, details);
    }

    /// Records an error after which the library demands a new client.
    pub fn record_fatal_error(&self, code: Option<&str>, message: &str) {
        let details = json!({"client": self.name.to_string(), "code": code});
        let message = visible(&clip(message, 200));
        self.recorder
            .observe_with(LIBRARY_FATAL_ERROR, message, details);
    }

    /// Ends it without a finding.
    pub fn dismiss(&self) {
        self.is_dismissed.store(true, Ordering::Release);
    }

    pub fn is_dismissed(&self) -> bool {
        self.is_dismissed.load(Ordering::Acquire)
    }

    /// From now on, a silence of this length is a hang.
    pub fn limit_silence(&self, limit: Limit) {
        self.silence_limit.get_or_init(|| limit);
    }

    /// Returns a check for a command that is sent now, which reports a hang once the silence is
    /// over the limit. Before that the user only gets a notice, because a library may wait for a
    /// fault to end.
    pub fn silence_check(&self, command: &'static str) -> impl FnMut() {
        let since = Instant::now();
        let mut wait = None;
        move || {
            self.notice_silence(since, Some(command));
            let Some(limit) = self.silence_limit.get() else {
                return;
            };
            let wait: &Wait<'_> = wait.get_or_insert_with(|| limit.wait(&|| false));
            let symptom = describe_silence(Some(command), since);
            if let Err(Unmet::Expired(expired)) = wait.check(symptom) {
                self.report_stall(expired, true);
            }
        }
    }

    fn notice_silence(&self, since: Instant, command: Option<&str>) {
        let mut noticeable = lock(&NOTICEABLE_SILENCE);
        if since.elapsed() >= *noticeable {
            *noticeable = since.elapsed() * 2;
            let silence = describe_silence(command, since);
            let output = last_output(self.program.log());
            notice!("still waiting: {} {silence}{output}", self.name);
        }
    }

    /// Whether to stop waiting for its program, and to kill it.
    pub fn must_end(&self) -> bool {
        self.is_dismissed() || (self.is_interrupted)()
    }

    /// Adds a note about it to the verdict.
    pub fn note(&self, what: &str) {
        self.recorder.note(Note::new(
            note::Kind::Occurrence,
            format!("The library's {} {what}.", self.name),
        ));
    }

    /// Its program breaks the protocol or does not start, which says nothing about the library.
    pub fn report_mistake(&self, what: &str) {
        let message = format!("the program of {} {what}", self.name);
        self.report(TESTBED_FAILURE, &message);
    }

    /// Its program has ended by itself.
    pub fn report_exit(&self, how: &str) {
        if !self.health().has_worked() {
            return self.report_mistake(&format!("{how}, before its first success"));
        }
        self.report(CLIENT_FAILED, &format!("{} {how}", self.name));
    }

    /// It does not work after the faults. `cluster_worked` says whether the harness's clients did.
    pub fn report_stall(&self, expired: Expired, cluster_worked: bool) {
        let age = self.health().time_since_success();
        let time = age.map(|age| self.recorder.elapsed().saturating_sub(age).as_nanos() as u64);
        let mut details = json!({CLUSTER_WORKED: cluster_worked, LAST_SUCCESS: time});
        details[USES_COORDINATOR] = json!(self.health().uses_coordinator);
        details["client"] = json!(self.name.to_string());
        if let Some(message) = self.dismiss_for(&format!("{} {}", self.name, expired.last())) {
            self.recorder
                .stall(Stall::Client, expired.described(message), details);
        }
    }

    fn report(&self, kind: &str, what: &str) {
        if let Some(message) = self.dismiss_for(what) {
            let details = json!({"client": self.name.to_string()});
            self.recorder.observe_with(kind, message, details);
        }
    }

    /// Ends it for a failure. Returns the message to record, unless it was to end anyway.
    fn dismiss_for(&self, what: &str) -> Option<String> {
        if self.is_dismissed.swap(true, Ordering::AcqRel) || (self.is_interrupted)() {
            return None;
        }
        let log = self.program.log();
        match log.last_line() {
            Some(_) => notice!("{what}; {}", log.quote(LINES_SHOWN)),
            None => notice!("{what}"),
        }
        Some(format!("{what}{}", last_output(log)))
    }
}

/// A clause that quotes a program's log, unless that is empty. A stack trace ends with lines that
/// say little, so its error is preferred.
pub(crate) fn last_output(log: &Log) -> String {
    let lines = log.last_lines(30);
    let names_error = |line: &&String| {
        let words = ["Error", "Exception", "panic"];
        !line.starts_with(char::is_whitespace) && words.iter().any(|word| line.contains(word))
    };
    match lines.iter().find(names_error).or(lines.first()) {
        Some(line) => format!("; it printed `{}`", visible(&clip(line.trim(), 200))),
        None => String::new(),
    }
}

/// Nothing tells a slow start from a program that will never print. So each gets the whole start
/// limit, and the user learns early what the harness is waiting for.
#[derive(Default)]
pub(crate) struct StartNotice {
    was_printed: bool,
}

impl StartNotice {
    pub fn print_if_due(&mut self, wait: &Wait<'_>, awaited: &str) {
        if !self.was_printed && wait.elapsed() >= NOTICEABLE_START {
            self.was_printed = true;
            notice!("still waiting, up to {}, for {awaited}", wait.limit());
        }
    }
}
