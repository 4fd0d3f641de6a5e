//! A program that nodes run. Its file is held open, and is what runs whenever the nemesis has
//! killed a broker: a build that puts another one in its place meanwhile does not change who is
//! under test.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;

const ELF: [u8; 4] = *b"\x7fELF";
/// Where the loader looks for libraries first: no setting of a broker.
const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

/// What the harness is in a node: the first word of its command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The reference broker.
    Broker,
    /// The nemesis' agent.
    Agent,
}

impl Role {
    /// The word on the command line.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Agent => "agent",
        }
    }

    /// The role of that word.
    #[must_use]
    pub fn of(word: &std::ffi::OsStr) -> Option<Self> {
        let roles = [Self::Broker, Self::Agent];
        roles.into_iter().find(|role| word == role.word())
    }
}

/// A program.
#[derive(Clone, Debug)]
pub struct Executable {
    path: PathBuf,
    file: Arc<File>,
    role: Option<Role>,
}

impl Executable {
    /// The program that this process runs.
    ///
    /// # Errors
    /// Where `/proc` does not tell.
    pub fn this() -> io::Result<Self> {
        Ok(Self {
            path: std::env::current_exe()?,
            file: Arc::new(File::open("/proc/self/exe")?),
            role: None,
        })
    }

    /// The program in a file.
    ///
    /// # Errors
    /// Where it cannot be read, or is none.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut file = File::open(path)?;
        let mut magic = [0; ELF.len()];
        let read = file.read_exact(&mut magic);
        if read.is_err() || magic != ELF {
            let why = "it is no program for Linux (ELF); a script is none either";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok(Self {
            path: std::path::absolute(path)?,
            file: Arc::new(file),
            role: None,
        })
    }

    /// The same program, in that role.
    #[must_use]
    pub fn playing(&self, role: Role) -> Self {
        Self {
            role: Some(role),
            ..self.clone()
        }
    }

    /// Where it was found.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether both are the same file, whatever their roles.
    #[must_use]
    pub fn is_file_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file)
    }

    /// All its bytes.
    ///
    /// # Errors
    /// The system's.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        Ok(self.mapped()?.into())
    }

    /// The same without a copy: a program with debug information has hundreds of megabytes.
    pub fn mapped(&self) -> io::Result<Bytes> {
        // SAFETY: the file must not be written meanwhile. The kernel refuses that for a program
        // that runs, and linkers and installers put a new file in the place of the old one.
        unsafe { memmap2::Mmap::map(self.file.as_ref()) }.map(Bytes::from_owner)
    }

    /// Its command line, where its file is called `name`.
    #[must_use]
    pub fn words(&self, name: &str) -> Vec<String> {
        let role = self.role.map(Role::word);
        [name].into_iter().chain(role).map(str::to_owned).collect()
    }

    /// Runs it here, in this process' environment.
    #[must_use]
    pub fn command(&self) -> Command {
        // The child has the same descriptors until it becomes the program.
        let mut command = Command::new(format!("/proc/self/fd/{}", self.file.as_raw_fd()));
        command.arg0(&self.path).args(self.role.map(Role::word));
        command
    }

    /// Runs it here with no settings but its arguments, as in a container.
    #[must_use]
    pub fn command_alone(&self) -> Command {
        let mut command = self.command();
        command.env_clear();
        if let Some(path) = std::env::var_os(LIBRARY_PATH) {
            command.env(LIBRARY_PATH, path);
        }
        command
    }
}
