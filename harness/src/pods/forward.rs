//! Runs a command in one pod, because only pods reach the addresses that its brokers advertise. The
//! user sees its output, results and exit code as if it had run here.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use checker_verdict::Conclusion;
use harness_base::exit::Exit;
use harness_base::folder::Folder;
use harness_base::threads::block_on;
use harness_cluster::kubernetes::{Kubectl, Namespace, Right};
use harness_cluster::runtime::driver::pods as driver;
use harness_hunt::Refusal;
use harness_hunt::index::{Publisher, Results};
use harness_options::settings::Origins;
use harness_options::{RunOptions, flags};
use harness_run::results::stored::series::Ending;
use harness_run::results::stored::{RunFile, SHRUNK};
use nemesis_core::journal::unix_ms;
use serde_json::{Value as Json, json};

use super::inputs::{Inputs, refuse_programs};
use super::job::{self, Blueprint, Confinement, Entry, Follower, Job, Pod};
use super::protocol::{Assignment, Message, Publication, RELEASE, RESULTS};
use super::{archive, infrastructure};
use crate::runs::publish;

/// The name in the pod of the run that `replay`, `shrink` or `cause` works on.
const STORED_RUN: &str = "stored-run";
/// The time of a command without `--for`. It ends much earlier if its launcher dies.
const LONGEST_TIME: Duration = Duration::from_secs(7 * 86_400);
/// What it takes to lend the pod the user's rights on the brokers.
const RIGHTS_FOR_ACCOUNT: [Right; 3] = [
    Right::new("create", "", "serviceaccounts"),
    Right::new("create", "rbac.authorization.k8s.io", "roles"),
    Right::new("create", "rbac.authorization.k8s.io", "rolebindings"),
];

pub struct Forwarded<'a> {
    /// That of the subcommand.
    pub name: &'static str,
    /// The flags that name its cluster.
    pub options: RunOptions,
    /// Whether it takes `--out`.
    pub has_out: bool,
    pub stored_run: Option<&'a Path>,
    /// `--for`.
    pub time: Option<Duration>,
}

pub fn forward(command: &Forwarded<'_>, origins: &Origins) -> Result<Exit, Refusal> {
    if !command.has_out {
        return run_in_pod(command, origins);
    }
    publish::around(&command.options, |_| {
        results_of(run_in_pod(command, origins)?)
    })
}

/// Follows a Job that another launcher has created, and publishes its result in that one's place.
pub fn collect(job: &Job, manner: Manner) -> Result<Exit, Refusal> {
    let Some(publication) = &job.assignment.publication else {
        return follow(job, manner);
    };
    let fail_on = publication
        .fail_on
        .as_ref()
        .and_then(|list| list.parse().ok());
    let name = publication.name.clone();
    Publisher::around(
        Some(job.out.clone()),
        fail_on.unwrap_or_default(),
        name,
        |_| results_of(follow(job, manner)?),
    )
}

fn results_of(exit: Exit) -> Result<Results, Refusal> {
    let mut results = Results::none();
    results.delegated = exit;
    match exit.verdict() {
        None => {
            return Err((
                exit,
                format!("the command in the pod failed ({})", exit.meaning()),
            ));
        }
        // A pod that was stopped may have sent nothing that says so.
        Some(Conclusion::Unknown) => {
            let sentence = "The command in the pod did not reach a verdict.";
            results.ending = Ending::cut_short(Conclusion::Unknown, sentence);
        }
        Some(_) => {}
    }
    Ok(results)
}

fn run_in_pod(command: &Forwarded<'_>, origins: &Origins) -> Result<Exit, Refusal> {
    let options = &command.options;
    refuse_programs(options)?;
    let namespace = options.get(&flags::KUBERNETES);
    let namespace = namespace.ok_or((Exit::Usage, "--selector needs --kubernetes".to_owned()))?;
    let mut inputs = Inputs::of_command(command.name, origins, |flag| flag == flags::TUI.name)?;
    let config = inputs.add_file("kubeconfig", kubeconfig(&namespace).as_bytes());
    inputs
        .line
        .variables
        .insert("KUBECONFIG".to_owned(), config);

    let out = if command.has_out {
        inputs.line.arguments.push(format!("--out={RESULTS}"));
        options.get(&flags::OUT)
    } else {
        let beside_run = command.stored_run.and_then(Path::parent);
        beside_run.map_or_else(std::env::temp_dir, |parent| Path::new(".").join(parent))
    };
    let stored_run = command
        .stored_run
        .map(|run| pack_stored_run(run, options, &mut inputs));
    let stored_run = stored_run.transpose()?;

    let kubectl = Kubectl::new(namespace);
    job::require_rights(&kubectl, &[&job::RIGHTS[..], &RIGHTS_FOR_ACCOUNT].concat())?;
    let blueprint = blueprint(command, inputs, &kubectl).map_err(infrastructure)?;
    let job = Job::create(kubectl, &blueprint, &out)?;
    if let Some(packed) = stored_run {
        let written = std::fs::write(job.folder.archive(STORED_RUN), packed);
        written.map_err(|error| job.left_after(&error.into()))?;
    }
    follow(&job, Manner::Watching)
}

