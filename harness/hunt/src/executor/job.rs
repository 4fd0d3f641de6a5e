//! The process that owns one cluster: `harness job`, and its parent's end of their connection.
//!
//! Each message is a line of JSON on the socket that is the process's standard input, so no secret
//! is in a command line. Entering namespaces starts the process again, which then asks for its
//! order a second time. It ends at once when its parent has died, so that `harness heal` finds its
//! cluster without an owner.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, mpsc};

use anyhow::{Context as _, anyhow, bail};
use checker_verdict::Verdict;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_base::interrupt::{self, ChildKind};
use harness_base::invocation::{PROGRAM_NAME_VARIABLE, executable, program_name};
use harness_base::notice::{self, Scope};
use harness_base::secrets::{self, commands::withheld};
use harness_base::threads::lock;
use harness_options::{flags, piped_files, settings, store};
use harness_run::{AcceptedCases, Event, Features, Observer, Outcome, ReusedCluster, Summary};
use serde::{Deserialize, Serialize};

use super::cluster::{self, Terms};
use crate::{Refusal, Subject, Trial, usage};

/// The hidden command of the process.
const COMMAND: &str = "job";

#[derive(Serialize, Deserialize)]
struct Order {
    task: Task,
    #[serde(with = "flags::by_name")]
    given: Settings,
    out: PathBuf,
    accepted_cases: Vec<AcceptedCases>,
    /// What the parent knows, and no file or variable says.
    withheld: BTreeMap<String, String>,
    piped_files: BTreeMap<PathBuf, Vec<u8>>,
    terms: Terms,
    trial: Trial,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Task {
    Features,
    Run,
}

#[derive(Serialize, Deserialize)]
enum Message {
    Started,
    Notice(String),
    Alarm(String),
    Features(Features),
    Ran(Vec<(Verdict, PathBuf, Summary)>),
    Failed(String),
}

/// Dropping it waits until its cluster is removed.
pub(super) struct JobProcess {
    process: Child,
    registration: Option<interrupt::Child>,
    socket: BufReader<UnixStream>,
    observer: Observer,
    has_started: bool,
    is_usable: bool,
}

impl JobProcess {
    pub fn start(observer: Observer) -> anyhow::Result<Self> {
        let (own_end, other_end) = UnixStream::pair()?;
        let program = executable().context("cannot find the harness's own executable")?;
        let mut command = Command::new(program);
        command.arg(COMMAND);
        command.env(settings::NONE, "1");
        command.env(PROGRAM_NAME_VARIABLE, program_name());
        command
            .stdin(OwnedFd::from(other_end))
            .stdout(Stdio::null());
        let started = interrupt::spawn(
            ChildKind::Harness,
            || command.spawn(),
            |child| Some(child.id()),
        );
        let (process, registration) = started.context("a cluster's process cannot be started")?;
        Ok(Self {
            process,
            registration: Some(registration),
            socket: BufReader::new(own_end),
            observer,
            has_started: false,
            is_usable: true,
        })
    }

    /// Whether it can take another order.
    pub fn is_usable(&self) -> bool {
        self.is_usable
    }

    pub fn features(
        &mut self,
        subject: &Subject,
        terms: Terms,
        trial: Trial,
    ) -> anyhow::Result<Features> {
        match self.ask(Task::Features, subject, terms, trial)? {
            Message::Features(features) => Ok(features),
            _ => bail!("the cluster's process has reported no features"),
        }
    }

    pub fn run(
        &mut self,
        subject: &Subject,
        terms: Terms,
        trial: Trial,
    ) -> anyhow::Result<Vec<Outcome>> {
        let Message::Ran(runs) = self.ask(Task::Run, subject, terms, trial)? else {
            bail!("the cluster's process has reported no run");
        };
        // Every later run of that process would be interrupted too.
        self.is_usable = runs
            .first()
            .is_some_and(|(.., summary)| !summary.interrupted);
        let outcome = |(verdict, folder, summary): (Verdict, PathBuf, Summary)| {
            Ok(Outcome::in_folder(verdict, Folder::open(&folder)?, summary))
        };
        runs.into_iter().map(outcome).collect()
    }

    fn ask(
        &mut self,
        task: Task,
        subject: &Subject,
        terms: Terms,
        trial: Trial,
    ) -> anyhow::Result<Message> {
        let order = line_of(&Some(Order {
            task,
            given: subject.given.clone(),
            out: subject.args.get(&flags::OUT),
            accepted_cases: subject.args.accepted_cases.clone(),
            withheld: withheld().clone(),
            piped_files: piped_files().clone(),
            terms,
            trial,
        }))?;
        match self.exchange(&order) {
            Ok(Message::Failed(why)) => Err(anyhow!(why)),
            Ok(reply) => Ok(reply),
            Err(error) => {
                self.is_usable = false;
                bail!("the process of the cluster has ended unexpectedly ({error})")
            }
        }
    }

