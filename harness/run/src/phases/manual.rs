//! Serves `harness fault`, with which a test injects and heals faults itself.
//!
//! A client connects to the socket in the run's folder, and sends one [`Order`] as a line of JSON.
//! It gets a [`Reply`] once the effect was measured. Orders are carried out one after the other.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use harness_base::history::Recorder;
use harness_base::note::{self, Note};
use harness_base::threads::lock;
use harness_workload::traffic::Clients;
use harness_workload::workloads::NEMESIS_SOCKET;
use nemesis_core::executor::{ExecutedFault, ManualFaults};
use nemesis_core::{Action, FaultKind, NemesisError, NodeId, Step, StepKind};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::Run;
use crate::safety::Restarts;

const ORDER_BYTES_MAX: u64 = 4096;
/// A client that sends nothing blocks the others for this long.
const ORDER_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// A fault, and the topic whose partition it names.
    Inject(Action, Option<String>),
    /// A fault whose target is the coordinator of this group.
    InjectForGroup(Action, String),
    Heal,
}

/// What was done, or why it was not.
pub type Reply = Result<String, String>;

impl Order {
    /// Sends it to the run that listens at `socket`, and waits for the reply.
    pub fn send(&self, socket: &Path) -> io::Result<Reply> {
        use std::io::{Read as _, Write as _};
        let (_folder, short) = short_path(socket)?;
        let mut stream = std::os::unix::net::UnixStream::connect(short)?;
        let mut reply = String::new();
        stream.write_all(format!("{}\n", serde_json::to_string(self)?).as_bytes())?;
        stream.read_to_string(&mut reply)?;
        serde_json::from_str(&reply).map_err(|_| io::ErrorKind::ConnectionAborted.into())
    }
}

/// A socket's path has at most 107 bytes. This one is valid while its folder stays open.
fn short_path(socket: &Path) -> io::Result<(File, PathBuf)> {
    let parent = socket.parent().filter(|it| !it.as_os_str().is_empty());
    let folder = File::open(parent.unwrap_or(Path::new(".")))?;
    let short = Path::new("/proc/self/fd").join(folder.as_raw_fd().to_string());
    Ok((folder, short.join(socket.file_name().unwrap_or_default())))
}

/// Dropping it removes the file.
pub(super) struct Socket(UnixListener, PathBuf);

impl Socket {
    fn open(path: PathBuf) -> io::Result<Self> {
        let (_folder, short) = short_path(&path)?;
        let socket = Self(UnixListener::bind(short)?, path);
        std::fs::set_permissions(&socket.1, std::fs::Permissions::from_mode(0o600))?;
        Ok(socket)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // A socket that stays refuses connections, which is as good.
        let _ = std::fs::remove_file(&self.1);
    }
}

/// The faults that were injected, and the first that could not be healed.
type Served = (Vec<ExecutedFault>, Option<NemesisError>);

pub(crate) struct Orders {
    socket: Socket,
    faults: ManualFaults,
    brokers: u32,
    controls_brokers: bool,
    /// The clients connect through the Kafka proxy.
    has_proxy: bool,
    /// The kinds that could destroy the user's data, each with its refusal.
    unsafe_kinds: BTreeMap<FaultKind, String>,
    error: Option<NemesisError>,
}

impl Orders {
    /// Carries out orders until `end`, and then heals what is left.
    pub async fn serve(mut self, end: impl Future<Output = ()>) -> Served {
        let mut end = pin!(end);
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut end => break,
                accepted = self.socket.0.accept() => accepted,
            };
            if let Ok((stream, _)) = accepted {
                // A client that has gone needs no reply.
                let _ = self.respond(stream).await;
            }
        }
        let healed = self.faults.heal().await;
        (self.faults.executed(), self.error.or(healed.err()))
    }

    async fn respond(&mut self, mut stream: UnixStream) -> io::Result<()> {
        let mut reader = BufReader::new((&mut stream).take(ORDER_BYTES_MAX));
        let mut line = String::new();
        timeout(ORDER_WITHIN, reader.read_line(&mut line)).await??;
        let reply = match serde_json::from_str(&line) {
            Ok(order) => self.carry_out(order).await,
            Err(error) => Err(format!(
                "the run does not know this order ({error}); use the same release for the run and \
                 for `harness fault`"
            )),
        };
        stream.write_all(&serde_json::to_vec(&reply)?).await
    }

    /// Refuses a fault that this run cannot inject.
    fn check(&self, action: &Action) -> Result<(), String> {
        if let Some(refusal) = self.unsafe_kinds.get(&action.kind()) {
            return Err(refusal.clone());
        }
        let obstacle = match action.kind().is_of_the_wire() {
            true if !self.has_proxy => {
                "the clients connect directly to this cluster; start `harness exec` with --proxy"
            }
            false if !self.controls_brokers => {
                "the run has no control of the brokers; use --driver FILE or --compose FILE"
            }
            _ => return action.validate(self.brokers, u32::MAX),
        };
        Err(obstacle.to_owned())
    }

    /// Names the healed faults, and says how many requests each has affected.
    fn describe_healed(&self, ids: &[u32]) -> String {
        let mut faults = self.faults.executed();
        faults.retain(|executed| ids.contains(&executed.fault.id));
        let described = faults.iter().map(|executed| {
            let id = executed.fault.id;
            if !executed.fault.action.kind().is_of_the_wire() {
                return id.to_string();
            }
            let affected = executed.measured["verified"]["all-in-all"]["hit"].as_u64();
            format!("{id} (requests affected: {})", affected.unwrap_or(0))
        });
        format!("healed: fault {}", Vec::from_iter(described).join(", "))
    }

    async fn carry_out(&mut self, order: Order) -> Reply {
        match order {
            Order::Inject(action, topic) => {
                self.check(&action)?;
                let (id, targets) = self.faults.inject(action.clone(), topic).await?;
                Ok(describe_injected(id, &action, &targets))
            }
            Order::InjectForGroup(action, group) => {
                self.check(&action)?;
                let (id, targets) = self.faults.inject_for_group(action.clone(), &group).await?;
                let injected = describe_injected(id, &action, &targets);
                // FindCoordinator accepts any name, and a test may create its group later.
                Ok(format!(
                    "{injected}, the coordinator for `{group}` whether or not that group exists"
                ))
            }
            Order::Heal => match self.faults.heal().await {
                Ok(ids) if ids.is_empty() => Ok("no fault was in effect".to_owned()),
                Ok(ids) => Ok(self.describe_healed(&ids)),
                Err(error) => {
                    let why = error.to_string();
                    self.error.get_or_insert(error);
                    Err(why)
                }
            },
        }
    }
}

