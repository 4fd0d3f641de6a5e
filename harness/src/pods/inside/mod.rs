//! `harness pod`: the pod's side of a Job.
//!
//! * `supervisor`: the pod's first process, which runs the command
//! * `hunt`: makes that command a part of a divided hunt
//! * `handover`: what becomes of the results at the end
//! * `state`: the files through which these and the launcher's calls communicate

mod handover;
mod hunt;
mod state;
mod supervisor;

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Subcommand;
use harness_base::exit::Exit;
use harness_cluster::artifacts::{Executable, portable};
use harness_hunt::Refusal;

use super::protocol::{RELEASE, RESULTS};
use super::{archive, infrastructure};
pub(crate) use hunt::join_job;

#[derive(Debug, Subcommand)]
pub enum InsideCommand {
    /// Copy the harness from its image to a volume, for the broker's image.
    Install { release: String, volume: PathBuf },
    /// Run the Job's command.
    Supervise { release: String },
    /// Print the journal from a position, which acknowledges all before it.
    Read { position: u64, wait_seconds: u64 },
    /// Print an entry of the results as an archive.
    Download { name: String },
    /// Take a stored run from standard input, for the command to work on.
    Upload {
        name: String,
        bytes: u64,
        /// The anomaly for which a hunt is to shrink it.
        #[arg(default_value = "")]
        anomaly: String,
    },
    /// Interrupt the command.
    Stop,
}

pub fn main(command: InsideCommand) -> Result<Exit, Refusal> {
    run(command).map_err(infrastructure)
}

fn run(command: InsideCommand) -> anyhow::Result<Exit> {
    match command {
        InsideCommand::Install { release, volume } => {
            check_release(&release)?;
            install(&volume)?;
        }
        InsideCommand::Supervise { release } => {
            check_release(&release)?;
            return supervisor::main();
        }
        InsideCommand::Read {
            position,
            wait_seconds,
        } => {
            state::acknowledge(position)?;
            let deadline = Instant::now() + Duration::from_secs(wait_seconds);
            state::wait_until(|| state::journal_length() > position || Instant::now() >= deadline);
            print(&state::read_journal(position)?)?;
        }
        InsideCommand::Download { name } => {
            print(&archive::pack(Path::new(RESULTS), &name, u64::MAX)?)?;
        }
        InsideCommand::Upload {
            name,
            bytes,
            anomaly,
        } => {
            // Not every connection passes on the end of the input.
            let mut packed = Vec::new();
            io::stdin().take(bytes).read_to_end(&mut packed)?;
            state::store_upload(&name, &packed, &anomaly)?;
        }
        InsideCommand::Stop => state::request_stop()?,
    }
    Ok(Exit::Valid)
}

fn check_release(of_launcher: &str) -> anyhow::Result<()> {
    anyhow::ensure!(
        of_launcher == RELEASE,
        "this image has release {RELEASE} of the harness, and the launcher has {of_launcher}"
    );
    Ok(())
}

fn install(volume: &Path) -> anyhow::Result<()> {
    let harness = Executable::this()?;
    // The released image has only a link there, to a harness that needs that image's libraries.
    if !std::env::current_exe()?.starts_with(portable::DIRECTORY) {
        let files = portable::files_of(&harness, "harness").map_err(anyhow::Error::msg)?;
        for (name, content) in files {
            fs::write(volume.join(&name), content)?;
            fs::set_permissions(volume.join(name), fs::Permissions::from_mode(0o755))?;
        }
        return Ok(());
    }
    for entry in fs::read_dir(portable::DIRECTORY)? {
        let entry = entry?;
        if entry.file_name() != "kubectl" {
            fs::copy(entry.path(), volume.join(entry.file_name()))?;
        }
    }
    Ok(())
}

fn print(bytes: &[u8]) -> io::Result<()> {
    io::stdout().write_all(bytes)?;
    io::stdout().flush()
}
