//! Released methods, which Rust allows only in their types' crate. See `harness/src/compat/`.

use nemesis_core::{FaultKind, compat};

use crate::runtime::docker::ComposeDriver;
use crate::runtime::driver::file::DriverFile;

impl ComposeDriver {
    #[doc(hidden)]
    pub fn needs_copy(kind: compat::FaultKind) -> bool {
        FaultKind::from(kind).needs_data()
    }
}

impl DriverFile {
    #[doc(hidden)]
    #[must_use]
    pub fn offers(&self, kind: compat::FaultKind) -> bool {
        self.why_not(kind.into()).is_none()
    }
}
