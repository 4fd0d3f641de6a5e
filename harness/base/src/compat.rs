//! A released method, which Rust allows only in its type's crate. See `harness/src/compat/`.

use crate::history::OnlineChecker;

impl OnlineChecker {
    #[doc(hidden)]
    #[must_use]
    pub fn new(options: checker::Options, partitions: usize) -> Self {
        Self::watching(options.into(), partitions)
    }
}