    fn exchange(&mut self, order: &[u8]) -> io::Result<Message> {
        if self.has_started {
            self.socket.get_mut().write_all(order)?;
        }
        self.await_reply(order)
    }

    /// A process that starts meanwhile gets the `order`.
    fn await_reply(&mut self, order: &[u8]) -> io::Result<Message> {
        loop {
            let mut line = String::new();
            if self.socket.read_line(&mut line)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match serde_json::from_str(&line)? {
                Message::Started => {
                    self.has_started = true;
                    self.socket.get_mut().write_all(order)?;
                }
                Message::Notice(text) => (self.observer)(Event::Notice(&text)),
                Message::Alarm(anomaly) => (self.observer)(Event::Alarm(&anomaly)),
                reply => return Ok(reply),
            }
        }
    }

    /// Tells it to remove its cluster and to end.
    pub fn dismiss(&mut self) {
        // It may have ended already.
        let _ = self.socket.get_mut().write_all(NO_ORDER);
    }
}

const NO_ORDER: &[u8] = b"null\n";

impl Drop for JobProcess {
    fn drop(&mut self) {
        self.dismiss();
        // Its last notices say what it has left behind. This fails when it has ended.
        let _ = self.await_reply(NO_ORDER);
        let _ = self.process.wait();
        if let Some(registration) = self.registration.take() {
            registration.has_exited();
        }
    }
}

fn line_of(message: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// `harness job`.
pub fn serve() -> Result<(), Refusal> {
    try_serve().map_err(|error| usage(error.context("this command is only for the harness itself")))
}

fn try_serve() -> anyhow::Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let parent = Arc::new(Mutex::new(socket.try_clone()?));
    let send = move |message: Message| -> anyhow::Result<()> {
        let mut line = line_of(&message)?;
        // The parent does not know the passwords that this process has generated.
        secrets::mask_json(&mut line);
        Ok(lock(&parent).write_all(&line)?)
    };
    send(Message::Started)?;
    let orders = read_orders(socket);

    let show = send.clone();
    let observer: Observer = Arc::new(move |event| match event {
        Event::Notice(text) => _ = show(Message::Notice(text.to_owned())),
        Event::Alarm(anomaly) => _ = show(Message::Alarm(anomaly.to_owned())),
        _ => {}
    });
    let _notices = notice::redirect(Scope::Process, harness_run::sink_for(observer.clone()));
    let mut cluster = None;
    while let Some(order) = serde_json::from_str::<Option<Order>>(&orders.recv()?)? {
        let new = || ReusedCluster::new(order.terms.kinds.clone(), observer.clone());
        let reply = carry_out(cluster.get_or_insert_with(new), order);
        send(reply.unwrap_or_else(|error| Message::Failed(format!("{error:#}"))))?;
    }
    Ok(())
}

fn read_orders(socket: UnixStream) -> mpsc::Receiver<String> {
    let (sender, orders) = mpsc::channel();
    std::thread::spawn(move || {
        for line in BufReader::new(socket).lines().map_while(Result::ok) {
            // The process may be removing its cluster already.
            let _ = sender.send(line);
        }
        interrupt::end_at_once();
    });
    orders
}

fn carry_out(cluster: &mut ReusedCluster, order: Order) -> anyhow::Result<Message> {
    withheld().extend(order.withheld);
    piped_files().extend(order.piped_files);
    secrets::remember_words(&order.given.words());
    secrets::remember_words(&order.trial.plan.settings.words());
    let opened = Subject::open(order.given, &order.out, &[], false);
    let mut subject = opened.map_err(|(_, why)| anyhow!(why))?;
    subject.args.accepted_cases = order.accepted_cases;
    if let Task::Features = order.task {
        let features = cluster::features(cluster, &subject, &order.terms, &order.trial)?;
        return Ok(Message::Features(features));
    }
    let mut runs = Vec::new();
    for outcome in cluster::run(cluster, &subject, &order.terms, order.trial)? {
        let folder = outcome.folder.as_ref().context("a real run has a folder")?;
        store::keep_requests(&outcome, folder).context("the requests cannot be written")?;
        runs.push((outcome.verdict, folder.path().to_owned(), outcome.summary));
    }
    Ok(Message::Ran(runs))
}
