//! The commands of a target file's nodes, where they run as processes of this machine.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness_base::program;
use harness_kafka::secure::concealed;
use nemesis_core::ClusterError;

use super::in_image::{Container, ImageDefaults};
use super::layout::{Dirs, Layout};
use super::plan::Node;
use super::refused;
use crate::target_file::{CONTAINER_CONFIG, Launch, Task};

/// Creates a node's directories and configuration files. Returns its command, and those of `init`
/// and `task`.
pub fn prepare(
    layout: &Layout,
    nodes: &[Node],
    node: &Node,
    task: Task,
) -> Result<(Command, [Option<Command>; 2]), ClusterError> {
    let id = node.id;
    let failed = |error: io::Error| refused("writing the configuration", id, error);
    let data = layout.host_dirs(id).map_err(failed)?;
    data.iter()
        .try_for_each(fs::create_dir_all)
        .map_err(failed)?;
    let config = layout.config_dir(id).map_err(failed)?;
    if let Some(image) = ImageDefaults::of_this_image() {
        let launch = prepare_container(layout, nodes, node, &config, &image)?;
        let main = image.command_line(&launch);
        let command = |line: &[String]| Container::command(&config, line);
        return commands_of(node, &main, &launch, task, command);
    }
    let dirs = Dirs {
        data: &Vec::from_iter(data.iter().map(|dir| dir.display().to_string())),
        config: &config.display().to_string(),
        in_container: false,
    };
    let (Some(launch), Some(file)) = (layout.launch(nodes, node, &dirs)?, layout.file()) else {
        return Err(ClusterError::NoSuchNode(id));
    };
    for (path, text) in &launch.files {
        let parent = Path::new(path).parent().unwrap_or(&config);
        fs::create_dir_all(parent).map_err(failed)?;
        // The process may be reading it while a task is prepared.
        if fs::read_to_string(path).ok().as_ref() != Some(text) {
            fs::write(path, text).map_err(failed)?;
        }
    }
    let line = [&launch.entrypoint[..], &launch.command].concat();
    let user = layout
        .process(id)
        .and_then(|process| process.user.as_deref());
    let command = |line: &[String]| command(&launch, &as_user(user, line), &file.dir);
    commands_of(node, &line, &launch, task, command)
}

/// Describes a node's container in `folder`, where the harness is inside the broker's image.
fn prepare_container(
    layout: &Layout,
    nodes: &[Node],
    node: &Node,
    folder: &Path,
    image: &ImageDefaults,
) -> Result<Launch, ClusterError> {
    let id = node.id;
    let failed = |error: io::Error| refused("writing the configuration", id, error);
    let process = layout.process(id).ok_or(ClusterError::NoSuchNode(id))?;
    let dirs = Dirs {
        data: &process.data,
        config: CONTAINER_CONFIG,
        in_container: true,
    };
    let launch = layout.launch(nodes, node, &dirs)?;
    let launch = launch.ok_or(ClusterError::NoSuchNode(id))?;
    let on_host = layout.host_dirs(id).map_err(failed)?;
    let container = Container {
        data: process
            .data
            .iter()
            .map(PathBuf::from)
            .zip(on_host)
            .collect(),
        files: launch.files.clone(),
        env: launch.env.clone(),
        user: process.user.clone(),
        directory: image.directory.clone(),
    };
    container.write(folder).map_err(failed)?;
    Ok(launch)
}

fn commands_of(
    node: &Node,
    main: &[String],
    launch: &Launch,
    task: Task,
    command: impl Fn(&[String]) -> Option<Command>,
) -> Result<(Command, [Option<Command>; 2]), ClusterError> {
    let main =
        command(main).ok_or_else(|| refused("starting", node.id, "its `command` is empty"))?;
    Ok((
        main,
        [Some(&launch.init), launch.tasks.get(&task)].map(|line| command(line?)),
    ))
}

/// Gives a command line another user than root, for programs such as PostgreSQL that refuse root.
/// That user exists only in a user namespace of its own, in which it owns the node's files.
fn as_user(user: Option<&str>, line: &[String]) -> Vec<String> {
    const ORDINARY_USER: u32 = 1_000;
    let name = user.and_then(|user| user.split(':').next());
    let Some(name) = name.filter(|name| !["root", "0"].contains(name) && !line.is_empty()) else {
        return line.to_vec();
    };
    let id = name.parse().unwrap_or(ORDINARY_USER);
    let unshare = [
        "unshare".to_owned(),
        format!("--map-user={id}"),
        format!("--map-group={id}"),
    ];
    [&unshare, line].concat()
}

/// A command that runs in the target file's directory.
fn command(launch: &Launch, line: &[String], dir: &Path) -> Option<Command> {
    let (program, arguments) = line.split_first()?;
    let mut command = match program.contains('/') {
        true => Command::new(dir.join(program)),
        false => Command::new(program),
    };
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(concealed::VARIABLES) {
            command.env_remove(name);
        }
    }
    command.args(arguments).envs(&launch.env).current_dir(dir);
    Some(command)
}

/// Why each of a node's programs cannot be run, as far as that is known before its start.
pub fn missing(launch: &Launch, dir: &Path) -> Vec<String> {
    let programs = [
        launch.entrypoint.first().or(launch.command.first()),
        launch.init.first(),
        launch.tasks.get(&Task::Ready).and_then(|it| it.first()),
    ];
    let checked = programs
        .into_iter()
        .flatten()
        .filter_map(|name| match name.contains('/') {
            true if launch.files.contains_key(name) => None,
            true => Some(dir.join(name).display().to_string()),
            false => (!launch.env.contains_key("PATH")).then(|| name.clone()),
        });
    checked
        .filter_map(|it| program::check_exists(&program::quoted(&it)).err())
        .collect()
}

/// The files that a node's command names. `DIR/*` in a class path stands for the files in `DIR`.
pub fn files_of(launch: &Launch, dir: &Path) -> Vec<PathBuf> {
    let mut words = launch.entrypoint.iter().chain(&launch.command);
    let mut files = Vec::new();
    if let Some(program) = words.next() {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut places = std::env::split_paths(&path).map(|place| place.join(program));
        match program.contains('/') {
            true => files.push(dir.join(program)),
            false => files.extend(places.find(|file| file.is_file())),
        }
    }
    let words = words.chain(launch.env.get("CLASSPATH"));
    for name in words.flat_map(|word| word.split([':', ' '])) {
        match name.strip_suffix("/*") {
            Some(folder) => {
                let entries = fs::read_dir(dir.join(folder)).into_iter().flatten();
                files.extend(BTreeSet::from_iter(
                    entries.flatten().map(|entry| entry.path()),
                ));
            }
            None => files.push(dir.join(name)),
        }
    }
    files.retain(|file| file.is_file());
    files
}
