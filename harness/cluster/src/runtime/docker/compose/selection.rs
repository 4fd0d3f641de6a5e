//! Decides which containers a run may write to and kill. One Compose file can be up as several
//! projects, and one project can come from several files.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use harness_base::source;

use super::containers::{self, Container, FOLDER, PROJECT};

const NAME: &str = "COMPOSE_PROJECT_NAME";

/// One of Compose's own variables: from the environment, or else from the `.env` beside `file`.
fn variable(name: &str, file: &Path) -> Result<Option<String>, String> {
    if let Some(value) = std::env::var(name).ok().filter(|it| !it.is_empty()) {
        return Ok(Some(value));
    }
    let path = file.with_file_name(".env");
    match source::read(&path) {
        Ok(text) => Ok(assigned(name, &text).map(str::to_owned)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {
            Ok(None)
        }
        Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
    }
}

/// The last value of a variable in the text of a `.env` file.
fn assigned<'t>(name: &str, text: &'t str) -> Option<&'t str> {
    let lines = text.lines();
    let value = lines.rev().find_map(|line| {
        let (key, value) = line.split_once(['=', ':'])?;
        (key.trim().trim_start_matches("export ").trim() == name).then_some(value)
    })?;
    let value = value.split(" #").next()?.trim().trim_matches(['"', '\'']);
    (!value.is_empty()).then_some(value)
}

/// The project that the user has named, by the flag or as for Compose.
pub fn project_name(file: &Path, flag: Option<&str>) -> Result<Option<String>, String> {
    if let Some(name) = flag {
        return Ok(Some(name.to_owned()));
    }
    match variable(NAME, file).map_err(|why| why + "; name the project with --compose-project")? {
        Some(name) if name.contains('$') => Err(format!(
            "{NAME} in {} depends on other variables (`{name}`); name the project with \
             --compose-project",
            file.with_file_name(".env").display()
        )),
        name => Ok(name),
    }
}

/// The containers of the project `name`, or else of the file's only project. Those of `file` itself
/// come first.
pub fn select(
    all: Vec<Container>,
    file: &Path,
    name: Option<&str>,
) -> Result<Vec<Container>, String> {
    let (mut own, mut others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| containers::is_of(it, file));
    own.retain(|it| name.is_none_or(|name| it.label(PROJECT) == name));
    let projects = BTreeSet::from_iter(own.iter().map(|it| it.label(PROJECT)));
    if projects.len() > 1 {
        return Err(format!(
            "{} is up as several projects ({}), and a run kills the brokers of one project; choose \
             the project with --compose-project or {NAME}",
            file.display(),
            Vec::from_iter(projects).join(", ")
        ));
    }
    // A project is named after its folder by default, so unrelated ones can share a name.
    let place = |it: &Container| [PROJECT, FOLDER].map(|name| it.label(name).to_owned());
    others.retain(|it| {
        !it.label(PROJECT).is_empty() && own.iter().any(|own| place(own) == place(it))
    });
    own.append(&mut others);
    Ok(own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_of_one_project_are_selected() {
        let file = Path::new("Cargo.toml").canonicalize().expect("it is there");
        let path = file.to_str().expect("UTF-8");
        let all = [
            ("store", "test", "/a", "/a/store.yaml"),
            ("namesake", "test", "/b", "/b/compose.yaml"),
            ("test-log", "test", "/a", path),
            ("dev-log", "dev", "/a", path),
        ]
        .map(|(name, project, folder, files)| {
            let labels = [
                (PROJECT, project),
                (FOLDER, folder),
                (containers::FILES, files),
            ];
            Container {
                name: name.to_owned(),
                labels: labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
                ..Container::default()
            }
        });
        let names = |running: usize, name| {
            let selected = select(all[..running].to_vec(), &file, name)?;
            Ok::<_, String>(Vec::from_iter(selected.into_iter().map(|it| it.name)).join(" "))
        };
        assert_eq!(names(4, Some("test")).as_deref(), Ok("test-log store"));
        assert_eq!(names(4, Some("dev")).as_deref(), Ok("dev-log"));
        assert_eq!(names(3, None).as_deref(), Ok("test-log store"));
        assert_eq!(names(3, Some("dev")).as_deref(), Ok(""));
        assert!(names(4, None).expect_err("two").contains("(dev, test)"));
    }

    #[test]
    fn an_env_file_is_read_as_people_save_it() {
        for text in [
            "N=a",
            "N=a\r\n",
            "export N = \"a\" # why",
            "N: 'a'",
            "N=b\nN=a\n#N=c\nNN=d",
        ] {
            assert_eq!(assigned("N", text), Some("a"), "{text}");
        }
        assert_eq!(assigned("N", "N=\nM=a"), None);
    }
}
