//! The released forms of the types that grow, and of those that contain them. The `nemesis` crate
//! exports them under their released paths.
//!
//! They are frozen: an addition to the product needs no change here, and the product uses nothing
//! from here. Each converts to its current type with `From`, and back with `TryFrom`, which fails
//! for what was added later.
//!
//! They are in this crate because [`WireFault`](crate::WireFault) and
//! [`ProcessCommand`](crate::node::ProcessCommand) have released methods that name [`FaultKind`].
//! Copies of those two would force copies of the traits that runtimes implement.

pub mod agent;
mod executor;
mod methods;
#[cfg(test)]
mod tests;
mod types;

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::executor::{ExecutedFault, Execution, Executor, Observer, Step};
pub use self::types::{
    Action, Fault, FaultKind, Impairment, Layout, Requirement, Schedule, ScheduleSpec, Shape,
    SpecError, Target,
};

/// The error for a value of `nemesis::api` that the older type of its name cannot express.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("only the types of `nemesis::api` can express {0}")]
pub struct ConversionError(String);

impl ConversionError {
    fn of(value: &impl Debug) -> Self {
        Self(format!("{value:?}"))
    }
}

/// Converts between two types of one format.
fn transcode<T: DeserializeOwned>(value: &impl Serialize) -> serde_json::Result<T> {
    serde_json::from_value(serde_json::to_value(value)?)
}

/// Converts what the product made of released inputs. Seeds keep their schedules, so it is
/// expressible.
fn released<T, R: TryFrom<T, Error = ConversionError>>(value: T) -> R {
    R::try_from(value).expect("released inputs have released results")
}

/// Derives the conversions of values from those of references.
macro_rules! by_value {
    ($($frozen:ty = $current:ty),+ $(,)?) => {$(
        impl From<$frozen> for $current {
            fn from(frozen: $frozen) -> Self {
                Self::from(&frozen)
            }
        }

        impl TryFrom<$current> for $frozen {
            type Error = $crate::compat::ConversionError;

            fn try_from(current: $current) -> Result<Self, Self::Error> {
                Self::try_from(&current)
            }
        }
    )+};
}

use by_value;
