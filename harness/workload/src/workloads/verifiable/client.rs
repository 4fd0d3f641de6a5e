//! Starts a verifiable client, and reads its reports: one JSON object with a `name` per line.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::PathBuf;
use std::process::ChildStdout;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use harness_base::limits::{Unmet, Wait};
use harness_base::payload::{self, VERIFIABLE};
use harness_base::program::{Instance, Log};
use harness_base::{note, signals};
use nemesis_core::{Client, NodeState};
use nix::sys::signal::Signal;
use serde::Deserialize;
use serde_json::Value as Json;

use crate::clients::library_client::LibraryClient;
use crate::clients::subprocess::{ClientSlot, Work};
use crate::traffic::Clients;

const LINE_BYTES_MAX: u64 = 1 << 20;
/// A program whose reports pile up beyond this is blocked.
const REPORTS_QUEUED: usize = 100_000;
const POLL: Duration = Duration::from_millis(100);
/// After SIGTERM a program has this long, beyond the delivery timeout of its last messages. A
/// producer that would be reported for its silence has the stop limit instead.
const GRACE: Duration = Duration::from_secs(10);
/// The exit code after SIGKILL.
const KILLED: i32 = 137;

/// Settings that Java's clients and librdkafka share. As for our own clients, they make a client
/// notice a fault while it lasts.
const COMMON: [(&str, &str); 2] = [
    ("metadata.max.age.ms", "3000"),
    ("reconnect.backoff.max.ms", "500"),
];
/// Shared timeouts, which a slow cluster lengthens.
const TIMEOUTS: [(&str, Duration); 2] = [
    ("request.timeout.ms", Duration::from_secs(3)),
    ("socket.connection.setup.timeout.ms", Duration::from_secs(2)),
];
/// Settings with this prefix mean something only to the harness.
const INTERNAL_PREFIX: &str = "harness.";

/// Java's producer refuses a delivery timeout that does not exceed its request timeout.
pub(super) fn delivery_timeout(clients: &Clients) -> Duration {
    let settings = &clients.settings;
    settings.delivery_timeout.max(settings.least_timeout() * 2)
}

/// The fields of all kinds of reports.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Report {
    pub name: String,
    pub value: Option<String>,
    pub partition: Option<i32>,
    pub offset: Option<i64>,
    pub partitions: Vec<Json>,
    pub exception: Option<String>,
    pub message: Option<String>,
    pub count: u64,
    pub sent: Option<i64>,
}

impl Report {
    /// The number of the message that a producer's report is about.
    pub(crate) fn sent_number(&self) -> Option<i64> {
        payload::decode(self.value.as_ref()?.as_bytes(), VERIFIABLE, 0).ok()
    }
}

/// Starts the program of one client, again and again.
pub(super) struct Launcher {
    client: Arc<LibraryClient>,
    settings: PathBuf,
    /// One of its starts has reported a send or an assignment.
    works: Arc<AtomicBool>,
}

/// One start of it.
pub(super) struct Reports {
    client: Arc<LibraryClient>,
    instance: Instance,
    received: Receiver<Report>,
    /// Its place and its operations, if the nemesis may kill or pause it.
    slot: Option<(Arc<ClientSlot>, Arc<Work>)>,
    began: Instant,
    last_report: Instant,
    start: Wait<'static>,
    /// It begins with SIGTERM.
    stop: Option<Wait<'static>>,
    works: Arc<AtomicBool>,
    has_reported: bool,
    pub has_shut_down: bool,
    /// How it breaks the protocol.
    pub defect: Option<&'static str>,
}

impl Launcher {
    pub fn new(client: Arc<LibraryClient>, settings: PathBuf) -> Self {
        client.health().uses_coordinator = matches!(client.name, Client::Consumer { .. });
        let works = Arc::default();
        Self {
            client,
            settings,
            works,
        }
    }

