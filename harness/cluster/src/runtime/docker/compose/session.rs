//! What a run adds to a project, and removes again: agents and, for disk faults, a copy on disks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bollard::Docker;
use harness_base::interrupt::{self, Deferral, Leftover};
use harness_base::limits::Limits;
use harness_base::starvation::{self, Subject, Watched};
use harness_kafka::security::Connector;
use nemesis_core::journal::Owner;
use nemesis_core::{Journal, NodeId};

use super::agents::Agents;
use super::containers::Container;
use super::copy::{self, Definition};
use super::discovery;
use super::project::Project;
use super::rewrite::Changes;
use super::storage::{self, DataDirs};
use crate::artifacts::Executable;
use crate::runtime::disks::Disk;
use crate::runtime::docker::interceptor::Interceptor;
use crate::runtime::docker::launcher::{AgentImage, Launcher};
use crate::runtime::docker::{engine, heal};
use crate::runtime::driver::DriverRun;
use crate::runtime::plan::Disks;
use crate::runtime::{Healed, data};

/// The engine completes the requests of an interrupted Compose CLI within this time.
pub const SETTLE: Duration = Duration::from_secs(2);
const INTERRUPT_POLL: Duration = Duration::from_millis(50);

/// What is needed to copy a project.
pub struct Template {
    pub definition: Definition,
    pub data_dirs: DataDirs,
    /// The original is running, and holds its ports.
    pub is_running: bool,
}

/// A project under test.
pub struct Session {
    pub project: Arc<Project>,
    pub agents: Arc<Agents>,
    pub disks: Disks,
    /// The run that owns the project, if that is a copy.
    pub owner: Option<DriverRun>,
    _watched: Vec<Watched>,
}

impl Session {
    /// For the user's own containers.
    pub fn attached(launcher: Launcher, project: Arc<Project>, run: &DriverRun) -> Self {
        let node = |(id, index): (NodeId, usize)| {
            let name = project.containers[index].name.clone();
            Some((id, name, project.address(index)?))
        };
        let nodes = project.nodes().into_iter().filter_map(node).collect();
        let ids = project
            .containers
            .iter()
            .filter(|container| project.is_broker(container) || project.is_supporting(container))
            .map(|container| container.id.clone());
        Self {
            agents: Agents::new(launcher, nodes, run.rules.clone()),
            _watched: ids.map(Subject::Container).map(starvation::watch).collect(),
            project,
            disks: Disks::default(),
            owner: None,
        }
    }

    /// Starts a copy of `original` on disks. On an error it leaves nothing behind.
    pub async fn copied(
        launcher: Launcher,
        (original, template): (&Project, &Template),
        (run, agent): (&DriverRun, &Executable),
        connector: Option<&Connector>,
    ) -> Result<Self, String> {
        let mut disks = Disks::default();
        let started = async {
            let docker = &launcher.docker;
            let data_dirs = &template.data_dirs;
            let changes = mount(docker, &mut disks, original, data_dirs, run, agent).await?;
            let definition = &template.definition;
            let up = definition.up(&launcher, Some(original), template.is_running, changes);
            up.await?;
            let limits = &run.limits;
            let containers =
                copy::started(&launcher, original.members.len(), connector, limits).await?;
            // This also shows that no broker of the copy advertises a port of the original.
            let found = discovery::find(
                &launcher.docker,
                &containers,
                &containers,
                connector,
                limits,
            )
            .await;
            let (members, _) = found.map_err(|why| match template.is_running {
                true => format!("{why}. If a mounted file sets that port, stop the project first"),
                false => why,
            })?;
            let project = original.copied(containers, members)?;
            for member in &project.members {
                copy::never_restart(&launcher.docker, &member.container).await?;
                check_used(&disks, NodeId(member.id), &template.data_dirs)?;
            }
            Ok::<_, String>(project)
        };
        match started.await {
            Ok(project) => Ok(Self {
                disks,
                owner: Some(run.clone()),
                ..Self::attached(launcher, Arc::new(project), run)
            }),
            Err(why) => match remove(&launcher.docker, run, &disks).await {
                Ok(()) => Err(template.definition.failure(&why)),
                Err(left) => Err(format!("the copy of the project: {why}; and {left}")),
            },
        }
    }

    pub async fn close(&self) -> Result<(), String> {
        let closed = self.agents.close().await;
        match &self.owner {
            Some(run) => remove(&engine::connect().await?, run, &self.disks).await,
            None => closed,
        }
    }
}