fn blueprint(
    command: &Forwarded<'_>,
    inputs: Inputs,
    kubectl: &Kubectl,
) -> anyhow::Result<Blueprint> {
    // Nobody can grant a right that they lack, and the driver can do without some.
    let missing = block_on(kubectl.missing_rights(driver::RIGHTS))??;
    let rights = driver::RIGHTS
        .iter()
        .filter(|right| !missing.contains(right));
    // The agents beside the brokers pull the harness's image with the same secrets.
    let selector = command.options.get(&flags::SELECTOR).unwrap_or_default();
    let brokers: Json = block_on(kubectl.json(&["get", "pods", "--selector", &selector]))??;
    Ok(Blueprint {
        name: Blueprint::new_name(command.name),
        assignment: Assignment {
            publication: command.has_out.then(|| Publication {
                name: publish::name_of_command(&command.options),
                fail_on: (command.options.in_force(&flags::FAIL_ON).pop())
                    .map(|list| list.text.clone()),
            }),
            release: RELEASE.to_owned(),
            began_unix_ms: unix_ms(),
            time: command.time.unwrap_or(LONGEST_TIME),
            scheduling_timeout: command.options.get(&flags::SCHEDULING_TIMEOUT),
            relocation: inputs.relocation,
            hunt: None,
        },
        line: inputs.line,
        settings: BTreeMap::new(),
        harness_image: command.options.get(&flags::HARNESS_IMAGE),
        broker_image: None,
        pull_secrets: brokers["items"][0]["spec"]["imagePullSecrets"].clone(),
        confinement: Confinement::Restricted,
        resources: json!({"requests": {"cpu": "250m", "memory": "512Mi"}}),
        rights: rights.copied().collect(),
        patch: command.options.get(&flags::POD_PATCH),
    })
}

/// Gives the pod's own account the name of the user's context, so that stored flags work in both
/// places.
fn kubeconfig(namespace: &Namespace) -> String {
    const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
    let cluster = json!({
        "server": "https://kubernetes.default.svc",
        "certificate-authority": format!("{ACCOUNT}/ca.crt"),
    });
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "own", "cluster": cluster}],
        "users": [{"name": "own", "user": {"tokenFile": format!("{ACCOUNT}/token")}}],
        "contexts": [{"name": namespace.context, "context": {"cluster": "own", "user": "own"}}],
    });
    config.to_string()
}

/// Makes a stored run the command's argument, and returns its archive.
fn pack_stored_run(
    run: &Path,
    options: &RunOptions,
    inputs: &mut Inputs,
) -> Result<Vec<u8>, Refusal> {
    let in_pod = format!("{RESULTS}/{STORED_RUN}");
    // `latest` will point to another run.
    let folder = Folder::open(run).map_err(infrastructure)?;
    inputs
        .relocation
        .add(&in_pod, &Path::new(".").join(folder.shown("")));
    inputs.line.arguments.push(in_pod);
    inputs.line.stored_run = Some(STORED_RUN.to_owned());

    let mut copies = BTreeMap::new();
    for setting in options.iter() {
        let value = inputs.value_in_pod(setting.flag.name, &setting.text)?;
        if value != setting.text {
            copies.insert(format!("--{}", setting.flag.name), value);
        }
    }
    pack_with_flags(&folder, &copies).map_err(infrastructure)
}

