//! Tracks the topics and groups that a run creates on an external cluster. Each name is logged
//! before use, in a file next to the fault journals that is locked while the harness runs. Only
//! names in such a file are ever deleted, and only those that begin with the run's stem.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use harness_base::limits::Limits;
use harness_base::secrets;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::access::Source;
use crate::kafka::{Brokers, CoordinatorKey, RequestError};

const EXTENSION: &str = "claim";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Killed members stay in their group until their sessions expire.
const EMPTY_WITHIN: Duration = Duration::from_secs(30);
const BACKOFF: Duration = Duration::from_millis(250);
/// The errors after which the deletion of a group is tried again.
const RETRIABLE: [&str; 4] = [
    "NON_EMPTY_GROUP",
    "NOT_COORDINATOR",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
];
/// Random hexadecimal digits of a stem.
const DIGITS: usize = 12;

/// The first line of the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Head {
    stem: String,
    bootstrap: String,
    client: Source,
}

/// Each further line of the file, or their union.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    pub topics: Vec<String>,
    pub groups: Vec<String>,
}

/// The topics and groups of one run.
#[derive(Debug)]
pub struct Claim {
    head: Head,
    path: PathBuf,
    file: File,
}

/// The prefix of a run's names, for display.
pub fn pattern(prefix: &str) -> String {
    format!("{prefix}<{DIGITS} random digits>-")
}

/// Deletes what dead harnesses have claimed. Returns what was deleted, and what is left.
pub async fn heal(dir: &Path) -> (Vec<String>, Vec<String>) {
    let (mut removed, mut left) = (Vec::new(), Vec::new());
    for claim in Claim::abandoned(dir) {
        match claim.heal().await {
            Ok(what) => removed.push(what),
            // The claim was given up, so no later attempt will report it.
            Err(why) if !claim.path.exists() => warning!(LeftBehind, "{why:#}"),
            Err(why) => left.push(format!("{why:#}")),
        }
    }
    (removed, left)
}

impl Claim {
    /// Creates a claim in the journal folder.
    pub fn open(dir: &Path, prefix: &str, bootstrap: &str, client: Source) -> io::Result<Self> {
        let name = format!("{prefix}{}", &secrets::random()[..DIGITS]);
        let path = dir.join(format!("{name}.{EXTENSION}"));
        fs::create_dir_all(dir)?;
        let file = File::create_new(&path)?;
        file.lock()?;
        let head = Head {
            stem: format!("{name}-"),
            bootstrap: bootstrap.to_owned(),
            client,
        };
        let claim = Self { head, path, file };
        claim.append(&claim.head).map(|()| claim)
    }

    /// The claims of dead harnesses.
    pub fn abandoned(dir: &Path) -> Vec<Self> {
        // Its owner may have removed it just before it gave up the lock.
        let take = |claim: &Self| claim.file.try_lock().is_ok() && claim.path.exists();
        Self::all_in(dir).filter(take).collect()
    }

    /// Describes the claims that name something, and belong to a dead harness or to this one.
    pub fn describe_left(dir: &Path, is_ours: impl Fn(&Path) -> bool) -> Vec<String> {
        let is_left = |claim: &Self| is_ours(&claim.path) || claim.file.try_lock().is_ok();
        let names_something =
            |claim: &Self| claim.names().is_ok_and(|names| names != Names::default());
        let left = Self::all_in(dir).filter(is_left).filter(names_something);
        left.map(|claim| claim.to_string()).collect()
    }

    /// Reads the claims in the journal folder, without locking them.
    fn all_in(dir: &Path) -> impl Iterator<Item = Self> {
        let read = |path: PathBuf| {
            path.extension()
                .filter(|extension| *extension == EXTENSION)?;
            let file = File::open(&path).ok()?;
            let text = fs::read_to_string(&path).ok()?;
            let head = serde_json::from_str(text.lines().next()?).ok()?;
            Some(Self { head, path, file })
        };
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        entries.filter_map(move |entry| read(entry.path()))
    }

