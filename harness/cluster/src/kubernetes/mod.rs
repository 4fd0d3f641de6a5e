//! Access to Kubernetes through `kubectl`, always with a named context and namespace.

mod kubectl;
mod namespace;
mod rights;

pub use kubectl::{Kubectl, KubectlError};
pub use namespace::Namespace;
pub use rights::{Right, role};

/// The harness's own image, unless `--harness-image` names another.
pub const DEFAULT_IMAGE: &str = concat!("localhost/harness:", env!("CARGO_PKG_VERSION"));
