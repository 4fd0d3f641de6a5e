//! Writes the man pages and completion scripts of a package (`packaging/build`).

use std::path::Path;

use anyhow::Context as _;
use clap::CommandFactory as _;
use clap_complete::Shell;

/// Fills `DIR/man1` and `DIR/completions`.
pub fn write(dir: &Path) -> anyhow::Result<()> {
    let (manual, completions) = (dir.join("man1"), dir.join("completions"));
    std::fs::create_dir_all(&manual).with_context(|| dir.display().to_string())?;
    std::fs::create_dir_all(&completions)?;
    let programs = [
        ("harness", harness::Cli::command()),
        ("broker", ::broker::cli::command()),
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
        write(dir.path()).expect("they are written");
        for name in ["harness.1", "harness-run.1", "checker-check.1", "broker.1"] {
            let page = std::fs::read_to_string(dir.path().join("man1").join(name));
            assert!(page.expect(name).contains(".SH"), "{name}");
        }
        let script = dir.path().join("completions/checker.bash");
        assert!(script.exists());
    }
}