fn describe_injected(id: u32, action: &Action, targets: &[NodeId]) -> String {
    let kind = action.kind();
    let state = if kind.is_of_the_wire() {
        "is installed"
    } else {
        "took effect"
    };
    let brokers = Vec::from_iter(targets.iter().map(|node| node.0.to_string())).join(", ");
    format!("fault {id} ({}) {state} on broker {brokers}", kind.title())
}

/// Records the steps of faults that no client of the run meets, and that so prove nothing.
struct Notes(Recorder);

impl nemesis_core::Observer for Notes {
    fn step(&self, step: &Step) {
        let what = match step.kind {
            StepKind::Effective => "took effect",
            StepKind::Verified => "was healed",
            _ => return,
        };
        let (id, title) = (step.fault.id, step.fault.action.kind().title());
        let what = format!(
            "After the checks, fault {id} ({title}: {}) {what}.",
            step.fault.describe()
        );
        let note = Note::new(note::Kind::Occurrence, what);
        self.0
            .note_with(note, serde_json::json!({"step": step.value}));
    }
}

/// The task that serves orders during the main phase.
pub(super) struct Serving(oneshot::Sender<()>, JoinHandle<Served>);

impl Run<'_> {
    /// Listens, in a run of `harness exec` without a schedule.
    pub(super) fn open_socket(&self) -> Option<Socket> {
        let takes_orders = self.config.workload.takes_orders(self.session.schedule);
        let folder = self.backend.folder().filter(|_| takes_orders)?;
        let opened = Socket::open(folder.join(NEMESIS_SOCKET));
        opened
            .inspect_err(|it| warning!(PartlyTested, "`harness fault` cannot reach this run: {it}"))
            .ok()
    }

    pub(super) fn start_manual_faults(
        &mut self,
        clients: &Clients,
        start: Instant,
    ) -> Option<Serving> {
        let (socket, stays_up) = (self.socket.take()?, self.config.workload.stays_up());
        let steps: Arc<dyn nemesis_core::Observer> = match stays_up {
            true => Arc::new(Notes(self.session.recorder.clone())),
            false => Arc::new(self.step_recorder()),
        };
        let executor = self.executor(clients, Vec::new(), steps);
        let is_foreign = !self.config.is_reference_broker();
        let restarts = Restarts::of(self.config);
        let refusal = |kind| Some((kind, restarts.as_ref()?.check_kind(kind).err()?));
        let orders = Orders {
            unsafe_kinds: FaultKind::every().filter_map(refusal).collect(),
            socket,
            faults: ManualFaults::new(executor, start, is_foreign),
            brokers: self.testbed.brokers.ids().len() as u32,
            controls_brokers: self.backend.cluster().is_some(),
            has_proxy: self.config.workload.asks_for_proxy(),
            error: None,
        };
        if stays_up {
            *lock(&self.session.after_the_run) = Some(orders);
            return None;
        }
        let (stop, stopped) = oneshot::channel();
        Some(Serving(
            stop,
            tokio::spawn(orders.serve(async { _ = stopped.await })),
        ))
    }

    pub(super) async fn end_manual_faults(&mut self, Serving(stop, task): Serving) {
        drop(stop);
        match task.await {
            Ok((faults, Some(error))) => self.attribute(&error, &faults).await,
            Ok(_) => _ = self.restart_exited().await,
            Err(error) => self.testbed_failed(format!("the nemesis panicked: {error}")),
        }
    }
}
