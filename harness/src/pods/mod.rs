//! Runs the harness in the pods of a Kubernetes Job. The harness that the user has started is their
//! *launcher*.
//!
//! A pod appends messages to a journal, which the launcher reads with `kubectl exec`. So pods need
//! no shared volume, and the launcher no open port. A pod that ends without a launcher prints its
//! results to its log.
//!
//! * `spread`: `harness hunt --pods`; `forward`: a command whose cluster only pods can reach
//! * `collect`: takes over from a launcher that has died
//! * `job`: the launcher's side of a Job; `inside`: the pod's side; `protocol`: what they share
//! * `inputs`, `relocation`, `archive`: the user's files on their way in, and results on theirs out
//! * `image`: the harness's own image

mod archive;
mod collect;
mod forward;
mod image;
mod inputs;
pub(crate) mod inside;
mod job;
mod protocol;
mod relocation;
mod spread;

pub(crate) use collect::{CollectArgs, collect, heal};
pub(crate) use forward::{Forwarded, forward};
pub(crate) use image::{ImageArgs, build as build_image};
pub(crate) use inside::InsideCommand;
pub(crate) use spread::{PodArgs, spread_hunt};

use harness_base::exit::Exit;
use harness_hunt::Refusal;

fn infrastructure(error: impl Into<anyhow::Error>) -> Refusal {
    (Exit::Infrastructure, format!("{:#}", error.into()))
}