    /// `flag` names the file of the `settings`, which the user's `--client-config` overrides.
    pub fn start(
        &self,
        clients: &Clients,
        arguments: &[&str],
        (flag, settings): (&str, &[(&str, String)]),
    ) -> io::Result<Reports> {
        let mut text = format!("client.id={}\n", self.client.name);
        for (name, usual) in TIMEOUTS {
            let timeout = usual.max(clients.settings.least_timeout());
            text += &format!("{name}={}\n", timeout.as_millis());
        }
        let own = settings.iter().map(|(name, value)| (*name, value.as_str()));
        let tuned = clients
            .settings
            .tuning
            .iter()
            .filter(|(name, _)| !name.starts_with(INTERNAL_PREFIX))
            .map(|(name, value)| (&**name, &**value));
        text.extend(
            (COMMON.into_iter().chain(own).chain(tuned)).map(|(k, v)| format!("{k}={v}\n")),
        );
        std::fs::write(&self.settings, text)?;
        let (file, bootstrap) = (self.settings.to_string_lossy(), &clients.settings.bootstrap);
        let common = [
            "--bootstrap-server",
            bootstrap,
            "--topic",
            &clients.topic,
            flag,
            &file,
        ];
        let arguments = Vec::from_iter(common.iter().chain(arguments).map(|it| (*it).to_owned()));
        let began = Instant::now();
        let (instance, output) = self.client.program.start_piped(&arguments, &[])?;
        let slot = clients.settings.identity.slot.clone();
        self.client.started(None);
        let start = clients.limits().start();
        self.client.health().launched(start);
        self.client.health().began(None);
        Ok(Reports {
            client: self.client.clone(),
            last_report: began,
            received: read(output, self.client.program.log().clone()),
            slot: slot.map(|slot| (slot.clone(), slot.adopt(instance.process.clone()))),
            instance,
            began,
            start: start.wait(&|| false),
            stop: None,
            works: self.works.clone(),
            has_reported: false,
            has_shut_down: false,
            defect: None,
        })
    }

    /// Records why a program ended, unless the harness ended it. One that never worked, or breaks
    /// the protocol, is a failure of the test bed, and is not started again.
    pub fn may_restart(&self, clients: &Clients, ended: io::Result<Reports>) -> bool {
        let client = self.client.name;
        let why = match ended {
            Err(error) => format!("cannot be started: {error}"),
            Ok(reports) => {
                let (process, defect) = (reports.instance.process.clone(), reports.defect);
                let works = self.works.load(Ordering::Acquire);
                // In a short run, other members may have read everything before this one joined.
                let is_spare = matches!(client, Client::Consumer { .. })
                    && clients.group_seen_to().iter().any(|it| *it > 0);
                let was_killed = reports.slot.iter().any(|(_, work)| work.was_killed());
                let has_shut_down = reports.has_shut_down;
                // Its output has ended, so it is about to exit.
                reports.instance.stop(clients.limits().stop().time());
                match (defect, process.ended().flatten().unwrap_or(KILLED)) {
                    (Some(defect), _) => defect.to_owned(),
                    _ if clients.abandoned() || clients.stopping() && (works || is_spare) => {
                        return false;
                    }
                    _ if clients.stopping() => "reported no send or assignment".to_owned(),
                    _ if was_killed => return !self.client.is_dismissed(),
                    (None, code) if works && (code != 0 || !has_shut_down) => {
                        self.client.report_exit(&format!("exited with code {code}"));
                        return false;
                    }
                    // It may have been told to end after a number of messages.
                    (None, code) if works => {
                        let what = format!("{client} exited with code {code}, and was restarted.");
                        clients.note(note::Kind::Occurrence, what);
                        return true;
                    }
                    (None, code) => {
                        format!("exited with code {code} before its first send or assignment")
                    }
                }
            }
        };
        self.client.report_mistake(&why);
        false
    }
}

/// Parses the reports on a thread of its own. Other lines go to the log.
fn read(output: ChildStdout, log: Log) -> Receiver<Report> {
    let (reports, received) = mpsc::sync_channel(REPORTS_QUEUED);
    std::thread::spawn(move || {
        let (mut output, mut line) = (BufReader::new(output), Vec::new());
        while let Ok(1..) = output
            .by_ref()
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)
        {
            match serde_json::from_slice::<Report>(&line) {
                Ok(report) if !report.name.is_empty() => _ = reports.send(report),
                _ => log.write(&line),
            }
            line.clear();
        }
    });
    received
}