/// `values` replace those of some stored flags.
fn pack_with_flags(run: &Folder, values: &BTreeMap<String, String>) -> anyhow::Result<Vec<u8>> {
    let temporary = tempfile::tempdir()?;
    let parent = run
        .path()
        .parent()
        .context("the run has no parent folder")?;
    archive::unpack(
        &archive::pack(parent, &run.name(), u64::MAX)?,
        temporary.path(),
    )?;
    let copy = temporary.path().join(STORED_RUN);
    std::fs::rename(temporary.path().join(run.name()), &copy)?;
    for folder in [copy.join(SHRUNK), copy]
        .iter()
        .filter(|folder| folder.is_dir())
    {
        let mut file = RunFile::read(folder)?;
        for word in file.flags.iter_mut().flatten() {
            let flag = word.split('=').next().unwrap_or_default();
            if let Some(value) = values.get(flag) {
                *word = format!("{flag}={value}");
            }
        }
        Folder::open(folder)?.write_json(RunFile::NAME, &file)?;
        if !values.is_empty() {
            replace_in_schedule(&folder.join("schedule.toml"), values)?;
        }
    }
    Ok(archive::pack(temporary.path(), STORED_RUN, u64::MAX)?)
}

/// Otherwise the paths in its table `[run]` would count as edits, and be used in the pod.
fn replace_in_schedule(path: &Path, values: &BTreeMap<String, String>) -> std::io::Result<()> {
    let mut text = String::new();
    for line in harness_base::source::read(path)?.lines() {
        let key = line.split('=').next().unwrap_or_default().trim();
        text += &match values.get(&format!("--{key}")) {
            Some(value) => format!("{key} = {}\n", json!(value)),
            None => format!("{line}\n"),
        };
    }
    std::fs::write(path, text)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Manner {
    Watching,
    /// The command is interrupted, so it heals its faults and removes its topics.
    Stopping,
    /// The same without its result on standard output, which belongs to another command.
    Healing,
}

/// Follows the Job of a forwarded command to its end, and removes it.
pub fn follow(job: &Job, manner: Manner) -> Result<Exit, Refusal> {
    let mut relay = Relay {
        manner,
        owes_upload: job.folder.archive(STORED_RUN).exists(),
        has_stored: false,
    };
    let mut endings = job.follow(&mut relay, manner != Manner::Watching)?;
    job.finish(&endings);
    if relay.has_stored && harness_hunt::index::is_in(&job.out) {
        harness_hunt::index::refresh(&job.out);
    }
    let failed = |why: &str| Err((Exit::Infrastructure, why.to_owned()));
    let Some(ending) = endings.by_index.remove(&0) else {
        return match endings.was_interrupted && !endings.has_unread_pod {
            true => Ok(Exit::Unknown),
            false => failed("the pod was lost before the command ended; its topics may be left"),
        };
    };
    let latest = ending.latest.as_ref();
    if let Some(latest) = latest.filter(|name| archive::check_name(name).is_ok()) {
        let linked = Folder::open(&job.out.join(latest)).and_then(|run| run.make_latest());
        linked.unwrap_or_else(|error| warning!(PodTrouble, "`latest` is not up to date: {error}"));
    }
    if ending.was_evicted {
        warning!(
            PodTrouble,
            "the pod was evicted, which interrupted the command"
        );
    }
    match ending.code {
        None if ending.was_stopped => Ok(Exit::Unknown),
        None => failed("the harness in the pod was killed"),
        Some(_) if !ending.last_words.is_empty() => failed(&ending.last_words),
        Some(_) => Ok(ending.exit()),
    }
}

struct Relay {
    manner: Manner,
    owes_upload: bool,
    /// Whether `--out` has got a new entry.
    has_stored: bool,
}

impl Follower for Relay {
    fn wanted_folders(&self, message: &Message) -> Vec<String> {
        message.folders()
    }

    fn take_in(&mut self, job: &Job, entry: Entry, is_new: bool) -> anyhow::Result<()> {
        match entry.line.message {
            Message::Stdout(line) if self.manner != Manner::Healing => {
                to_stdout!("{}", job.relocation.of_output(&line));
            }
            Message::Stderr(line) if is_new => to_stderr!("{}", job.relocation.of_output(&line)),
            Message::Stored(name) => {
                self.has_stored |= name != STORED_RUN && !name.starts_with('.')
            }
            _ => {}
        }
        Ok(())
    }

    fn after_round(&mut self, job: &Job, working: &[&Pod]) -> anyhow::Result<()> {
        if let Some(pod) = working.first().filter(|_| self.owes_upload) {
            job.upload(&pod.name, STORED_RUN, None)?;
            self.owes_upload = false;
        }
        Ok(())
    }
}
