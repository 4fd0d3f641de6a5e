//! Access to Kubernetes through `kubectl`, always with a named context and namespace.

mod kubectl;
mod namespace;
mod patch;
mod rights;

pub use kubectl::{Kubectl, KubectlError, check_release, wrong_architecture};
pub use namespace::Namespace;
pub use rights::{Right, role};

/// The name of the harness's container in each of its pods, by which a patch finds it.
pub const CONTAINER: &str = "harness";

/// The harness's own image, unless `--harness-image` names another.
pub const DEFAULT_IMAGE: &str = concat!("localhost/harness:", env!("CARGO_PKG_VERSION"));
