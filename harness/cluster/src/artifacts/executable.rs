//! A program that nodes run. Its file is held open, so a rebuild during a run does not change the
//! binary that is restarted after a kill.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;

const ELF: [u8; 4] = *b"\x7fELF";
/// Passed on to brokers, because it configures the loader and not the broker.
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

/// The program that the harness acts as on a node, given as its first argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Broker,
    Agent,
}

impl Role {
    pub fn word(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Agent => "agent",
        }
    }

    pub fn of(word: &std::ffi::OsStr) -> Option<Self> {
        let roles = [Self::Broker, Self::Agent];
        roles.into_iter().find(|role| word == role.word())
    }
}

#[derive(Clone, Debug)]
pub struct Executable {
    path: PathBuf,
    file: Arc<File>,
    role: Option<Role>,
}

impl Executable {
    /// The binary of this process.
    pub fn this() -> io::Result<Self> {
        Ok(Self {
            path: harness_base::invocation::executable()?,
            file: Arc::new(File::open("/proc/self/exe")?),
            role: None,
        })
    }

    /// Opens a file, which must be an ELF binary.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        let mut magic = [0; ELF.len()];
        let read = file.read_exact(&mut magic);
        if read.is_err() || magic != ELF {
            let why = "it is not a Linux executable (ELF); scripts are not supported";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok(Self {
            path: std::path::absolute(path)?,
            file: Arc::new(file),
            role: None,
        })
    }

    /// The same binary, started in this role.
    pub fn playing(&self, role: Role) -> Self {
        Self {
            role: Some(role),
            ..self.clone()
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether both are the same file, whatever their roles.
    pub(crate) fn is_file_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    pub fn read(&self) -> io::Result<Vec<u8>> {
        Ok(self.mapped()?.into())
    }

    /// The contents without a copy: a binary with debug information has hundreds of megabytes.
    pub fn mapped(&self) -> io::Result<Bytes> {
        // SAFETY: the file must not be written meanwhile. The kernel refuses that for a program
        // that runs, and linkers and installers put a new file in the place of the old one.
        unsafe { memmap2::Mmap::map(self.file.as_ref()) }.map(Bytes::from_owner)
    }

    /// Its command line, if the file is installed as `name`.
    pub fn words(&self, name: &str) -> Vec<String> {
        let role = self.role.map(Role::word);
        [name].into_iter().chain(role).map(str::to_owned).collect()
    }

    /// A command that inherits this process's environment.
    pub fn command(&self) -> Command {
        // The child inherits the descriptor until `exec`.
        let mut command = Command::new(format!("/proc/self/fd/{}", self.file.as_raw_fd()));
        command.arg0(&self.path).args(self.role.map(Role::word));
        command
    }

    /// A command with an empty environment, as in a container.
    pub(crate) fn command_alone(&self) -> Command {
        let mut command = self.command();
        command.env_clear();
        if let Some(path) = std::env::var_os(LIBRARY_PATH) {
            command.env(LIBRARY_PATH, path);
        }
        command
    }
}