/// Mounts a disk for each broker, and returns the changes that put its service on that disk.
async fn mount(
    docker: &Docker,
    disks: &mut Disks,
    original: &Project,
    data_dirs: &DataDirs,
    run: &DriverRun,
    agent: &Executable,
) -> Result<Changes, String> {
    let dir = data::make(&run.dir).map_err(|error| error.to_string())?;
    let seed = u64::from(crc32c::crc32c(run.id.as_bytes()));
    let mut changes = Changes::default();
    for (&node, paths) in data_dirs {
        // An unknown broker may rely on the ordering of ext4 and XFS, as Apache Kafka does.
        let disk = Disk::mount(agent, &dir, node, (true, seed)).await?;
        let disk = disks.0.entry(node).or_insert(Arc::new(disk));
        let index = original.index(node).ok_or("a disk has no broker")?;
        let Container { service, image, .. } = &original.containers[index];
        let interceptor = Interceptor::new(docker, image, disk, agent).await?;
        changes.interceptors.insert(service.clone(), interceptor);
        for (number, path) in paths.iter().enumerate() {
            let dir = disk.at().join(number.to_string());
            storage::make_durable(&dir).map_err(|error| format!("{}: {error}", dir.display()))?;
            changes.disks.insert((service.clone(), path.clone()), dir);
        }
    }
    Ok(changes)
}

/// A power loss would lose nothing if the broker kept its data elsewhere.
fn check_used(disks: &Disks, node: NodeId, data_dirs: &DataDirs) -> Result<(), String> {
    let dirs = disks.0.get(&node).map(|disk| std::fs::read_dir(disk.at()));
    let mut dirs = dirs.into_iter().flatten().flatten().flatten();
    if dirs.any(|dir| std::fs::read_dir(dir.path()).is_ok_and(|mut it| it.next().is_some())) {
        return Ok(());
    }
    Err(format!(
        "broker {} has written nothing to {}; mount a volume at its data directory. If a volume is \
         already there, the engine does not see new mounts: run `sudo mount --make-rshared /`, and \
         restart it",
        node.0,
        data_dirs
            .get(&node)
            .map(|it| it.join(" or "))
            .unwrap_or_default()
    ))
}

async fn remove(docker: &Docker, run: &DriverRun, disks: &Disks) -> Result<(), String> {
    let removed = async {
        heal::remove_run(docker, &run.id).await?;
        disks.unmount().await?;
        data::remove(&run.dir, &mut Healed::default())
    };
    removed.await.map_err(|error| error.to_string())
}

/// Brings up a copy of a project that is not running, only for `examine` to look at it.
pub async fn trial<T>(
    (docker, image): (&Docker, &AgentImage),
    definition: &Definition,
    connector: Option<&Connector>,
    limits: &Limits,
    examine: impl AsyncFnOnce(Vec<Container>) -> Result<T, String>,
) -> Result<T, String> {
    // It is dropped last, so a signal ends the process only once the copy is gone.
    let _deferral =
        Deferral::begin().map_err(|error| format!("cannot install signal handlers: {error}"))?;
    // The journal's lock keeps other harnesses from removing the copy.
    let owner = Owner {
        run: format!("trial-{:08x}", rand::random::<u32>()),
        runtime: "external".to_owned(),
        dir: PathBuf::new(),
        pid: std::process::id(),
    };
    let dir = std::env::temp_dir();
    let unwritable = |error| format!("{}: {error}", dir.display());
    let journal = Journal::open(&dir, &owner).map_err(unwritable)?;
    let launcher = Launcher {
        docker: docker.clone(),
        image: image.clone(),
        labels: engine::labels(&owner.run, journal.path()),
    };
    let copy = format!(
        "the containers of the Compose project harness-{}",
        owner.run
    );
    let _reminder = interrupt::remind_of(Leftover::InEngine(copy));
    let interrupted = async {
        while !interrupt::is_interrupted() {
            tokio::time::sleep(INTERRUPT_POLL).await;
        }
    };
    let examined = async {
        definition
            .up(&launcher, None, false, Changes::default())
            .await?;
        examine(copy::started(&launcher, 1, connector, limits).await?).await
    };
    let examined = tokio::select! {
        biased;
        () = interrupted => Err("interrupted".to_owned()),
        examined = examined => examined,
    };
    if interrupt::is_interrupted() {
        notice!("interrupted; removing the copy of the project");
        tokio::time::sleep(SETTLE).await;
    }
    let removed = heal::remove_run(docker, &owner.run).await;
    journal.close().map_err(unwritable)?;
    let examined = examined.map_err(|why| definition.failure(&why))?;
    removed.map_err(|error| error.to_string())?;
    Ok(examined)
}
