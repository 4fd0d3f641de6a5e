//! Man pages and completion scripts: prints one, or writes those of all three programs for a
//! package (`packaging/build`).

use std::io;
use std::path::Path;

use clap::{Command, CommandFactory as _};
use clap_complete::Shell;

use super::command::Cli;
use harness_base::exit::Exit;

pub fn completions(shell: Shell) -> Exit {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "harness", &mut script);
    to_stdout_raw!("{}", String::from_utf8_lossy(&script));
    Exit::Valid
}

pub fn manual(command: Option<&str>) -> Exit {
    let mut whole = Cli::command();
    whole.build();
    let page = match command {
        None => whole,
        Some(name) => match whole.find_subcommand(name) {
            Some(command) => command.clone(),
            None => {
                let names: Vec<&str> = whole.get_subcommands().map(Command::get_name).collect();
                to_stderr!(
                    "error: {}",
                    checker_base::suggest::unknown("command", name, &names)
                );
                return Exit::Usage;
            }
        },
    };
    let mut text = Vec::new();
    if let Err(error) = clap_mangen::Man::new(page).render(&mut text) {
        to_stderr!("error: cannot render the man page: {error}");
        return Exit::Internal;
    }
    to_stdout_raw!("{}", String::from_utf8_lossy(&text));
    Exit::Valid
}

/// Fills `DIR/man1` and `DIR/completions`.
pub fn pages(dir: &Path) -> Exit {
    match write(dir) {
        Ok(()) => Exit::Valid,
        Err(error) => {
            to_stderr!("error: {}: {error}", dir.display());
            Exit::Infrastructure
        }
    }
}

fn write(dir: &Path) -> io::Result<()> {
    let (manual, completions) = (dir.join("man1"), dir.join("completions"));
    std::fs::create_dir_all(&manual)?;
    std::fs::create_dir_all(&completions)?;
    let programs = [
        ("harness", Cli::command()),
        ("broker", broker::config::cli::command()),
        ("checker", checker::command_line::Cli::command()),
    ];
    for (name, mut command) in programs {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            clap_complete::generate_to(shell, &mut command, name, &completions)?;
        }
        clap_mangen::generate_to(command, &manual)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_program_has_its_pages() {
        let dir = tempfile::tempdir().expect("a folder");
        assert_eq!(pages(dir.path()), Exit::Valid);
        for name in ["harness.1", "harness-run.1", "checker-check.1", "broker.1"] {
            let page = std::fs::read_to_string(dir.path().join("man1").join(name));
            assert!(page.expect(name).contains(".SH"), "{name}");
        }
        let script = dir.path().join("completions/checker.bash");
        assert!(script.exists());
    }
}
