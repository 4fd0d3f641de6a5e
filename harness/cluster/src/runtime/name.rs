//! The values of `--runtime`.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::RuntimeKind;

/// Where the cluster runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeName {
    /// Docker where its engine answers, else namespaces where the kernel allows them, else local.
    Auto,
    /// Containers of a Docker engine.
    Docker,
    /// Processes in network namespaces: no Docker, no root.
    Namespaces,
    /// Plain processes on the loopback behind links of this process: no privilege at all, and less
    /// like a network (`harness list nemeses` says how much).
    Local,
    /// Whole brokers in this process, in simulated time, exactly repeatable; see --seeds.
    Sim,
    /// Somebody else's cluster, at --bootstrap (faults of clients alone), or worked by --driver (of
    /// processes).
    External,
}

impl RuntimeName {
    /// The runtime that this name selects; `None` for `auto` and `sim`.
    #[must_use]
    pub fn kind(self) -> Option<RuntimeKind> {
        match self {
            Self::Auto | Self::Sim => None,
            Self::Docker => Some(RuntimeKind::Docker),
            Self::Namespaces => Some(RuntimeKind::Namespaces),
            Self::Local => Some(RuntimeKind::Local),
            Self::External => Some(RuntimeKind::External),
        }
    }

    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self.kind() {
            Some(kind) => kind.name(),
            None if self == Self::Sim => "sim",
            None => "auto",
        }
    }
}