impl Reports {
    /// The next report; `None` once the program has ended. Shuts it down when the clients stop.
    pub fn next(&mut self, clients: &Clients) -> Option<Report> {
        let process = &self.instance.process.clone();
        loop {
            // A paused client that has been replaced is to go on for a moment, as a zombie.
            if clients.stopping()
                && self.stop.is_none()
                && signals::state_of(process) != NodeState::Paused
            {
                let limit = clients.limits().stop().after(delivery_timeout(clients));
                self.stop = Some(limit.wait(&|| false));
                let _ = signals::send(process, Signal::SIGTERM);
            }
            // A later start may have to wait for a fault to end.
            if !self.works.load(Ordering::Acquire)
                && let Err(unmet) = self.start.check("reported no send or assignment in time")
            {
                self.client.report_mistake(&unmet.to_string());
            }
            let is_late = self.check_shutdown(clients);
            if is_late || self.client.is_dismissed() || clients.abandoned() || self.defect.is_some()
            {
                let _ = signals::send(process, Signal::SIGKILL);
            }
            match self.received.recv_timeout(POLL) {
                Ok(report) => {
                    let name = &report.name;
                    self.has_reported |=
                        name.starts_with("producer_send_") || name == "partitions_assigned";
                    self.works.fetch_or(self.has_reported, Ordering::AcqRel);
                    self.has_shut_down |= name == "shutdown_complete";
                    self.last_report = Instant::now();
                    self.update_health(&report);
                    return Some(report);
                }
                Err(RecvTimeoutError::Timeout) if process.ended().is_none() => {}
                // The reader may still have lines of a program that has exited.
                Err(RecvTimeoutError::Timeout) if !is_late => {}
                Err(_) => return None,
            }
        }
    }

    /// Returns whether its time after SIGTERM is over, and reports a producer that hangs.
    fn check_shutdown(&self, clients: &Clients) -> bool {
        let Some(wait) = &self.stop else {
            return false;
        };
        if wait.elapsed() < delivery_timeout(clients) + GRACE && !wait.is_over() {
            return false;
        }
        let silence = self.last_report.elapsed();
        let is_producer = matches!(self.client.name, Client::Producer { .. });
        // One that goes on reporting merely ignores the signal.
        if silence < GRACE || !is_producer || self.has_shut_down {
            return true;
        }
        let seconds = silence.as_secs();
        let symptom = format!("reported nothing for {seconds} s, and ignored SIGTERM");
        let Err(Unmet::Expired(expired)) = wait.check(symptom) else {
            return false;
        };
        self.client.report_stall(expired, true);
        true
    }

    fn update_health(&self, report: &Report) {
        // A zombie says nothing about the client that has replaced it.
        if self.slot.iter().any(|(slot, work)| !slot.is_current(work)) {
            return;
        }
        let mut health = self.client.health();
        health.reported();
        match report.name.as_str() {
            "producer_send_success" => match report.sent_number() {
                Some(number) => health.reported_success(number),
                None => return,
            },
            "partitions_assigned" => health.reported_assignment(),
            "record_data" => {
                if let Some((partition, offset)) = report.partition.zip(report.offset)
                    && health.received(partition, offset)
                {
                    health.succeeded();
                }
            }
            "shutdown_complete" => health.reported_shutdown(),
            "producer_send_error" => {
                let message = report.message.as_deref().unwrap_or_default();
                health.failed(report.exception.as_deref(), message);
            }
            _ => return,
        }
        health.began(None);
    }

    /// The time since it was started.
    pub fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// Tells the nemesis that an operation is in flight.
    pub(crate) fn begin_operation(&self) {
        // A fault would prove nothing while the program is starting.
        if let Some((_, work)) = self.slot.as_ref().filter(|_| self.has_reported) {
            work.begin();
        }
    }

    /// Tells the nemesis that it has completed.
    pub(crate) fn end_operation(&self, is_success: bool) {
        if let Some((slot, work)) = &self.slot {
            work.end();
            if is_success {
                slot.succeeded(work);
            }
        }
    }
}