    /// Another handle of the same file.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self {
            head: self.head.clone(),
            path: self.path.clone(),
            file: self.file.try_clone()?,
        })
    }

    /// The prefix of all its names.
    pub fn stem(&self) -> &str {
        &self.head.stem
    }

    pub fn bootstrap(&self) -> &str {
        &self.head.bootstrap
    }

    /// Logs names durably. They may be created only if this succeeds.
    pub fn add(&self, names: &Names) -> anyhow::Result<()> {
        self.append(names)
            .with_context(|| format!("{} cannot be written", self.path.display()))
    }

    /// Forgets all names, none of which was created. No more may be added.
    pub fn clear(&self) -> anyhow::Result<()> {
        let head = serde_json::to_string(&self.head)?.len() + 1;
        let cleared = self.file.set_len(head as u64);
        cleared.with_context(|| format!("{} cannot be written", self.path.display()))
    }

    fn append(&self, line: &impl Serialize) -> io::Result<()> {
        (&self.file).write_all(format!("{}\n", serde_json::to_string(line)?).as_bytes())?;
        self.file.sync_data()
    }

    fn names(&self) -> io::Result<Names> {
        let mut all = Names::default();
        let text = fs::read_to_string(&self.path)?;
        // The names on a truncated line were never created.
        for names in text.lines().skip(1).flat_map(serde_json::from_str::<Names>) {
            let ours = |name: &String| name.starts_with(self.stem());
            all.topics.extend(names.topics.into_iter().filter(ours));
            all.groups.extend(names.groups.into_iter().filter(ours));
        }
        Ok(all)
    }

    /// Deletes the file, and leaves the topics and groups to the user.
    pub fn give_up(&self) -> anyhow::Result<()> {
        fs::remove_file(&self.path)
            .with_context(|| format!("{} cannot be removed", self.path.display()))
    }

    /// Deletes the file if it names nothing.
    pub fn give_up_if_unused(&self) {
        if self
            .names()
            .is_ok_and(|it| it.topics.is_empty() && it.groups.is_empty())
        {
            // The next run removes a file that stays.
            let _ = self.give_up();
        }
    }

    /// Deletes the topics and groups, then the file, and describes them. The error says what is
    /// left, why, and how to delete it.
    pub async fn remove(&self, brokers: &Brokers) -> anyhow::Result<String> {
        let Names { topics, groups } = self.names()?;
        let response = brokers.limits().response();
        let of_topics = match topics.is_empty() {
            true => Ok(()),
            false => brokers.delete_topics(&topics, response.time()).await,
        };
        match of_topics.and(remove_groups(brokers, &groups).await) {
            Ok(()) => self.give_up().map(|()| self.to_string()),
            // Later attempts would fail too, and each run would report all earlier ones.
            Err(error) if is_permanent(&error) => {
                self.give_up()?;
                anyhow::bail!("left on the cluster, remove by hand: {self} ({error})")
            }
            Err(error @ RequestError::Timeout { .. }) => {
                Err(self.left(&format!("{error}; {response} has expired")))
            }
            Err(error) if RETRIABLE.contains(&error.code()) => {
                let recovery = brokers.limits().recovery();
                Err(self.left(&format!("{error}; {recovery} has expired")))
            }
            Err(error) => Err(self.left(&error)),
        }
    }

    /// Like [`Claim::remove`], after reading the run's client settings again.
    async fn heal(&self) -> anyhow::Result<String> {
        let connector = self
            .head
            .client
            .clone()
            .read()
            .map_err(|why| self.left(&why))?
            .connector;
        let discover =
            |within| Brokers::discover_secured(self.bootstrap(), connector.clone(), within);
        let mut within = REQUEST_TIMEOUT;
        let mut all = discover(within).await;
        if matches!(all, Err(RequestError::Timeout { .. })) {
            // No broker responds quickly, so the cluster may be slow.
            within = Limits::default().response().time();
            all = discover(within).await;
        }
        let all = all.map_err(|why| self.left(&why))?;
        // A fault of the killed run may still be in effect.
        let views = all.views(None, within).await;
        let responsive = all.addresses().filter(|(id, _)| views.contains_key(id));
        self.remove(
            &Brokers::new(responsive.map(|(id, at)| (id, at.to_owned()))).secured(connector),
        )
        .await
    }

    fn left(&self, why: &dyn std::fmt::Display) -> anyhow::Error {
        anyhow::anyhow!(
            "left on the cluster: {self} ({why}); `harness heal` and the next run there try again, as long as {} exists",
            self.path.display()
        )
    }
}

impl std::fmt::Display for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "topics and groups {}* at {}",
            self.stem(),
            self.bootstrap()
        )
    }
}

fn is_permanent(error: &RequestError) -> bool {
    matches!(error, RequestError::Unsupported { .. })
        || error.code().ends_with("_AUTHORIZATION_FAILED")
}

async fn remove_groups(brokers: &Brokers, groups: &[String]) -> Result<(), RequestError> {
    let within = brokers.limits().response().time();
    let recovery = brokers.limits().recovery();
    let limit = recovery.after(EMPTY_WITHIN.saturating_sub(recovery.time()));
    // Groups are also deleted after an interrupt.
    let wait = limit.wait(&|| false);
    loop {
        match brokers.delete_groups(groups, within).await {
            Err(error) if RETRIABLE.contains(&error.code()) && !wait.is_over() => {
                // A cluster has no coordinator until the first FindCoordinator request.
                brokers
                    .coordinator(CoordinatorKey::Group(&groups[0]), REQUEST_TIMEOUT)
                    .await;
                sleep(BACKOFF).await;
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_a_live_run_and_unrelated_names_are_not_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let claim = Claim::open(dir.path(), "p.", "h:1", Source::default()).unwrap();
        let own = format!("{}t", claim.stem());
        claim
            .add(&Names {
                topics: vec![own.clone(), "p.orders".to_owned()],
                groups: vec!["billing".to_owned()],
            })
            .unwrap();
        write!(&claim.file, "{{\"topics\":[\"").unwrap();
        assert!(Claim::abandoned(dir.path()).is_empty());
        claim.file.unlock().unwrap();
        let names = Claim::abandoned(dir.path())[0].names().unwrap();
        assert_eq!(
            names,
            Names {
                topics: vec![own],
                groups: Vec::new()
            }
        );
    }
}
