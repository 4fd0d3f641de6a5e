//! What the application and the commands of its file are told about the run.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anyhow::Context as _;
use harness_base::containers::InstanceSettings;
use harness_base::template::Value;

use super::{NEMESIS_SOCKET, NEMESIS_VARIABLE, Topics, group_of};
use crate::workloads::Context;

/// A container may run as any user.
const ANYBODY: u32 = 0o777;

/// What one instance knows about the run. The file's commands share that of the first.
pub(super) struct Environment {
    pub variables: Vec<(String, String)>,
    pub of_templates: Value,
}

/// The folder that templates know as `dir`.
fn own_folder(context: &Context) -> anyhow::Result<PathBuf> {
    let dir = std::path::absolute(context.file("application")?)?;
    if context.spec.application.is_given() {
        let created = fs::create_dir_all(&dir);
        created.with_context(|| format!("{} cannot be created", dir.display()))?;
    }
    Ok(dir)
}

/// One for each instance that reaches the cluster at `bootstrap`. The file can override `more`.
fn environments(
    context: &Context,
    topics: &Topics,
    bootstrap: &str,
    more: &[(&str, Option<String>)],
) -> anyhow::Result<Vec<Environment>> {
    let file = &context.spec.application;
    let group = group_of(context.clients.stem());
    let dir = own_folder(context)?;
    let mut environments = Vec::new();
    for instance in 1..=file.instances() {
        let of_run = [
            ("KAFKA_BOOTSTRAP_SERVERS", Some(bootstrap.to_owned())),
            ("GROUP_ID", Some(group.clone())),
            ("INPUT_TOPIC", topics.input.clone()),
            ("OUTPUT_TOPIC", topics.outputs.first().cloned()),
            ("APPLICATION_INSTANCE", Some(instance.to_string())),
        ];
        let all = of_run.into_iter().chain(more.iter().cloned());
        let present = all.filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let of_templates = file.variables(bootstrap, &group, &dir, instance);
        environments.push(Environment {
            variables: present.chain(file.environment(&of_templates)?).collect(),
            of_templates,
        });
    }
    Ok(environments)
}

/// The environment of each instance, for commands that run beside the harness.
pub(super) fn of_commands(context: &Context, topics: &Topics) -> anyhow::Result<Vec<Environment>> {
    let socket = std::path::absolute(context.file(NEMESIS_SOCKET)?)?;
    // A test can then call `harness fault` without installing it.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let program = std::env::current_exe().ok();
    let own = program.and_then(|program| Some(program.parent()?.to_owned()));
    let path = std::env::join_paths(std::env::split_paths(&path).chain(own)).ok();
    let more = [
        (
            NEMESIS_VARIABLE,
            Some(socket.to_string_lossy().into_owned()),
        ),
        ("PATH", path.and_then(|path| path.into_string().ok())),
    ];
    environments(context, topics, &context.clients.settings.bootstrap, &more)
}

/// The same for containers, which reach the cluster at `bootstrap`. They share the folder `dir`
/// with the harness if a variable names it.
pub(super) fn of_containers(
    context: &Context,
    topics: &Topics,
    bootstrap: &str,
) -> anyhow::Result<Vec<InstanceSettings>> {
    let dir = own_folder(context)?;
    let dir_name = dir.to_string_lossy();
    let mut instances = Vec::new();
    for Environment { variables, .. } in environments(context, topics, bootstrap, &[])? {
        let is_shared = variables
            .iter()
            .any(|(_, value)| value.contains(&*dir_name));
        if is_shared {
            fs::set_permissions(&dir, Permissions::from_mode(ANYBODY))?;
        }
        instances.push(InstanceSettings {
            variables,
            shared_folder: is_shared.then(|| dir.clone()),
        });
    }
    Ok(instances)
}
